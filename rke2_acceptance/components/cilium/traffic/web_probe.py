"""Probe a web server with busybox's `wget` from a pod, and classify the result.

Only a timeout shows that packets were dropped. `wget` also fails if the name does not resolve, or
if it was built without timeout support and rejects the option or crashes.
"""

from __future__ import annotations

import math
import re
from dataclasses import dataclass
from enum import StrEnum

from rke2_acceptance.queries.kube.pod_exec import ExecOutput, ExecTarget, read_exec_output
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.results import excerpt

_TIMED_OUT = re.compile(
    r"wget: (?:download timed out|can't connect to remote host(?: \([^)]*\))?: "
    r"(?:Connection|Operation) timed out)"
)
_EXIT_CODE_LINE = re.compile(r"command terminated with exit code \d{1,3}")
_HTTP_ERROR = re.compile(r"wget: server returned error: HTTP/1\.[01] \d{3}.*")


class WebProbe(Observer):
    """Queries that probe a web server from a pod."""

    @query
    def attempt(self, pod: ExecTarget, server: str) -> Query[WgetAttempt]:
        """Fetch `http://SERVER` once from the pod and return the outcome."""
        seconds = math.ceil(self.cluster.limits.netpol_probe)  # busybox needs an integer
        argv = "wget", "-qO-", f"--timeout={seconds}", f"http://{server}"
        return parse_wget_attempt(
            read_exec_output(
                (yield pod.build_request(*argv, timeout=self.cluster.limits.kubectl + seconds))
            )
        )


class Reachability(StrEnum):
    """The outcome of one attempt to reach the server."""

    REACHED = "reached"
    TIMED_OUT = "timed out"
    OTHER = "neither reached nor timed out"


@dataclass(frozen=True, slots=True)
class WgetAttempt:
    """One run of wget. `message` quotes its exit status and last line, for use in findings."""

    reachability: Reachability
    rc: int
    message: str


def parse_wget_attempt(output: ExecOutput) -> WgetAttempt:
    """Parse the result of `wget -qO- --timeout=N URL`."""
    lines = (output.stderr or output.stdout).splitlines()
    wget_lines = [line for line in lines if line.strip() and not _EXIT_CODE_LINE.fullmatch(line)]
    last_line = wget_lines[-1] if wget_lines else ""
    return WgetAttempt(
        _classify_attempt(output.rc, last_line), output.rc, f"rc {output.rc}, {excerpt(last_line)}"
    )


def _classify_attempt(rc: int, last_line: str) -> Reachability:
    """Classify a run of wget. An HTTP error response counts as having reached the server."""
    if rc == 0 or (rc == 1 and _HTTP_ERROR.fullmatch(last_line)):
        return Reachability.REACHED
    if rc == 1 and _TIMED_OUT.fullmatch(last_line):
        return Reachability.TIMED_OUT
    return Reachability.OTHER
