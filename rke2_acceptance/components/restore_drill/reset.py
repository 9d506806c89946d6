"""Queries and evaluation of `rke2 server --cluster-reset`, and removal of what it leaves.

A reset has succeeded if it exits 0 *and* logs its success message. The level of that message does
not matter, because current versions log it as an error. Earlier errors are ignored, and so is the
message's prefix, which failures share.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from enum import StrEnum
from functools import cache
from pathlib import Path
from typing import Final

from rke2_acceptance.cluster.queries.findings import Diagnose, Finding, Hint
from rke2_acceptance.cluster.queries.host.files import is_file_missing
from rke2_acceptance.cluster.queries.host.machine import SERVER_DB_DIR
from rke2_acceptance.cluster.queries.log_lines import LogLevel, parse_log_line
from rke2_acceptance.cluster.queries.query import Observer, Query, query
from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.cluster.queries.results import (
    excerpt,
    format_exit_status,
    parse_stdout,
    require_executed,
    require_success,
)
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.restore_drill.snapshot import remove_markers
from rke2_acceptance.drills.step import Step
from rke2_acceptance.drills.units import DrillUnits, UnitProgress
lazy from rke2_acceptance.cluster.inventory.cluster import Node
lazy from rke2_acceptance.cluster.queries.log_lines import LogLine
lazy from rke2_acceptance.drills.context import DrillContext
lazy from rke2_acceptance.drills.units import TransientUnit

NODE_STATE_DIR: Final = "/var/lib/rancher/rke2-acceptance"
MAX_OUTPUT_BYTES: Final = 2_000_000

_ENDED_UNIT: Final = re.compile(r"(?am)^(rke2-reset-[\w-]+\.service) +\S+ +\S+ +(?:exited|failed) ")
_OLD_DATABASE_PATH = re.compile(rf"{re.escape(SERVER_DB_DIR)}\.before-[A-Za-z0-9-]+")


@dataclass(frozen=True, slots=True)
class ResetRun:
    """A running or finished reset: its systemd unit and the last lines of its stderr."""

    node: str
    unit: TransientUnit
    lines: tuple[LogLine, ...]


def format_reset_command(binary: str, snapshot_path: str) -> str:
    """Return the command of the reset. Both arguments are words of a shell command."""
    return (
        f"{binary} server --cluster-reset --cluster-reset-restore-path={snapshot_path} "
        "--etcd-s3=false"
    )


@cache
def read_reset_functions() -> str:
    """Return the shell functions with which both the drill and a real restore start a reset.

    They are those of `reset.sh`, and `exec_reset SNAPSHOT`, which replaces the shell.
    """
    functions = Path(__file__).with_suffix(".sh").read_text("utf-8")
    command = format_reset_command('"$PREFIX/bin/rke2"', '"$1"')
    return f"{functions}exec_reset() {{ umask 022; exec {command}; }}\n"


def get_reset_unit_name(run: str) -> str:
    """Return the name of the reset's systemd unit, without the `.service` suffix."""
    return f"rke2-reset-{run}"


def get_reset_stderr_path(run: str) -> str:
    """Return the path of the reset's stderr on the node, where it logs success or failure."""
    return f"{NODE_STATE_DIR}/reset-{run}.err"


class ClusterResets(Observer):
    """Queries of the cluster resets that this suite started."""

    @query
    def ended_units(self, node: Node) -> Query[list[str]]:
        """Return the names of the units of all resets that have succeeded or failed."""
        command = f"systemctl list-units --plain --no-legend '{get_reset_unit_name('*')}'"
        result = yield self.command_on(node.name, command)
        return parse_stdout(require_success(result), _ENDED_UNIT.findall)

    @query
    def reset_run(self, node: Node, run: str) -> Query[ResetRun]:
        """Return the unit and output of a run's reset. A missing output file counts as empty."""
        command = f"sudo -n tail -c {MAX_OUTPUT_BYTES} {get_reset_stderr_path(run)}"
        tail = self.command_on(node.name, command, is_log=True)
        unit, result = yield (
            self.observer_for(DrillUnits).step_unit.subquery(node, get_reset_unit_name(run)),
            tail,
        )
        if is_file_missing(output := require_executed(result)):
            return ResetRun(node.name, unit, ())
        if output.rc != 0 or output.cut:
            observed = (
                f"the reset's output cannot be read completely ({format_exit_status(output)})"
            )
            raise InconclusiveError(
                Finding(observed, where=node.name, hint=Diagnose(f"on {node.name}: {tail.command}"))
            )
        lines = output.stdout.decode("utf-8", errors="replace").splitlines()
        return ResetRun(
            node.name, unit, tuple(parse_log_line(line) for line in lines if line.strip())
        )


