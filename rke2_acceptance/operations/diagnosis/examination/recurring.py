"""Finds the failure that a log repeats most often, for a card that has nothing better to quote.

A program that hangs does not exit with an error. It retries, and often logs each attempt as
information. Working programs log such lines too, so they are never given a cause or a repair.
"""

import re
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from typing import Final

from rke2_acceptance.cluster.queries.known_causes import Log
from rke2_acceptance.cluster.queries.log_lines import LogLevel
from rke2_acceptance.cluster.queries.secrets import without_traceback
from rke2_acceptance.operations.diagnosis.examination.reduction import (
    FAILURE_WORD,
    RECENT_SECONDS,
    DecisiveLine,
    Strength,
    format_quote,
    is_unanswered,
    parse_lines,
    select_current,
    select_since_progress,
    select_since_start,
)
lazy from rke2_acceptance.components.nodes.journal import LogEntry
lazy from rke2_acceptance.operations.diagnosis.examination.reduction import Line

_HANG_WORD: Final = re.compile(
    r"timed out|deadline ?exceeded|(i/o|handshake) timeout|timeout (exceeded|expired|waiting)"
    r"|unreachable|no route to|\bfailing\b|still (waiting|connecting)"
)
"""Matches the words for a failure to get an answer, which are normal only during a start."""
_WAIT_WORD: Final = re.compile(r"\bwaiting (for|on)\b")


def select_recurring(
    lines: Sequence[Line], current: Collection[Line], *, has_started: bool = True
) -> Line | None:
    """Return the last occurrence of the failure that recurs most, if any does.

    Args:
        lines: The recent lines, oldest first.
        current: The last of them. A failure that is not among these is over.
        has_started: Whether the program has started, so that it should not be waiting any more.
    """
    failures = [line for line in lines if _reports_failure(line, has_started=has_started)]
    counts = Counter(line.shape for line in failures)
    latest = {line.shape: line for line in failures}
    recurring = [line for line in latest.values() if counts[line.shape] > 1 and line in current]

    def rank(line: Line) -> tuple[bool, int, bool]:
        return _has_failure_word(line), counts[line.shape], line.level is LogLevel.ERROR

    # Of equally good lines the first is chosen, because the others often follow from it.
    return max(recurring, key=rank, default=None)


def _has_failure_word(line: Line) -> bool:
    """Return whether the line says more than that the program is waiting."""
    return bool(FAILURE_WORD.search(line.key) or _HANG_WORD.search(line.key))


def _reports_failure(line: Line, *, has_started: bool) -> bool:
    """Return whether the line has a word for a failure, and is not known to be harmless."""
    if has_started:
        return (_has_failure_word(line) or bool(_WAIT_WORD.search(line.key))) and not line.is_noise
    return bool(FAILURE_WORD.search(line.key)) and not (line.is_noise or is_unanswered(line))


def quote_recurring(line: Line) -> DecisiveLine:
    """Return a recurring line in the form in which it may be shown."""
    quote = format_quote(line.text)
    return DecisiveLine(line.log, quote, Strength.RECURRING, None, line.lines_from_end)


@without_traceback
def find_recurring_node_line(
    logs: Mapping[Log, Sequence[LogEntry]], now: float, *, has_started: bool
) -> DecisiveLine | None:
    """Return the failure that recurs most in the last minutes of a node's logs, if any does."""
    journal, since = select_since_start(parse_lines(Log.JOURNAL, logs.get(Log.JOURNAL, ())), now)
    recent: list[Line] = []
    current: set[Line] = set()
    for log, entries in logs.items():
        if lines := journal if log is Log.JOURNAL else parse_lines(log, entries):
            recent += select_since_progress(lines, max(since, now - RECENT_SECONDS))[::-1]
            current |= select_current(lines, now, 0.0)
    line = select_recurring(recent, current, has_started=has_started)
    return quote_recurring(line) if line else None
