"""Says what a decisive line means, and how to repair its cause."""

import re
from dataclasses import dataclass
from typing import Final

import msgspec

from rke2_acceptance.cluster.queries.findings import Fix
from rke2_acceptance.cluster.queries.known_causes import Log, list_causes
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.operations.diagnosis.examination.reduction import Strength
lazy from rke2_acceptance.cluster.queries.known_causes import KnownCause
lazy from rke2_acceptance.operations.diagnosis.examination.reduction import DecisiveLine

_PROGRAMS: Final = {
    Log.JOURNAL: ("RKE2", "RKE2's configuration"),
    Log.CONTAINERD: ("containerd", "containerd's template"),
    Log.KUBELET: ("the kubelet", "`kubelet-arg`"),
    Log.ETCD: ("etcd", "`etcd-arg`"),
    Log.API_SERVER: ("the API server", "`kube-apiserver-arg`"),
    Log.POD: ("the container", "its arguments"),
    Log.MESSAGE: ("the component", "its arguments"),
}
"""The program that writes each log, and where its flags are set."""
_KUBELET_ERRORS: Final = ('"command failed"', "Error: failed to parse kubelet", "kubelet exited")
_SETTINGS_BY_FLAG: Final = {
    "advertise-address": "advertise-address",
    "audit-policy-file": "audit-policy-file",
    "cloud-config": "cloud-provider-config",
    "cloud-provider": "cloud-provider-name",
    "cluster-cidr": "cluster-cidr",
    "cluster-dns": "cluster-dns",
    "cluster-domain": "cluster-domain",
    "container-runtime-endpoint": "container-runtime-endpoint",
    "hostname-override": "node-name",
    "image-credential-provider-bin-dir": "image-credential-provider-bin-dir",
    "image-credential-provider-config": "image-credential-provider-config",
    "node-ip": "node-ip",
    "node-labels": "node-label",
    "register-with-taints": "node-taint",
    "resolv-conf": "resolv-conf",
    "service-cluster-ip-range": "service-cidr",
    "service-node-port-range": "service-node-port-range",
}
"""The flags of the kubelet and the API server that RKE2 derives from one of its own settings."""
_FLAG: Final = re.compile(r"(?<!unknown flag: )--([a-z][a-z-]+)")


@dataclass(frozen=True, slots=True)
class Suspicion:
    """A possible cause, with its repair and a command that shows more."""

    cause: str = ""
    fix: tuple[Fix, ...] = ()
    diagnose: str = ""


def interpret_line(
    line: DecisiveLine, unit: str = "RKE2", *, is_in_use: bool = False, is_workload: bool = False
) -> Suspicion:
    """Return the meaning of a line, and its repair, which has yet to pass `filter_repair`.

    `is_in_use` says that whatever the repair would delete or disable is measured to be in use.
    `is_workload` says that the line is about an object that RKE2's settings do not define.
    """
    # The kubelet writes to RKE2's journal until it has opened its own log.
    is_from_kubelet = line.log is Log.JOURNAL and line.quote.startswith(_KUBELET_ERRORS)
    log = Log.KUBELET if is_from_kubelet else line.log
    program, settings = _PROGRAMS[log]
    if log in {Log.KUBELET, Log.API_SERVER}:
        settings = _name_settings(line.quote, settings)
    cause = line.cause or find_general_cause(line)
    if cause is None and line.strength is Strength.EXIT:
        return Suspicion(f"{program} exits with the quoted error, for which no repair is known")
    if cause is None:
        return Suspicion()
    if is_in_use:
        cause = msgspec.structs.replace(cause, removal="")
    is_file = ":" in cause.source
    report = "" if is_file else f" (as in {cause.source})"
    fix = cause.list_steps(unit, settings)
    if is_workload and cause.workload_repair:
        fix = (Fix(cause.workload_repair, Effect.CHANGES_ETCD),)
    return Suspicion(cause.meaning.format(program=program) + report, fix, cause.diagnose)


def find_general_cause(line: DecisiveLine) -> KnownCause | None:
    """Return the general cause of a line that the catalogue does not know more precisely."""
    # A node's logs have many errors that do not matter, so only an exit counts there.
    is_error_of_object = line.strength is Strength.ERROR and line.log in {Log.POD, Log.MESSAGE}
    if line.strength is not Strength.EXIT and not is_error_of_object:
        return None
    text = line.quote.lower()
    causes = (cause for cause in list_causes() if cause.is_general)
    return next((cause for cause in causes if cause.match.matches(text)), None)


def _name_settings(quote: str, arguments: str) -> str:
    """Return where the flag in an error is set, which is in `arguments` unless RKE2 derives it."""
    for flag in _FLAG.findall(quote):
        if setting := _SETTINGS_BY_FLAG.get(flag):
            return f"`{setting}`, from which RKE2 sets --{flag} unless {arguments} has that flag"
    return arguments
