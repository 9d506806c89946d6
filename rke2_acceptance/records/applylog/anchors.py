"""Anchors, which are copies of the log's head stored outside it, and verification against them.

A hash chain alone only proves that its lines belong together, because anyone who can write the file
can also recompute the chain. Each report therefore contains the head at the time it was written,
and for a real cluster the bastion stores the heads of each run. A log that was rewritten disagrees
with at least one of them. A signature would not help, because the same person would hold the key.
"""

import fnmatch
import re
import shlex
from collections.abc import Callable, Iterable, Sequence
from datetime import datetime
from pathlib import Path
from typing import NamedTuple, Protocol

from rke2_acceptance.records.applylog.canonical_json import format_timestamp
from rke2_acceptance.records.applylog.chain import (
    LOG_FILE,
    ChainProblem,
    ChainVerifier,
    GitConflict,
    explain_crlf_line_endings,
    find_git_conflict,
    has_crlf_line_endings,
    read_head,
)
from rke2_acceptance.records.applylog.errors import LedgerError, translate_os_errors
from rke2_acceptance.records.applylog.private_directory import PrivateDirectory
from rke2_acceptance.records.applylog.record import LogHead, LogLine

_META_TAG = '<meta name="apply-log-anchor" content="{}">'
_HEAD_PATTERN = r"(\d{1,12}) ([0-9a-f]{64})"
_DIRECTORY_NAME = ".rke2-apply-log"
_BASTION_DIRECTORY = f'"$HOME/{_DIRECTORY_NAME}"'
_MAX_HOLDERS = 200


class OpenLog(Protocol):
    """The part of a `Ledger` that an anchor is made from."""

    folder: Path
    run: str

    @property
    def head(self) -> LogHead:
        """Return the number and hash of the log's last line."""
        ...


class Anchor(NamedTuple):
    """A head that is stored outside the log. `source` names the place, for use in messages."""

    head: LogHead
    source: str


class Verification(NamedTuple):
    """The result of verifying a log."""

    path: Path
    line_count: int
    head: LogHead
    problems: tuple[ChainProblem, ...]  # in the order of the lines
    notes: tuple[str, ...]  # what a killed run left behind, and files that could not be read
    matching_anchors: int
    conflict: GitConflict | None = None
    foreign_reports: tuple[str, ...] = ()  # those that an intact chain does not match, oldest first


def format_anchor_meta_tag(head: LogHead) -> str:
    """Return the HTML element that stores the log's head in a report, first in its `<head>`."""
    return _META_TAG.format(f"{head.seq} {head.hash}")


def build_append_command(anchor: str, cluster: str) -> str:
    """Return the command that appends an anchor to a private file in the bastion user's home."""
    return _build_append_command(anchor, f"{_BASTION_DIRECTORY}/{shlex.quote(cluster)}.anchors")


def build_append_holder_command(anchor: str, cluster: str) -> str:
    """Return the command that appends an anchor to those that say who has the log."""
    return _build_append_command(anchor, _quote_holder_file(cluster))


def build_read_holders_command(cluster: str) -> str:
    """Return the command that prints the recent anchors that say who has the log, if any."""
    file = _quote_holder_file(cluster)
    return f"if test -e {file}; then tail -n {_MAX_HOLDERS} {file}; fi"


def describe_holder_file(cluster: str) -> str:
    """Return the path of the file that says who has the log, for use in messages."""
    return f"~/{_DIRECTORY_NAME}/{cluster}.holder"


def _quote_holder_file(cluster: str) -> str:
    """Return the path of the file that says who has the log, for use in commands."""
    return f"{_BASTION_DIRECTORY}/{shlex.quote(cluster)}.holder"


def _build_append_command(anchor: str, file: str) -> str:
    """Return the command that appends a line to a file, whose path is already quoted."""
    append = f"printf '%s\\n' {shlex.quote(anchor)} >> {file}"
    return f"umask 077 && mkdir -p {_BASTION_DIRECTORY} && {append} && sync {file}"


def store_anchor_on_bastion(
    ledger: OpenLog, at: datetime, run_on_bastion: Callable[[str], object]
) -> str:
    """Store the log's current head on the bastion, and return the line that was stored."""
    cluster, head = ledger.folder.name, ledger.head
    anchor = f"{head.seq} {head.hash} {format_timestamp(at)} {cluster} {ledger.run}"
    run_on_bastion(build_append_command(anchor, cluster))
    return anchor


