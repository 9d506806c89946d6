"""Whether a cluster reset succeeded, failed and how, or still runs (gate F6-3).

Success is rc 0 *and* the final sentence, at whatever level: current versions print it as an error.
Errors before it mean nothing; a prefix that introduces it introduces failures, too.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from enum import StrEnum
from typing import TYPE_CHECKING, Final

from rke2_acceptance.drills.units import DrillUnits, UnitProgress
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding
from rke2_acceptance.queries.host.files import is_file_missing
from rke2_acceptance.queries.log_lines import LogLevel, parse_log_line
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.results import excerpt, format_exit_status, require_executed

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rke2_acceptance.drills.units import TransientUnit
    from rke2_acceptance.inventory.cluster import Node
    from rke2_acceptance.queries.log_lines import LogLine

NODE_STATE_DIR: Final = "/var/lib/rancher/rke2-acceptance"
MAX_OUTPUT_BYTES: Final = 2_000_000


@dataclass(frozen=True, slots=True)
class ResetRun:
    """One reset, running or ended: its unit, and the end of its stderr."""

    node: str
    unit: TransientUnit
    lines: tuple[LogLine, ...]


def get_reset_unit_name(run: str) -> str:
    """The unit's name, without suffix."""
    return f"rke2-reset-{run}"


def get_reset_stderr_path(run: str) -> str:
    """Where it writes its stderr on the node: success and failure are both told there."""
    return f"{NODE_STATE_DIR}/reset-{run}.err"


class ClusterResets(Observer):
    """The cluster resets of this suite."""

    @query
    def reset_run(self, node: Node, run: str) -> Query[ResetRun]:
        """That run's reset on that node; no output file means that none was written yet."""
        tail = self.command_on(
            node.name, f"sudo -n tail -c {MAX_OUTPUT_BYTES} {get_reset_stderr_path(run)}"
        )
        unit, answer = yield (
            self.observer_for(DrillUnits).step_unit.subquery(node, get_reset_unit_name(run)),
            tail,
        )
        if is_file_missing(output := require_executed(answer)):
            return ResetRun(node.name, unit, ())
        if output.rc != 0 or output.cut:
            seen = f"the reset's output cannot be read whole ({format_exit_status(output)})"
            raise InconclusiveError(
                Finding(seen, where=node.name, hint=f"on {node.name}: {tail.command}")
            )
        lines = output.stdout.decode("utf-8", errors="replace").splitlines()
        return ResetRun(
            node.name, unit, tuple(parse_log_line(each) for each in lines if each.strip())
        )


class ResetState(StrEnum):
    """Where a reset stands."""

    RUNNING = "running"
    SUCCEEDED = "succeeded"
    FAILED = "failed"


@dataclass(frozen=True, slots=True)
class ResetVerdict:
    """What is said of a reset; of a failure also what became of the database."""

    state: ResetState
    reason: str


_SUCCESS_MESSAGE = re.compile(
    r"(?:Shutdown request received: )?\"?"
    r"(?:Managed etcd cluster membership has been reset|Etcd is running), "
    r"restart without --cluster-reset flag now\. "
    r"Backup and delete \$\{datadir\}/server/db on each peer etcd server and rejoin the nodes"
    r"\.?\"?"
)

DB_UNTOUCHED: Final = "the database was not touched"
DB_MOVED_ASIDE: Final = "the old database was moved aside"
DB_RESTORED_WITH_FLAG: Final = (
    "the snapshot was restored and the reset-flag written before it failed"
)
DB_STATE_UNKNOWN: Final = "what became of the database must be looked at"


_KNOWN_FAILURES = (
    ("the snapshot is not at that path", r"snapshot path does not exist: ", DB_UNTOUCHED),
    ("the path is a folder", r"must be a file, not a directory", DB_UNTOUCHED),
    (
        "a compressed snapshot cannot be restored from an absolute path",
        r"open \S+\.zip: no such file or directory",
        DB_UNTOUCHED,
    ),
    ("the snapshot is damaged", r"expected sha256 \[", DB_MOVED_ASIDE),
    (
        "the snapshot was cut, or is a database without its hash",
        r"snapshot missing hash but --skip-hash-check=false",
        DB_MOVED_ASIDE,
    ),
    ("the snapshot is empty or no snapshot", r"seek \S+: invalid argument", DB_MOVED_ASIDE),
    ("the target is not empty", r"data-dir \S+ not empty", DB_STATE_UNKNOWN),
    ("there is no database to move aside", r"rename \S+ \S+: no such file", DB_STATE_UNKNOWN),
    (
        "the token is not the snapshot's",
        r"bootstrap data already found and encrypted with different token",
        DB_RESTORED_WITH_FLAG,
    ),
    (
        "the token is not the snapshot's",
        r"failed to (?:decrypt|validate)[^\n]* token|token mismatch|decryption[^\n]* failed",
        DB_STATE_UNKNOWN,
    ),
    (
        "there is no token",
        r"does not exist, please pass --token to complete the restoration",
        DB_UNTOUCHED,
    ),
    (
        "it ran as a bare reset, without its restore path, and found the reset-flag",
        r"cluster membership was previously reset",
        DB_UNTOUCHED,
    ),
    (
        "this server joins another one: only the first control plane can be reset",
        r"cannot perform cluster-reset while server URL is set",
        DB_UNTOUCHED,
    ),
    (
        "the restore path was given without --cluster-reset",
        r"--cluster-reset required with --cluster-reset-restore-path",
        DB_UNTOUCHED,
    ),
    (
        "the server, or a leftover of it, still runs",
        r"bind: address already in use",
        DB_STATE_UNKNOWN,
    ),
    ("static pods did not go away", r"static pod cleanup timed out", DB_STATE_UNKNOWN),
    ("a folder cannot be made", r"can not mkdir |permission denied", DB_UNTOUCHED),
    ("no space is left", r"no space left on device", DB_STATE_UNKNOWN),
    ("its mark could not be set", r"mv: cannot ", DB_UNTOUCHED),
    ("there is no rke2 there", r"rke2: (?:not found|No such file)", DB_UNTOUCHED),
)


