"""Whether the journals of a restored control plane are clean (gate F6-3.journal).

A line is an error by its own level, never by what it quotes. Errors of a peer that rejoins are
normal as long as they cease.
"""

from __future__ import annotations

import re
from contextlib import suppress
from typing import TYPE_CHECKING, Final, TypeAlias

from rke2_acceptance.asking.answers import Unknown, excerpt
from rke2_acceptance.asking.findings import Finding, decide
from rke2_acceptance.asking.log_lines import Level, parse_line
from rke2_acceptance.inventory.text import times

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from rke2_acceptance.asking.findings import Findings, Wait
    from rke2_acceptance.asking.log_lines import LogLine
    from rke2_acceptance.inventory.limits import Limits
    from rke2_acceptance.subjects.nodes.journal import Entry, Journal

_DAMAGE: Final = re.compile(
    r"\bcorrupt(?:ed|ion)?\b|\bchecksum\b|\bcrc mismatch\b|\bpanic\b|\bpanicked: true\b"
    r"|\bfailed to purge wal file\b|\binvalid database\b|\bdata-dir .{0,80}must be removed\b"
    r"|\b(?:database|db|data[- ]dir|datadir|wal)\b.{0,80}\b(?:damaged?|broken|truncated)\b"
    r"|\bnewer than datastore\b|\bduplicate node name\b",
    re.IGNORECASE | re.DOTALL,
)
# etcd tells of these at level warn; "no corruption" and its flags have the bare words too.
_AT_ANY_LEVEL: Final = re.compile(
    r"\bis corrupt\b|\bcorrupted\b|\b(?:crc|hash) mismatch\b|\bbroken snap|"
    r"\bdifferent hash|\bdata inconsistency\b|(?<!no )\bcorruption (?:detected|found)\b",
    re.IGNORECASE,
)
_STOPPED: Final = re.compile(r"(?:Error: )?context canceled")
_SUPPRESSED: Final = re.compile(r"Suppressed \d+ messages")
_PERSISTING: Final = "failed to start persisting"
_VARYING: Final = re.compile(r"0x[0-9a-f]+|\b[0-9a-f]{8,}\b|\d+", re.IGNORECASE)
_KIND = 160
_LOOKS: Final = 10
"""So many times an error that has not ceased is looked for again."""
_NEXT = "STOP, no second restore; the runbook's step 6 and its recovery options"
_Lines: TypeAlias = "list[tuple[str, Entry, LogLine]]"


def clean(journal: Journal, limits: Limits, restarts: int) -> Findings:
    """No sign of damage, no more `restarts` than when the drill began; other errors have ceased.

    Undecided if an error may still recur, the unit wrote nothing, or a part could not be read.
    """
    lines, host = _lines(journal), journal.node
    look = f"on {host}: sudo journalctl -u rke2-server --since @{journal.since:.0f}"
    return decide(
        (Finding(why, where=host, look=_NEXT) for why in _found(journal, lines, limits, restarts)),
        (Finding(why, where=host, look=look) for why in _unknown(journal, lines, limits)),
    )


def ceases(look: Callable[[], Journal], wait: Wait, limits: Limits, restarts: int) -> Findings:
    """Clean, once its errors have had the time to cease: a restore ends amid those of its peers.

    Damage is told at once. What does not cease is undecided, as `clean` has it.
    """
    last = look()

    def calm(journal: Journal) -> bool:
        nonlocal last
        last, lines = journal, _lines(journal)
        # Nothing at all is written yet: that, too, may need its time.
        return bool(journal.server) and (
            any(_found(journal, lines, limits, restarts))
            or not any(_recurring(journal, lines, limits.journal_quiet))
        )

    if not calm(last):
        quiet, what = limits.journal_quiet, f"the errors in the journals of {last.node} have ceased"
        # The last look is judged, calm or not.
        with suppress(AssertionError):
            wait(look, calm, within=quiet, every=quiet / _LOOKS, what=what)
    return clean(last, limits, restarts)


def _lines(journal: Journal) -> _Lines:
    etcd = () if isinstance(journal.etcd, Unknown) else journal.etcd
    sources = {"rke2-server": journal.server, "etcd": etcd}
    return [
        (source, entry, parse_line(entry.text))
        for source, entries in sources.items()
        for entry in entries
        if entry.text is not None
    ]


