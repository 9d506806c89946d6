"""What busybox's `wget` in a pod makes of a web server: reached, timed out, or something else.

A build without the time-out feature refuses the option or crashes, and a name may not resolve:
all of them fail, and none of them says that packets were dropped (facts, section NetworkPolicy).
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
    """A web server as a pod reaches it."""

    @query
    def attempt(self, pod: ExecTarget, server: str) -> Query[WgetAttempt]:
        """One attempt of that pod to fetch `http://SERVER`."""
        seconds = math.ceil(self.cluster.limits.netpol_probe)  # busybox takes whole ones only
        argv = "wget", "-qO-", f"--timeout={seconds}", f"http://{server}"
        return parse_wget_attempt(
            read_exec_output(
                (yield pod.build_request(*argv, timeout=self.cluster.limits.kubectl + seconds))
            )
        )


class Reachability(StrEnum):
    """What one attempt shows of the way to the server."""

    REACHED = "reached"
    TIMED_OUT = "timed out"
    OTHER = "neither reached nor timed out"


@dataclass(frozen=True, slots=True)
class WgetAttempt:
    """One attempt, with what wget `message` and its exit status for a message."""

    reachability: Reachability
    rc: int
    message: str


def parse_wget_attempt(output: ExecOutput) -> WgetAttempt:
    """Read one run of `wget -qO- --timeout=N URL`."""
    lines = (output.stderr or output.stdout).splitlines()
    telling = [line for line in lines if line.strip() and not _EXIT_CODE_LINE.fullmatch(line)]
    last = telling[-1] if telling else ""
    return WgetAttempt(
        _classify_attempt(output.rc, last), output.rc, f"rc {output.rc}, {excerpt(last)}"
    )


def _classify_attempt(rc: int, last_line: str) -> Reachability:
    if rc == 0 or (rc == 1 and _HTTP_ERROR.fullmatch(last_line)):
        return Reachability.REACHED
    if rc == 1 and _TIMED_OUT.fullmatch(last_line):
        return Reachability.TIMED_OUT
    return Reachability.OTHER
