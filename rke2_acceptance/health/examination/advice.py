"""Says what a decisive line means, and which of its repairs is safe to print."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from rke2_acceptance.health.examination.known_causes import Log
from rke2_acceptance.health.examination.reduction import Strength

if TYPE_CHECKING:
    from rke2_acceptance.health.examination.reduction import DecisiveLine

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


@dataclass(frozen=True, slots=True)
class Suspicion:
    """A possible cause, with its repair and a command that shows more."""

    cause: str = ""
    fix: tuple[str, ...] = ()
    diagnose: str = ""


def interpret_line(line: DecisiveLine, unit: str = "RKE2") -> Suspicion:
    """Return the meaning and the repair of a decisive line."""
    # The kubelet writes to RKE2's journal until it has opened its own log.
    is_from_kubelet = line.log is Log.JOURNAL and line.quote.startswith(_KUBELET_ERRORS)
    program, settings = _PROGRAMS[Log.KUBELET if is_from_kubelet else line.log]
    cause = line.cause
    if cause is None and line.strength is Strength.EXIT:
        return Suspicion(f"{program} exits with the quoted error, for which no repair is known")
    if cause is None:
        return Suspicion("the quoted error, which is not a known cause and may be only an effect")
    steps = [cause.repair]
    fix = tuple(step.format(unit=unit, settings=settings) for step in steps)
    report = f" (as in {cause.source})" if "#" in cause.source else ""
    return Suspicion(cause.meaning.format(program=program) + report, fix, cause.diagnose)
