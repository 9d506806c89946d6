"""Whether the journals of a restored control plane are clean (gate F6-3.journal).

A line is an error by its own level, never by what it quotes. Errors of a peer that rejoins are
normal as long as they cease.
"""

from __future__ import annotations

import re
from contextlib import suppress
from typing import TYPE_CHECKING, Final, TypeAlias

from rke2_acceptance.inventory.text import format_times
from rke2_acceptance.queries.findings import Finding, combine_findings
from rke2_acceptance.queries.log_lines import LogLevel, parse_log_line
from rke2_acceptance.queries.results import Unknown, excerpt

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from rke2_acceptance.components.nodes.journal import Journal, LogEntry
    from rke2_acceptance.inventory.limits import Limits
    from rke2_acceptance.queries.findings import Findings, Wait
    from rke2_acceptance.queries.log_lines import LogLine

_DAMAGE_IN_ERROR: Final = re.compile(
    r"\bcorrupt(?:ed|ion)?\b|\bchecksum\b|\bcrc mismatch\b|\bpanic\b|\bpanicked: true\b"
    r"|\bfailed to purge wal file\b|\binvalid database\b|\bdata-dir .{0,80}must be removed\b"
    r"|\b(?:database|db|data[- ]dir|datadir|wal)\b.{0,80}\b(?:damaged?|broken|truncated)\b"
    r"|\bnewer than datastore\b|\bduplicate node name\b",
    re.IGNORECASE | re.DOTALL,
)
# etcd tells of these at level warn; "no corruption" and its flags have the bare words too.
_DAMAGE_AT_ANY_LEVEL: Final = re.compile(
    r"\bis corrupt\b|\bcorrupted\b|\b(?:crc|hash) mismatch\b|\bbroken snap|"
    r"\bdifferent hash|\bdata inconsistency\b|(?<!no )\bcorruption (?:detected|found)\b",
    re.IGNORECASE,
)
_NORMAL_SHUTDOWN: Final = re.compile(r"(?:Error: )?context canceled")
_SUPPRESSED: Final = re.compile(r"Suppressed \d+ messages")
_PERSIST_FAILURE: Final = "failed to start persisting"
_NUMBERS_AND_IDS: Final = re.compile(r"0x[0-9a-f]+|\b[0-9a-f]{8,}\b|\d+", re.IGNORECASE)
_ERROR_KEY_LENGTH = 160
_POLL_COUNT: Final = 10
"""So many times an error that has not ceased is looked for again."""
_STOP_HINT = "STOP, no second restore; the runbook's step 6 and its recovery options"
_ParsedLines: TypeAlias = "list[tuple[str, LogEntry, LogLine]]"


def check_journal_clean(journal: Journal, limits: Limits, initial_restarts: int) -> Findings:
    """No sign of damage, no more `initial_restarts` than when the drill began; other errors have ceased.

    Undecided if an error may still recur, the unit wrote nothing, or a part could not be read.
    """
    lines, host = _parse_lines(journal), journal.node
    look = f"on {host}: sudo journalctl -u rke2-server --since @{journal.since:.0f}"
    return combine_findings(
        (
            Finding(why, where=host, hint=_STOP_HINT)
            for why in _check_no_damage_or_restart(journal, lines, limits, initial_restarts)
        ),
        (
            Finding(why, where=host, hint=look)
            for why in _list_inconclusive_reasons(journal, lines, limits)
        ),
    )


def check_journal_becomes_clean(
    read_journal: Callable[[], Journal], wait: Wait, limits: Limits, initial_restarts: int
) -> Findings:
    """Clean, once its errors have had the time to cease: a restore ends amid those of its peers.

    Damage is told at once. What does not cease is undecided, as `check_journal_clean` has it.
    """
    last = read_journal()

    def calm(journal: Journal) -> bool:
        nonlocal last
        last, lines = journal, _parse_lines(journal)
        # Nothing at all is written yet: that, too, may need its time.
        return bool(journal.server) and (
            any(_check_no_damage_or_restart(journal, lines, limits, initial_restarts))
            or not any(_check_errors_stopped(journal, lines, limits.journal_quiet))
        )

    if not calm(last):
        quiet, what = limits.journal_quiet, f"the errors in the journals of {last.node} have ceased"
        # The last look is judged, calm or not.
        with suppress(AssertionError):
            wait(read_journal, calm, within=quiet, every=quiet / _POLL_COUNT, description=what)
    return check_journal_clean(last, limits, initial_restarts)


def _parse_lines(journal: Journal) -> _ParsedLines:
    etcd = () if isinstance(journal.etcd, Unknown) else journal.etcd
    sources = {"rke2-server": journal.server, "etcd": etcd}
    return [
        (source, entry, parse_log_line(entry.text))
        for source, entries in sources.items()
        for entry in entries
        if entry.text is not None
    ]