def _found(journal: Journal, lines: _Lines, limits: Limits, restarts: int) -> Iterator[str]:
    if journal.restarts != restarts:
        counted = f"NRestarts is {journal.restarts}, it was {restarts} when the drill began"
        yield Finding("systemd restarted rke2-server by itself", rows=[counted])
    told: dict[str, list[str]] = {}
    for source, _, line in lines:
        if why := _damage(line):
            told.setdefault(f"{source}: {why}", []).append(line.text)
    for what, texts in told.items():
        yield Finding(f"{what}, {times(len(texts))}", rows=[excerpt(texts[0])])
    yield from _persisting(journal, limits)


def _damage(line: LogLine) -> str:
    if line.level is Level.PANIC:
        return "a crash"
    if line.error and (match := _DAMAGE.search(line.text)):
        return f"an error that says {excerpt(match[0].lower())}"
    if line.level is Level.WARNING and "checksum mismatch" in line.text.lower():
        return "a warning of a checksum mismatch"
    if match := _AT_ANY_LEVEL.search(line.text):
        return f"a line that says {excerpt(match[0].lower())}"
    # So older releases take an ordinary stop; an end of its own shows in NRestarts.
    stopped = _STOPPED.fullmatch(line.message)
    return "a fatal error" if line.level is Level.FATAL and not stopped else ""


def _uncovered(journal: Journal, limits: Limits) -> Iterator[str]:
    """What was dropped or rotated away may have told of damage."""
    if not journal.server:
        return
    begins = journal.server[0].at - journal.since
    told = [(each.text or "", each.at) for each in journal.server]
    soon = journal.since + limits.undo_outage
    stop = any(text.startswith("Stopping rke2") and at <= soon for text, at in told)
    if begins > limits.server_stop and not stop:
        yield f"its journal begins {begins:.0f} s after the restore: what came before is gone"
    latest = journal.since + limits.cluster_reset + limits.api_port_open + 2 * limits.peer_rejoin
    if journal.etcd_begins > next((at for text, at in told if "up and running" in text), latest):
        yield "etcd's log begins after the restore: what came before is rotated away"
    for text in [text for text, _ in told if _SUPPRESSED.match(text)][:1]:
        yield f"journald dropped lines ({excerpt(text)}): a crash may be among them"


def _persisting(journal: Journal, limits: Limits) -> Iterator[str]:
    """The runbook allows it for about two minutes after the node's start."""
    starts: dict[str, float] = {}
    late: list[float] = []
    for entry in journal.server:
        if not entry.own:
            continue
        start = starts.setdefault(entry.invocation, entry.at)
        if entry.text and _PERSISTING in entry.text and entry.at - start > limits.persist_failure:
            late.append(entry.at - start)
    if late:
        seen = f"rke2-server still says `{_PERSISTING}` {late[-1]:.0f} s after its start"
        yield Finding(seen, right=f"allowed {limits.persist_failure:g} s")


def _unknown(journal: Journal, lines: _Lines, limits: Limits) -> Iterator[str]:
    if not any(entry.own for entry in journal.server):
        yield "rke2-server wrote not one line in the drill: an empty journal proves nothing"
    if isinstance(journal.etcd, Unknown):
        why = Finding(journal.etcd.reason)
        yield Finding("etcd's own log is unknown", rows=[why.seen, *why.rows])
    elif not journal.etcd:
        yield "etcd wrote not one line since the drill began; look at its pod's log there"
    yield from _uncovered(journal, limits)
    if unread := sum(entry.text is None for entry in journal.server):
        yield f"{times(unread)} a line too long to be read"
    yield from _recurring(journal, lines, limits.journal_quiet)


def _recurring(journal: Journal, lines: _Lines, quiet: float) -> Iterator[str]:
    """Errors that differ only in numbers are one kind."""
    kinds: dict[tuple[str, str], list[tuple[float, str]]] = {}
    for source, entry, line in lines:
        if line.error:
            kind = source, _VARYING.sub("#", line.text)[:_KIND]
            kinds.setdefault(kind, []).append((entry.at, line.text))
    for (source, _), errors in kinds.items():
        at, text = max(errors)
        if (ago := journal.now - at) < quiet:
            yield Finding(
                f"{source} still logs an error, {times(len(errors))}",
                right=f"must be quiet for {quiet:g} s",
                rows=[f"last {max(0.0, ago):.0f} s before the journal was read: {excerpt(text)}"],
            )
