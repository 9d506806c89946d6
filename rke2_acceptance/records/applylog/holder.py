"""Tells whether a log is the one in which the cluster's gates were last recorded.

After a run of gates, the admin host gets an anchor that also names the cluster's identity and the
operator. Whoever stored the last of them holds the log. These anchors have a file of their own,
because health runs and rolls may use any number of logs.

Two hash chains cannot be merged, so an outdated copy of the holder's log is refused, and an
unrelated log runs no drill. A lost laptop must not stop the work, so emptying the file lets any log
take over.

The verdicts of an outdated copy may allow a drill that the holder's log blocks. An acceptance or a
note makes its log the holder's too, or a copy without a withdrawal would count as current. A user's
drill never does, so that throwaway logs do not block each other.
"""

import re
from collections.abc import Sequence
from datetime import datetime
from typing import Final, NamedTuple

from rke2_acceptance.common.messages.text import sanitize
from rke2_acceptance.records.applylog.canonical_json import format_timestamp
from rke2_acceptance.records.applylog.escaping import to_single_line
from rke2_acceptance.records.applylog.record import LineKind, LogHead
lazy from rke2_acceptance.records.applylog.record import LogLine
lazy from rke2_acceptance.records.applylog.state.log_state import LogReader

ADVICE_FIELD: Final = "get_log"
"""The field of a deviation that says how to get the holder's log."""

_MAX_OPERATOR_LENGTH: Final = 80
_ANCHOR: Final = re.compile(
    r"(\d{1,12}) ([0-9a-f]{64}) (\d{4}-\d\d-\d\d)T(\d\d:\d\d)\S* (\S+) (.*)"
)


class Holder(NamedTuple):
    """The end of a log after a run of gates, and who ran them when."""

    head: LogHead
    time: str
    operator: str


class Difference(NamedTuple):
    """How a log differs from the holder's. `is_copy` says that the two have a common past."""

    description: str
    operator: str
    is_copy: bool


def format_holder(head: LogHead, at: datetime, identity: str, operator: str) -> str:
    """Return the line that makes this operator's log the current one."""
    name = to_single_line(sanitize(operator, _MAX_OPERATOR_LENGTH))
    return f"{head.seq} {head.hash} {format_timestamp(at)} {identity} {name}"


def parse_holders(text: str, identity: str) -> list[Holder]:
    """Return the holders of this cluster's log, oldest first. Other lines are skipped."""
    return [
        Holder(
            LogHead(int(match[1]), match[2]),
            f"{match[3]} {match[4]}Z",
            sanitize(match[6], _MAX_OPERATOR_LENGTH),
        )
        for match in map(_ANCHOR.fullmatch, text.splitlines())
        if match and match[5] == identity
    ]


def find_difference(reader: LogReader, holders: Sequence[Holder]) -> Difference | None:
    """Return how the log differs from the last holder's log, or None if it contains that log."""
    if not holders or reader.contains(holders[-1].head):
        return None
    latest = holders[-1]
    shared_seqs = (holder.head.seq for holder in holders if reader.contains(holder.head))
    last_shared_seq = max(shared_seqs, default=0)
    if not last_shared_seq:
        state = "this log has none of its recent runs"
    elif reader.read().last_verdict_seq <= last_shared_seq:
        state = "this copy is behind it"
    else:
        state = f"this copy has forked from it after line {last_shared_seq}"
    owner = f"{latest.operator} has this cluster's apply log (last used {latest.time})"
    return Difference(f"{owner}, and {state}", latest.operator, is_copy=bool(last_shared_seq))


def find_logged_difference(lines: Sequence[LogLine]) -> tuple[str, str] | None:
    """Return the difference that the last run of gates found and its advice, or else None."""
    last_run = None
    for line in reversed(lines):
        if line.kind is LineKind.DEVIATION and ADVICE_FIELD in line.fields:
            if last_run not in {None, line.run}:
                return None
            difference = to_single_line(str(line.fields.get("deviation")))
            return difference, to_single_line(str(line.fields[ADVICE_FIELD]))
        if line.kind is LineKind.GATE and not line.is_from_roll:
            last_run = last_run or line.run
    return None