def _check_no_damage_or_restart(
    journal: Journal, lines: _ParsedLines, limits: Limits, initial_restarts: int
) -> Iterator[str]:
    if journal.restarts != initial_restarts:
        counted = f"NRestarts is {journal.restarts}, it was {initial_restarts} when the drill began"
        yield Finding("systemd restarted rke2-server by itself", details=[counted])
    told: dict[str, list[str]] = {}
    for source, _, line in lines:
        if why := _describe_damage(line):
            told.setdefault(f"{source}: {why}", []).append(line.text)
    for what, texts in told.items():
        yield Finding(f"{what}, {format_times(len(texts))}", details=[excerpt(texts[0])])
    yield from _check_no_late_persist_failure(journal, limits)


def _describe_damage(line: LogLine) -> str:
    if line.level is LogLevel.PANIC:
        return "a crash"
    if line.is_error and (match := _DAMAGE_IN_ERROR.search(line.text)):
        return f"an error that says {excerpt(match[0].lower())}"
    if line.level is LogLevel.WARNING and "checksum mismatch" in line.text.lower():
        return "a warning of a checksum mismatch"
    if match := _DAMAGE_AT_ANY_LEVEL.search(line.text):
        return f"a line that says {excerpt(match[0].lower())}"
    # So older releases take an ordinary stop; an end of its own shows in NRestarts.
    stopped = _NORMAL_SHUTDOWN.fullmatch(line.message)
    return "a fatal error" if line.level is LogLevel.FATAL and not stopped else ""


def _check_no_log_gaps(journal: Journal, limits: Limits) -> Iterator[str]:
    """What was dropped or rotated away may have told of damage."""
    if not journal.server:
        return
    begins = journal.server[0].timestamp - journal.since
    told = [(each.text or "", each.timestamp) for each in journal.server]
    soon = journal.since + limits.undo_outage
    stop = any(text.startswith("Stopping rke2") and at <= soon for text, at in told)
    if begins > limits.server_stop and not stop:
        yield f"its journal begins {begins:.0f} s after the restore: what came before is gone"
    latest = journal.since + limits.cluster_reset + limits.api_port_open + 2 * limits.peer_rejoin
    if journal.etcd_log_start > next((at for text, at in told if "up and running" in text), latest):
        yield "etcd's log begins after the restore: what came before is rotated away"
    for text in [text for text, _ in told if _SUPPRESSED.match(text)][:1]:
        yield f"journald dropped lines ({excerpt(text)}): a crash may be among them"


def _check_no_late_persist_failure(journal: Journal, limits: Limits) -> Iterator[str]:
    """The runbook allows it for about two minutes after the node's start."""
    starts: dict[str, float] = {}
    late: list[float] = []
    for entry in journal.server:
        if not entry.is_from_unit:
            continue
        start = starts.setdefault(entry.invocation, entry.timestamp)
        if (
            entry.text
            and _PERSIST_FAILURE in entry.text
            and entry.timestamp - start > limits.persist_failure
        ):
            late.append(entry.timestamp - start)
    if late:
        seen = f"rke2-server still says `{_PERSIST_FAILURE}` {late[-1]:.0f} s after its start"
        yield Finding(seen, expected=f"allowed {limits.persist_failure:g} s")


def _list_inconclusive_reasons(
    journal: Journal, lines: _ParsedLines, limits: Limits
) -> Iterator[str]:
    if not any(entry.is_from_unit for entry in journal.server):
        yield "rke2-server wrote not one line in the drill: an empty journal proves nothing"
    if isinstance(journal.etcd, Unknown):
        why = Finding(journal.etcd.reason)
        yield Finding("etcd's own log is unknown", details=[why.observed, *why.details])
    elif not journal.etcd:
        yield "etcd wrote not one line since the drill began; look at its pod's log there"
    yield from _check_no_log_gaps(journal, limits)
    if unread := sum(entry.text is None for entry in journal.server):
        yield f"{format_times(unread)} a line too long to be read"
    yield from _check_errors_stopped(journal, lines, limits.journal_quiet)


def _check_errors_stopped(
    journal: Journal, lines: _ParsedLines, quiet_seconds: float
) -> Iterator[str]:
    """Errors that differ only in numbers are one kind."""
    kinds: dict[tuple[str, str], list[tuple[float, str]]] = {}
    for source, entry, line in lines:
        if line.is_error:
            kind = source, _NUMBERS_AND_IDS.sub("#", line.text)[:_ERROR_KEY_LENGTH]
            kinds.setdefault(kind, []).append((entry.timestamp, line.text))
    for (source, _), errors in kinds.items():
        at, text = max(errors)
        if (ago := journal.now - at) < quiet_seconds:
            yield Finding(
                f"{source} still logs an error, {format_times(len(errors))}",
                expected=f"must be quiet for {quiet_seconds:g} s",
                details=[
                    f"last {max(0.0, ago):.0f} s before the journal was read: {excerpt(text)}"
                ],
            )