class ResetState(StrEnum):
    """The state of a reset."""

    RUNNING = "running"
    SUCCEEDED = "succeeded"
    FAILED = "failed"


@dataclass(frozen=True, slots=True)
class ResetVerdict:
    """The state of a reset and the reason, which for a failure includes the database's state."""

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
DB_STATE_UNKNOWN: Final = "the state of the database must be inspected"


_KNOWN_FAILURES = (
    ("the snapshot is not at that path", r"snapshot path does not exist: ", DB_UNTOUCHED),
    ("the path is a directory", r"must be a file, not a directory", DB_UNTOUCHED),
    (
        "a compressed snapshot cannot be restored from an absolute path",
        r"open \S+\.zip: no such file or directory",
        DB_UNTOUCHED,
    ),
    ("the snapshot is corrupt", r"expected sha256 \[", DB_MOVED_ASIDE),
    (
        "the snapshot is truncated, or is a database without its hash",
        r"snapshot missing hash but --skip-hash-check=false",
        DB_MOVED_ASIDE,
    ),
    ("the snapshot is empty or is not a snapshot", r"seek \S+: invalid argument", DB_MOVED_ASIDE),
    ("the target is not empty", r"data-dir \S+ not empty", DB_STATE_UNKNOWN),
    ("there is no database to move aside", r"rename \S+ \S+: no such file", DB_STATE_UNKNOWN),
    (
        "the token does not match the snapshot",
        r"bootstrap data already found and encrypted with different token",
        DB_RESTORED_WITH_FLAG,
    ),
    (
        "the token does not match the snapshot",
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
        "this server joins another one: only the first server can be reset",
        r"cannot perform cluster-reset while server URL is set",
        DB_UNTOUCHED,
    ),
    (
        "the restore path was given without --cluster-reset",
        r"--cluster-reset required with --cluster-reset-restore-path",
        DB_UNTOUCHED,
    ),
    (
        "the server, or a leftover process, is still running",
        r"bind: address already in use",
        DB_STATE_UNKNOWN,
    ),
    ("the removal of static pods timed out", r"static pod cleanup timed out", DB_STATE_UNKNOWN),
    ("a directory cannot be created", r"can not mkdir |permission denied", DB_UNTOUCHED),
    ("the disk is full", r"no space left on device", DB_STATE_UNKNOWN),
    ("its mark could not be set", r"mv: cannot ", DB_UNTOUCHED),
    ("the rke2 command was not found", r"rke2: (?:not found|No such file)", DB_UNTOUCHED),
)


def evaluate_reset(run: ResetRun, moved_to: str = "") -> ResetVerdict:
    """Return whether the reset is still running, has succeeded or has failed.

    Anything other than success, or running within the time limit, leads to a FREEZE.

    Args:
        run: The reset's unit and output.
        moved_to: Where the caller moved the old database before the reset, if it did.

    Raises:
        InconclusiveError: The unit does not exist, because it was never started or the node
            rebooted.
    """
    progress = run.unit.progress
    if progress is UnitProgress.ABSENT:
        observed = "the reset never began, or the node was rebooted"
        details = [
            f"{run.unit.name} does not exist",
            _describe_database(DB_STATE_UNKNOWN, moved_to),
        ]
        raise InconclusiveError(
            Finding(observed, where=run.node, details=details, hint=Hint("start nothing"))
        )
    logged_success = any(is_reset_success_line(line) for line in run.lines)
    if progress in {UnitProgress.WAITING, UnitProgress.RUNNING}:
        details = [f"last line: {excerpt(line.text)}" for line in run.lines[-1:]]
        finding = Finding("the reset is still running", where=run.node, details=details)
        return ResetVerdict(ResetState.RUNNING, finding)
    if progress is UnitProgress.DONE and logged_success:
        return ResetVerdict(
            ResetState.SUCCEEDED, f"{run.node}: exited 0 and logged its success message"
        )
    reason = _describe_failure(run, moved_to, logged_success=logged_success)
    return ResetVerdict(ResetState.FAILED, reason)


