"""Helpers for running a command in a pod and reading its output as text."""

from dataclasses import dataclass

from rke2_acceptance.cluster.queries.findings import Diagnose, Finding
from rke2_acceptance.cluster.queries.kube import objects
from rke2_acceptance.cluster.queries.requests import KubeExec, Result, format_kube_request
from rke2_acceptance.cluster.queries.results import excerpt
from rke2_acceptance.common.findings.verdicts import InconclusiveError


@dataclass(frozen=True, slots=True)
class ExecTarget:
    """A container in which commands can be run."""

    namespace: str
    pod: str
    container: str

    def build_request(self, *argv: str, timeout: float) -> KubeExec:
        """Return the request that runs `argv` in this container, with a timeout in seconds."""
        return KubeExec(self.namespace, self.pod, self.container, argv, timeout)

    def __str__(self) -> str:
        return f"{self.namespace}/{self.pod}"


@dataclass(frozen=True, slots=True)
class ExecOutput:
    """The exit status and the decoded output of a command in a pod."""

    rc: int
    stdout: str
    stderr: str


def read_exec_output(result: Result) -> ExecOutput:
    """Return the exit status and decoded output of a command in a pod, even if it failed.

    Raises:
        InconclusiveError: The command did not run, or its output was truncated or is not UTF-8.
    """
    exec_result, request_line = (
        objects.require_exec_result(result),
        format_kube_request(result.request),
    )
    hint = Diagnose("run it manually with kubectl exec")
    if exec_result.cut:
        cap = "the read cap (limits.read_cap_bytes)"
        observed = f"a command in a pod printed {exec_result.cut} bytes more than {cap}"
        raise InconclusiveError(Finding(observed, details=[request_line], hint=hint))
    try:
        stdout, stderr = exec_result.stdout.decode(), exec_result.stderr.decode()
    except UnicodeDecodeError as error:
        observed = f"a command in a pod printed bytes that are not UTF-8 (at byte {error.start})"
        raise InconclusiveError(Finding(observed, details=[request_line], hint=hint)) from None
    if exec_result.rc in {126, 127}:
        observed = f"a command in a pod could not be started (exit status {exec_result.rc})"
        details = [excerpt(stderr or stdout), request_line]
        raise InconclusiveError(
            Finding(
                observed,
                details=details,
                hint=Diagnose("check that the image contains the command"),
            )
        )
    return ExecOutput(exec_result.rc, stdout, stderr)