def parse_anchors(text: str, source: str) -> list[Anchor]:
    """Return the anchors in a text that has one per line. Other lines are skipped."""
    return [
        Anchor(LogHead(int(match[1]), match[2]), f"line {number} of {source}")
        for number, row in enumerate(text.splitlines(), start=1)
        if (match := re.fullmatch(f"{_HEAD_PATTERN}( .*)?", row.strip()))
    ]


def read_report_anchors(folder: Path, pattern: str = "*.html") -> tuple[list[Anchor], list[str]]:
    """Return the anchors in a cluster's reports, and a note for each report that has none."""
    files, anchors, notes = PrivateDirectory(folder), [], []
    for name in fnmatch.filter(files.list_names(), pattern):
        try:
            with translate_os_errors("read", Path(name)), files.open_reader(name) as report:
                start = report.read(4096).decode("ascii", "replace")
        except LedgerError as error:
            notes.append(str(error))
            continue
        if match := re.search(_META_TAG.format(_HEAD_PATTERN), start):
            anchors.append(Anchor(LogHead(int(match[1]), match[2]), name))
        else:
            notes.append(f"{name} has no anchor: its run did not finish, or it is not a report")
    return anchors, notes


def verify_log(
    folder: Path,
    remote_anchors: Iterable[Anchor] = (),
    on_line: Callable[[LogLine], None] = lambda _: None,
    chain: ChainVerifier | None = None,
) -> Verification:
    """Verify the log's hash chain, head file and anchors, and return the result.

    `on_line` is called with each line, so that the caller need not read the log again. With a
    `chain` from a checkpoint, only the lines after that checkpoint are read.
    """
    with translate_os_errors("read", folder):
        anchors, report_notes = read_report_anchors(folder)
    report_anchors = sorted(anchors)
    anchors += remote_anchors
    chain = chain or ChainVerifier()
    chain.anchored_seqs = {anchor.head.seq for anchor in anchors}
    chain.read_new_lines(folder, on_line)
    notes = []
    try:
        head = read_head(folder)
        # A run may have added a line since the end of the log was read.
        while head and head.seq > (last_seq := chain.last.seq) and not chain.problems:
            chain.read_new_lines(folder, on_line)
            if chain.last.seq == last_seq:
                break
            head = read_head(folder)
    except LedgerError as error:
        chain.add_problem(chain.last.seq, str(error))
    except OSError as error:
        notes.append(f"the head file cannot be read: {error.strerror}")
    else:
        if head is None and not (chain.line_count or anchors):
            raise LedgerError(f"{folder / LOG_FILE}: there is no log yet")
        notes += chain.verify_head(head)
    if chain.partial_line_bytes:
        note = f"a killed run left {chain.partial_line_bytes} bytes after line {chain.line_count}"
        notes.append(f"{note}; the next run moves them aside")
    conflict = find_git_conflict(folder) if chain.problems else None
    is_intact = chain.line_count and not chain.problems
    foreign_reports = tuple(
        anchor.source for anchor in report_anchors if is_intact and not chain.contains(anchor.head)
    )
    matching = _compare_anchors(chain, anchors)
    problems = tuple(sorted(chain.problems, key=lambda problem: problem.line))
    if problems and has_crlf_line_endings(folder):
        # No line can be verified until that is corrected.
        problems = (ChainProblem(1, explain_crlf_line_endings(folder)),)
    elif conflict:
        problems = (ChainProblem(conflict.line, "Git has left conflict markers here"),)
    return Verification(
        folder / LOG_FILE,
        chain.line_count,
        chain.last,
        problems,
        (*notes, *report_notes),
        matching,
        conflict,
        foreign_reports,
    )


def _compare_anchors(chain: ChainVerifier, anchors: Sequence[Anchor]) -> int:
    """Return how many anchors match the chain, and add a problem to it for each mismatch."""
    matching_seqs = []
    for (seq, digest), source in sorted(anchors, key=lambda anchor: anchor.head.seq):
        if seq and chain.contains(LogHead(seq, digest)):
            matching_seqs.append(seq)
        elif seq > chain.last.seq:
            message = f"missing: {source} records line {seq}, the log was truncated here"
            chain.add_problem(chain.last.seq + 1, message)
        elif seq:
            first = next((earlier for earlier in reversed(matching_seqs) if earlier < seq), 0) + 1
            rewritten = f"the log was rewritten between lines {first} and {seq}"
            chain.add_problem(seq, f"{source} records a different hash for line {seq}: {rewritten}")
    return len(matching_seqs)
