"""A program run in a pod: how it ended and what it printed, as text."""

from __future__ import annotations

from dataclasses import dataclass

from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding
from rke2_acceptance.queries.kube import objects
from rke2_acceptance.queries.requests import KubeExec, Result, format_kube_request
from rke2_acceptance.queries.results import excerpt


@dataclass(frozen=True, slots=True)
class ExecTarget:
    """A container in which programs can be run."""

    namespace: str
    pod: str
    container: str

    def build_request(self, *argv: str, timeout: float) -> KubeExec:
        """The request that runs a program there."""
        return KubeExec(self.namespace, self.pod, self.container, argv, timeout)

    def __str__(self) -> str:
        return f"{self.namespace}/{self.pod}"


@dataclass(frozen=True, slots=True)
class ExecOutput:
    """What a program printed, and its exit status."""

    rc: int
    stdout: str
    stderr: str


def read_exec_output(result: Result) -> ExecOutput:
    """What the program said, whatever its rc; `InconclusiveError` unless it ran and all of that is text."""
    ended, sent = objects.require_exec_result(result), format_kube_request(result.request)
    look = "run it there by hand, with kubectl exec"
    if ended.cut:
        cap = "the read cap (limits.read_cap_bytes)"
        seen = f"a program in a pod printed {ended.cut} bytes more than {cap}"
        raise InconclusiveError(Finding(seen, details=[sent], hint=look))
    try:
        stdout, stderr = ended.stdout.decode(), ended.stderr.decode()
    except UnicodeDecodeError as error:
        seen = f"a program in a pod printed bytes that are not UTF-8 (at byte {error.start})"
        raise InconclusiveError(Finding(seen, details=[sent], hint=look)) from None
    if ended.rc in {126, 127}:
        seen = f"a program in a pod could not be started (rc {ended.rc})"
        rows = [excerpt(stderr or stdout), sent]
        raise InconclusiveError(
            Finding(seen, details=rows, hint="see that the image has that program")
        )
    return ExecOutput(ended.rc, stdout, stderr)
