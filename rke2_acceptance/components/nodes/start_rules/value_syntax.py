"""The syntax of the settings that RKE2 parses as it starts, and without which it exits.

The facts are from k3s's `pkg/cli/cmds`, `pkg/cli/server` and `pkg/util/net.go`, and from RKE2's
`pkg/podtemplate` and `pkg/images`. A key without a value is passed on as an empty string.
"""

import re
from collections.abc import Callable
from ipaddress import ip_interface
from typing import Final, NamedTuple

from rke2_acceptance.components.nodes.setting_keys import FORMS, Form

_MAX_PORT: Final = 65535
RUNTIME_PROGRAMS: Final = {
    "crun": "crun",
    "nvidia": "nvidia-container-runtime",
    "nvidia-cdi": "nvidia-container-runtime.cdi",
    "nvidia-experimental": "nvidia-container-runtime-experimental",
    "spin": "containerd-shim-spin-v2",
    **{
        name: f"containerd-shim-{name}-v1"
        for name in ("lunatic", "slight", "wasmedge", "wasmer", "wasmtime", "wws")
    },
}
"""The values of `default-runtime`, each with the program without which RKE2 exits."""


class Syntax(NamedTuple):
    """What RKE2 accepts as the value of a setting.

    Attributes:
        description: The words that complete the sentence "The value is not ...".
        is_list: Whether RKE2 uses all values that are given, and not only the last one.
    """

    description: str
    accepts: Callable[[str], object]
    is_list: bool = False


def _is_address_or_range(text: str) -> bool:
    """Return whether the text is an IP address without a zone, which may have a mask."""
    try:
        ip_interface(text)
    except ValueError:
        return False
    return "%" not in text


def _are_addresses(text: str) -> bool:
    """Return whether the text consists of IP addresses and the commas between them."""
    return "/" not in text and all(map(_is_address_or_range, text.split(",")))


def _is_optional_address(text: str) -> bool:
    """Return whether the text is empty or one IP address."""
    return not text or ("," not in text and _are_addresses(text))


def _are_ranges(text: str) -> bool:
    """Return whether the text consists of ranges in CIDR notation and the commas between them."""
    return all(
        item.partition("/")[2].isdigit() and _is_address_or_range(item) for item in text.split(",")
    )


def _is_port(text: str) -> bool:
    """Return whether the text is a whole number, and not one that is too large for a port."""
    return bool(_INTEGER.accepts(text)) and not (text.isdigit() and int(text) > _MAX_PORT)


def _is_port_range(text: str) -> bool:
    """Return whether the text is empty, `PORT`, `FIRST-LAST` or `FIRST+OFFSET`."""
    match = re.fullmatch(r"([0-9]{1,9})(?:([-+])([0-9]{1,9}))?", text)
    if not match:
        return not text
    first = int(match[1])
    last = int(match[3]) if match[2] == "-" else first + int(match[3] or 0)
    return first <= last <= _MAX_PORT


_INTEGER: Final = Syntax(
    "a whole number",
    re.compile(r"(?i)[-+]?([1-9][0-9_]{0,18}|0o?[0-7_]*|0x[0-9a-f_]+|0b[01_]+)").fullmatch,
)
_DURATION: Final = Syntax(
    "a duration with a unit of at most hours, such as 90s, 5m or 24h",
    re.compile(r"[-+]?(0|(([0-9]++\.?[0-9]*+|\.[0-9]++)([nmu\u00b5\u03bc]?s|m|h))++)").fullmatch,
)
_ADDRESS: Final = Syntax("one IP address without a prefix length", _is_optional_address)
_ADDRESSES: Final = Syntax(
    "a list of IP addresses without spaces or prefix lengths", _are_addresses, is_list=True
)
_RANGES: Final = Syntax(
    "a list of ranges such as 10.42.0.0/16, without spaces", _are_ranges, is_list=True
)
_RESOURCES: Final = Syntax(
    "a list of NAME=QUANTITY",
    re.compile(r"[^,=]*=[^,]*(,[^,=]*=[^,]*)*").fullmatch,
    is_list=True,
)
_PROBES: Final = Syntax(
    "a list of NAME=NUMBER, without units",
    re.compile(r"[^,=]*=\+?[0-9]+(,[^,=]*=\+?[0-9]+)*").fullmatch,
    is_list=True,
)
_IMAGE: Final = Syntax(
    "a name without spaces and without a scheme such as https://",
    re.compile(r"(?!.*://)\S*").fullmatch,
)
SYNTAX_BY_KEY: Final = {
    "advertise-address": _ADDRESS,
    "bind-address": _ADDRESS,
    "cluster-cidr": _RANGES,
    "cluster-dns": _ADDRESSES,
    "control-plane-probe-configuration": _PROBES,
    "control-plane-resource-limits": _RESOURCES,
    "control-plane-resource-requests": _RESOURCES,
    "default-runtime": Syntax(
        "one of the runtimes that RKE2 looks for, such as nvidia or crun",
        lambda name: not name or name in RUNTIME_PROGRAMS,
    ),
    "etcd-s3-retention": _INTEGER,
    "etcd-s3-timeout": _DURATION,
    "etcd-snapshot-reconcile-interval": _DURATION,
    "etcd-snapshot-retention": _INTEGER,
    "lb-server-port": Syntax("a whole number of at most 65535", _is_port),
    "node-external-ip": _ADDRESSES,
    "node-ip": _ADDRESSES,
    "service-cidr": _RANGES,
    "service-node-port-range": Syntax("a range of ports such as 30000-32767", _is_port_range),
    "system-default-registry": _IMAGE,
    "v": _INTEGER,
    **{key: _IMAGE for key, form in FORMS.items() if form is Form.IMAGE},
}