def is_reset_success_line(line: LogLine) -> bool:
    """Return whether the line is the reset's success message itself, not a quotation of it."""
    return line.level is not None and _SUCCESS_MESSAGE.fullmatch(line.message) is not None


def _describe_database(state: str, moved_to: str) -> str:
    """Return the state of the database, corrected for a move that RKE2 does not know about."""
    if not moved_to:
        return state
    location = f"the old database is in {moved_to}"
    return location if state in {DB_UNTOUCHED, DB_MOVED_ASIDE} else f"{state}, and {location}"


def _describe_failure(run: ResetRun, moved_to: str, *, logged_success: bool) -> str:
    """Return a finding with the cause of a failed reset and the state of the database."""
    cause, database = _classify_failure(run)
    exit_description = _describe_exit(run)
    if run.unit.progress is UnitProgress.DONE:
        exit_description += " without its success message"
        if any("Running kube-apiserver" in line.message for line in run.lines):
            exit_description += "; it started as an ordinary server, the flag had no effect"
    elif logged_success:
        exit_description += " although it printed its success message"
    moved = (line.message.startswith("Pre-restore etcd database moved to ") for line in run.lines)
    if database in {DB_UNTOUCHED, DB_STATE_UNKNOWN} and any(moved):
        database = DB_MOVED_ASIDE
    last = next(_rank_failure_lines(run), None)
    last_error = f"it logged {excerpt(last.text) if last else 'no error'}"
    return Finding(
        f"{cause}; {_describe_database(database, moved_to)}",
        where=run.node,
        details=[f"the reset on {run.node} {exit_description}", last_error],
        hint=Hint("start nothing, never repeat it blindly"),
    )


def _describe_exit(run: ResetRun) -> str:
    """Return a phrase that says how the reset's unit exited."""
    status = "no exit status" if run.unit.status is None else f"status {run.unit.status}"
    if run.unit.result in {"", "success", "exit-code"}:
        return f"exited with {status}"
    return f"was terminated by {run.unit.result} ({status})"


def _classify_failure(run: ResetRun) -> tuple[str, str]:
    """Return the first known cause of failure in the output, and its effect on the database."""
    for line in _rank_failure_lines(run):
        for name, pattern, database in _KNOWN_FAILURES:
            if re.search(pattern, line.text):
                return name, database
    return "the reset failed", DB_STATE_UNKNOWN


def _rank_failure_lines(run: ResetRun) -> Iterator[LogLine]:
    """Yield the lines that may explain a failure: panics, fatal errors, shutdowns, the rest."""
    newest_first = [line for line in reversed(run.lines) if not is_reset_success_line(line)]
    yield from (line for line in newest_first if line.level is LogLevel.PANIC)
    fatal = [line for line in newest_first if line.level is LogLevel.FATAL]
    yield from (line for line in fatal if line.message != "context canceled")
    yield from (
        line for line in newest_first if line.message.startswith("Shutdown request received: ")
    )
    yield from fatal
    yield from (line for line in newest_first if line.level is LogLevel.ERROR)
    yield from (line for line in newest_first if line.level is None)


def clean_up_after_restore(context: DrillContext) -> None:
    """Remove the peers' old databases, both markers and the reset's systemd unit.

    Raises:
        InconclusiveError: Something may not have been removed. The restore itself is already
            verified.
    """
    for peer in context.cluster.control_planes[1:]:
        context.change_all(list(_build_removal_steps(context, peer)))
    remove_markers(context)
    first = context.cluster.first_control_plane
    stop = f"sudo -n systemctl stop {get_reset_unit_name(context.run)}.service"
    context.client.send([HostCommand(first.name, stop, context.cluster.limits.command)])


def _build_removal_steps(context: DrillContext, peer: Node) -> Iterator[Step]:
    """Yield a step that deletes each old database directory that is found on the peer."""
    limit = context.cluster.limits.command
    directory, _, name = SERVER_DB_DIR.rpartition("/")
    request = HostCommand(
        peer.name, f"sudo -n find {directory} -maxdepth 1 -name '{name}.before-*'", limit
    )
    listing = context.read_stdout(request, placeholder=f"{SERVER_DB_DIR}.before-{context.run}")
    for path in filter(_OLD_DATABASE_PATH.fullmatch, listing.split("\n")):
        yield Step("remove the old database", peer, f"rm -rf {path}", limit, display_text="")
