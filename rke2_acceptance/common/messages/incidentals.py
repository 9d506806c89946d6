"""Removes from a text what differs between two observations of the same fault.

The patterns are narrow on purpose. A value that stays only ends an acceptance too early, whereas
a value that is removed wrongly lets the acceptance cover another fault.
"""

import re
from collections.abc import Collection
from ipaddress import IPv4Network, IPv6Network, ip_address
from typing import Final

_UUID: Final = r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}"
_GENERATED_VALUES: Final = (
    # The id of a run, which is part of the name of everything that a gate creates.
    # The directory of a run of the lab also has the id of its process.
    r"(?i:\d{8}t\d{6}z-(?:\d+-(?=[0-9a-f]{6}\b))?[0-9a-f]+)",
    # Any other UUID may be a setting, such as Ceph's fsid.
    rf"(?:(?<=pvc-)|(?<=csi-vol-)|(?<=UID `)){_UUID}",
    r"\d{4}[-/]\d\d[-/]\d\d[T ]\d\d:\d\d:\d\d(?:\.\d+)?(?:Z|[+-]\d\d:?\d\d)?",
    r"(?<=\b[IWEF])\d{4} \d\d:\d\d:\d\d\.\d+ +\d+",  # The time and the process in a klog header.
    r"(?<=:)\d{4,5}(?= ?->)",  # The source port of a connection.
    r"(?<=after )\d+(?= (?:ms|milliseconds)\b)",  # The time until curl gave up.
)
_COUNTERS: Final = (
    *_GENERATED_VALUES,
    _UUID,
    r"(?<![\w:])[0-9a-f]{64}\b",  # The id of a container, but not the digest of an image.
    r"(?<![\w./-])(?:\d+h)?(?:\d+m)?\d+(?:\.\d+)?[mµn]?s\b",
    r"\(\d+(?:x| occurrences)\)|(?<=attempt #)\d+|\(retried \d+ times\)|\b\d\d?:\d\d[AP]M",
    r"(?:(?<=\bID: )|(?<=[eE]ndpointID=)|(?<=\bidentity=)|(?<=\bfailures=))\d+\b(?!-)",
    r"(?<=[\d\]]:)[3-6]\d{4}\b",  # A NodePort or an ephemeral port.
)
# Kubernetes generates names without vowels, and without the digits that resemble them.
_RANDOM: Final = "[bcdfghjklmnpqrstvwxz2456789]"
_NAME: Final = (
    r"(?P<context>(?:\b[pP]ods?[ =/][`\"']?(?:[a-z0-9-]+/)?|\bcilium-test[a-z0-9-]*/))?"
    r"(?P<name>[a-z0-9][a-z0-9-]*)"
)
_ADDRESS: Final = (
    r"(?<![\w.])(?:\d{1,3}(?:\.\d{1,3}){3}|[0-9a-f]{1,4}(?::[0-9a-f]{0,4}){2,7})(?!\w|/\d)"
)


def mask_counters(output: str) -> str:
    """Return a program's error or log line without its times, retry counts and random ids."""
    return re.sub("|".join(_COUNTERS), "*", output)


def mask_generated_values(
    text: str, hosts: Collection[str], networks: Collection[IPv4Network | IPv6Network]
) -> str:
    """Return the text without run ids, timestamps, pods' suffixes and addresses in the networks.

    The names in `hosts` are kept, even if they look generated.
    """

    def mask_name(match: re.Match[str]) -> str:
        if match["name"] in hosts or any(match["name"].endswith(f"-{host}") for host in hosts):
            return match[0]
        suffix = rf"-{_RANDOM}{{7,10}}-[a-z0-9]{{5}}$"
        if match["context"]:
            # A single suffix may be a word, such as `https`, unless this is known to be a pod.
            suffix += rf"|(?:-\d{{8}})?-{_RANDOM}{{5}}$"
        return re.sub(suffix, "-*", match[0])

    def mask_address(match: re.Match[str]) -> str:
        try:
            address = ip_address(match[0])
        except ValueError:
            return match[0]
        return "*" if any(address in network for network in networks) else match[0]

    text = re.sub("|".join(_GENERATED_VALUES), "*", text)
    text = re.sub(_NAME, lambda match: mask_name(match) if "-" in match[0] else match[0], text)
    return re.sub(_ADDRESS, mask_address, text)