def evaluate_reset(run: ResetRun) -> ResetVerdict:
    """Where the reset stands; anything but success, and running within the limit, means FREEZE.

    Raises:
        InconclusiveError: its unit is not there: it was never started, or the node was started anew.
    """
    course = run.unit.progress
    if course is UnitProgress.ABSENT:
        seen = "the reset never began, or the node was rebooted"
        rows = [f"{run.unit.name} is not there", DB_STATE_UNKNOWN]
        raise InconclusiveError(Finding(seen, where=run.node, details=rows, hint="start nothing"))
    told = any(is_reset_success_line(line) for line in run.lines)
    if course in {UnitProgress.WAITING, UnitProgress.RUNNING}:
        rows = [f"last line: {excerpt(line.text)}" for line in run.lines[-1:]]
        runs = Finding("the reset still runs", where=run.node, details=rows)
        return ResetVerdict(ResetState.RUNNING, runs)
    if course is UnitProgress.DONE and told:
        return ResetVerdict(ResetState.SUCCEEDED, f"{run.node}: rc 0 and the final sentence")
    return ResetVerdict(ResetState.FAILED, _describe_failure(run, logged_success=told))


def is_reset_success_line(line: LogLine) -> bool:
    """Whether a line is the final sentence itself, not one that quotes or resembles it."""
    return line.level is not None and _SUCCESS_MESSAGE.fullmatch(line.message) is not None


def _describe_failure(run: ResetRun, *, logged_success: bool) -> str:
    name, database = _classify_failure(run)
    how = _describe_exit(run)
    if run.unit.progress is UnitProgress.DONE:
        how += " without its final sentence"
        if any("Running kube-apiserver" in line.message for line in run.lines):
            how += "; it started as an ordinary server, the flag had no effect"
    elif logged_success:
        how += " although it printed its final sentence"
    moved = (line.message.startswith("Pre-restore etcd database moved to ") for line in run.lines)
    if database in {DB_UNTOUCHED, DB_STATE_UNKNOWN} and any(moved):
        database = DB_MOVED_ASIDE
    last = next(_rank_failure_lines(run), None)
    said = f"it said {excerpt(last.text) if last else 'nothing of a failure'}"
    return Finding(
        f"{name}; {database}",
        where=run.node,
        details=[f"the reset on {run.node} {how}", said],
        hint="start nothing, never repeat it blindly",
    )


def _describe_exit(run: ResetRun) -> str:
    status = "no exit status" if run.unit.status is None else f"status {run.unit.status}"
    if run.unit.result in {"", "success", "exit-code"}:
        return f"ended with {status}"
    return f"was ended by {run.unit.result} ({status})"


def _classify_failure(run: ResetRun) -> tuple[str, str]:
    """The first known failure that a telling line names, and what it does to the database."""
    for line in _rank_failure_lines(run):
        for name, pattern, database in _KNOWN_FAILURES:
            if re.search(pattern, line.text):
                return name, database
    return "the reset failed", DB_STATE_UNKNOWN


def _rank_failure_lines(run: ResetRun) -> Iterator[LogLine]:
    """Lines that may say why, most telling first: crashes, fatal ones, shutdowns, the rest."""
    late = [line for line in reversed(run.lines) if not is_reset_success_line(line)]
    yield from (line for line in late if line.level is LogLevel.PANIC)
    fatal = [line for line in late if line.level is LogLevel.FATAL]
    yield from (line for line in fatal if line.message != "context canceled")
    yield from (line for line in late if line.message.startswith("Shutdown request received: "))
    yield from fatal
    yield from (line for line in late if line.level is LogLevel.ERROR)
    yield from (line for line in late if line.level is None)
