"""Reduces pods' logs, Kubernetes' messages and a running unit's journal to their decisive lines."""

import json
import re
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import datetime, timedelta
from itertools import takewhile
from typing import Final

from rke2_acceptance.cluster.queries.known_causes import Log, Topic, load_known_lines
from rke2_acceptance.cluster.queries.log_lines import LogLevel, LogLine, parse_log_line
from rke2_acceptance.cluster.queries.secrets import without_traceback
from rke2_acceptance.operations.diagnosis.examination.advice import find_general_cause
from rke2_acceptance.operations.diagnosis.examination.recurring import (
    quote_recurring,
    select_recurring,
)
from rke2_acceptance.operations.diagnosis.examination.reduction import (
    EXIT_LINES,
    FAILURE_WORD,
    PLAIN_FAILURE,
    RECENT_SECONDS,
    Candidate,
    Strength,
    build_line,
    choose_lines,
    find_cause,
    find_last_exit,
    parse_lines,
    select_causes,
)
lazy from rke2_acceptance.cluster.queries.known_causes import KnownCause
lazy from rke2_acceptance.cluster.queries.kube.pod_model import StateDetails
lazy from rke2_acceptance.components.nodes.journal import LogEntry
lazy from rke2_acceptance.operations.diagnosis.examination.reduction import DecisiveLine, Line

_MAX_QUOTES: Final = 2
_MAX_LINES: Final = 1000
_MAX_CONTINUATION_LINES: Final = 3
RECENT_LINES: Final = 60
"""An error that is followed by more lines than this, and is not repeated, is probably over."""
_ATTEMPT_SECONDS: Final = 120
"""The errors of one attempt to save a snapshot or to apply manifests begin within this time."""
_BURST_SECONDS: Final = 15
"""The errors that follow from one fault are logged within this time."""
_EXIT_PERIOD: Final = timedelta(hours=1)
"""The cause of an exit is logged within this time, which outlasts startup probes and timeouts."""
_LEAP_YEAR: Final = timedelta(days=366)
_HALF_YEAR: Final = timedelta(days=183)

_TIME: Final = re.compile(
    r'(?:^[IWEF]|(?:^|\b(?:time|ts)"?[=:] ?"?)\d{4}-)(\d\d)-?(\d\d)[ T](\d\d:\d\d:\d\d)'
)
_TRACE: Final = re.compile(r"\++ ")
_CLOSED_QUOTES: Final = re.compile(r"(?>[^'\\]++|\\.|'[^']*+')*+", re.DOTALL)
_LEVEL_PREFIX: Final = re.compile(
    r"(?:\d{4}[-/][\d/:.,TZ +-]{8,32}\s|nginx: )?"
    r"(?:\[(?P<bracketed>[A-Za-z]+)\](?:\[\d+\] \S+ \d+:| \d+#\d+:)?|(?P<bare>[A-Z]+))\s+"
)
"""Matches the time and the level as Calico, CoreDNS, Multus, nginx, Traefik and zap write them."""
_LEVEL_FIELD: Final = re.compile(r"(?:\w+=\S+ ){0,3}level=(?P<bare>\w+) ")
_LEVELS: Final = {
    name: level
    for level, names in {
        LogLevel.DEBUG: ("debug", "dbg", "trace", "verbose"),
        LogLevel.INFO: ("info", "inf", "notice"),
        LogLevel.WARNING: ("warning", "warn", "wrn"),
        LogLevel.ERROR: ("error", "err", "crit", "alert"),
        LogLevel.FATAL: ("fatal", "ftl", "emerg", "panic"),
    }.items()
    for name in names
}
_OTHER_FAILURE: Final = re.compile(
    r"^plugin/\w+: |\w(error|exception): |timed out|i/o timeout|no space left|does not exist"
    r"|read-only file system"
    r"|\b(fatal|unknown|unsupported|unauthorized|missing|expired|must|required)\b"
)
_COMMAND_ERROR: Final = re.compile(r"[\w./-]+: ((cannot|can't|failed to|unable to) .*: |\(\d+\) )")
"""Matches the error of a program such as mkdir, cp or curl."""
_PRIVATE_PART: Final = re.compile(
    r'(?<=Invalid value: )"?(?:\{|map\[)(?:.*[}\]]"?(?=: )|.*)|(?<=error found in )#\d+ byte of .*'
    r"|(?<=plugin/errors: \d )\S+|\bmap\[[^\s\]]{1,200}:(?:.*\]|.*)"
    r"|(?<=&Container\{)(?:.*(?=\} start failed)|.*)"
    r"|(?<=\bAUTH )(?!(?:failed|error|required)(?:[: ]|$)|<password>).+"
)
"""Matches an object or Helm values that an error repeats, a client's DNS query and a login."""
_UNFINISHED_ERROR: Final = re.compile(r"(:|=<|\.(yaml|tpl|txt):\d+:\d+)$")
"""Matches the end of a line whose error goes on below. Helm 4 begins with the template's place."""
_BARE_STATUS: Final = re.compile(r'exit status \d+("|$)')
"""Matches an error that has only a command's status. The command's output comes before it."""
_NO_ANSWER: Final = re.compile(r"time(d )?out|deadline exceeded|dial (tcp|udp|unix)|probe failed")
_API_PORT: Final = re.compile(r":6?443\b")
_API_REACHED: Final = re.compile(
    r"connected to apiserver|successfully acquired lease|became leader|^leading |caches are synced"
)
_UNSPECIFIC: Final = re.compile(
    r"probe (failed|errored)|(timed out waiting for the condition|deadline exceeded)\W*$"
)


@without_traceback
def reduce_pod_log(lines: Sequence[str], *, has_exited: bool) -> list[DecisiveLine]:
    """Return the lines of a container's log or termination message that show why it fails.

    Args:
        lines: Complete lines without the runtime's prefix, oldest first.
        has_exited: Whether the container has exited after writing them.
    """
    parsed = _drop_solved_connection_errors(list(parse_pod_lines(lines[-_MAX_LINES:])))
    causes = select_causes(parsed)
    is_traced = has_traces(lines)
    exits = [index for index, line in enumerate(parsed) if line.is_exit]
    # A script goes on after one of its commands has failed, so only the last exit counts.
    end = exits[-1] if exits else len(parsed) - 1
    if any(line.level is LogLevel.INFO for line in parsed[end + 1 + EXIT_LINES :]):
        # The program has worked on after that line, so something else has ended it.
        end = len(parsed) - 1
    candidates = []
    for index in {line.shape: index for index, line in enumerate(parsed)}.values():
        line = parsed[index]
        is_recent = len(parsed) - index <= RECENT_LINES
        is_at_exit = has_exited and 0 <= end - index <= (0 if line.is_exit else EXIT_LINES)
        cause = find_cause(line, causes)
        if cause and (is_recent or is_at_exit):
            strength = Strength.KNOWN_EXIT if is_at_exit else Strength.KNOWN_ERROR
            if line.level is LogLevel.INFO and not is_at_exit:
                # Working programs log such lines too, so the pod's events may know better.
                strength = Strength.SYMPTOM
            candidates.append(Candidate.from_cause(line, strength, cause))
        elif is_error(line, is_traced=is_traced):
            strength = Strength.ERROR if is_recent else Strength.HINT
            is_last = has_exited and index == end and line.level is not LogLevel.WARNING
            candidates.append(Candidate(line, Strength.EXIT if is_last else strength))
        elif is_at_exit and _BARE_STATUS.search(parsed[end].key):
            is_command_output = line.level is LogLevel.WARNING and not _TRACE.match(line.key)
            if is_command_output:
                candidates.append(Candidate(line, Strength.ERROR))
    candidates = list(_drop_outdated_causes(candidates, parsed, lines))
    return _add_start_of_burst(_choose_best(candidates), candidates, parsed, lines)


def has_traces(texts: Sequence[str]) -> bool:
    """Return whether the log is that of a script which prints its commands."""
    return any(map(_TRACE.match, texts))


def _add_start_of_burst(
    chosen: list[DecisiveLine],
    candidates: Sequence[Candidate],
    parsed: Sequence[Line],
    texts: Sequence[str],
) -> list[DecisiveLine]:
    """Add the first of the errors that lead up to the best line, as the others often follow it."""
    if not chosen or chosen[0].strength >= Strength.HINT:
        return chosen
    best = chosen[0]
    until_best = texts[: len(texts) - best.lines_from_end + 1]
    reach = best.lines_from_end + len(drop_old_lines(until_best, _BURST_SECONDS))
    errors = {
        candidate.line.shape: candidate
        for candidate in candidates
        if candidate.line.level not in {LogLevel.INFO, LogLevel.WARNING}
    }
    first = None
    gap = 0
    for line in reversed(parsed):
        if not best.lines_from_end < line.lines_from_end < reach:
            continue
        gap = 0 if line.shape in errors else gap + 1
        if gap >= EXIT_LINES:
            break
        first = errors.get(line.shape, first)
    if first is None or first.line.lines_from_end == best.lines_from_end:
        return chosen
    (start,) = _choose_best([first])
    if start.quote in best.quote:
        return chosen
    start = replace(start, strength=max(best.strength, min(start.strength, Strength.ERROR)))
    others = [line for line in chosen[1:] if line.quote != start.quote]
    # The first quote decides which cause is suspected.
    if best.strength is Strength.ERROR and not (best.cause or find_general_cause(best)):
        return [start, best, *others]
    return [best, start, *others]


def _drop_solved_connection_errors(lines: list[Line]) -> list[Line]:
    """Omit the failed connections to the API that the program has since reached."""
    successes = (line for line in reversed(lines) if line.level is LogLevel.INFO)
    success = next((line for line in successes if _API_REACHED.search(line.key)), None)
    return [
        line
        for line in lines
        if success is None
        or line.lines_from_end < success.lines_from_end
        or line.is_exit
        or not (_NO_ANSWER.search(line.key) and _API_PORT.search(line.key))
    ]


def _drop_outdated_causes(
    candidates: Sequence[Candidate], parsed: Sequence[Line], texts: Sequence[str]
) -> Iterator[Candidate]:
    """Yield the candidates, without the cause of any line that an unknown error has replaced.

    A cause is replaced by an error that comes many minutes later, and a mere symptom also by one
    that recurs after it. A timeout replaces nothing, because it may follow from the earlier line.
    """
    unknown_shapes = {
        candidate.line.shape
        for candidate in candidates
        if candidate.cause is None and _is_specific_error(candidate.line)
    }
    errors = [line for line in parsed if line.shape in unknown_shapes]
    if not errors:
        yield from candidates
        return
    until_last_error = texts[: len(texts) - errors[-1].lines_from_end + 1]
    recent_count = len(drop_old_lines(until_last_error)) + errors[-1].lines_from_end - 1
    for candidate in candidates:
        cause = candidate.cause
        distance = candidate.line.lines_from_end
        if cause is None or cause.is_logged_once:
            yield candidate
            continue
        later_shapes = [line.shape for line in errors if line.lines_from_end < distance]
        has_recurring_error = len(later_shapes) > len(set(later_shapes))
        is_outdated = distance > recent_count or (cause.is_symptom and has_recurring_error)
        yield Candidate(candidate.line, Strength.HINT) if is_outdated else candidate


def _is_specific_error(line: Line) -> bool:
    """Return whether the line has an error's level, and says more than that a wait has failed."""
    is_waiting = load_known_lines().waiting.matches(line.key) or _NO_ANSWER.search(line.key)
    return (line.is_exit or line.level is LogLevel.ERROR) and not is_waiting


def drop_lines_long_before_exit(texts: Sequence[str], end: StateDetails | None) -> Sequence[str]:
    """Return the log of a container's run without the lines that are too old to explain its end."""
    if not (end and end.started_at and end.finished_at):
        return texts
    if end.finished_at - end.started_at <= _EXIT_PERIOD:
        return texts
    exits = [texts[-line.lines_from_end] for line in parse_pod_lines(texts) if line.is_exit]
    # A panic has no timestamp, so the container's status has to date it.
    is_undated = bool(exits) and not any(map(_TIME.search, exits))
    newest = end.finished_at.replace(year=2024) if is_undated else None
    return drop_old_lines(texts, _EXIT_PERIOD.total_seconds(), newest)


def drop_old_lines(
    texts: Sequence[str], seconds: float = RECENT_SECONDS, newest: datetime | None = None
) -> Sequence[str]:
    """Return the log's last minutes. klog has no time zone, so only differences can be trusted."""
    for index in reversed(range(len(texts))):
        if match := _TIME.search(texts[index]):
            with suppress(ValueError):
                # Any leap year will do.
                written = datetime.fromisoformat(match.expand(r"2024-\1-\2T\3Z"))
                newest = newest or written
                age = newest - written
                if age < -_HALF_YEAR:
                    # The line was written before the turn of the year.
                    age += _LEAP_YEAR
                if age.total_seconds() > seconds:
                    return texts[index + 1 :]
    return texts


@without_traceback
def reduce_messages(messages: Sequence[str]) -> list[DecisiveLine]:
    """Return the most specific of the messages of a failed object, which are given oldest first."""
    lines = [
        build_line(Log.MESSAGE, LogLine(LogLevel.ERROR, message.strip()), len(messages) - index)
        for index, message in enumerate(messages)
    ]
    vague = load_known_lines().vague
    return reduce_errors([line for line in lines if line.key and not vague.matches(line.key)])


@without_traceback
def reduce_topic(
    journal: Sequence[LogEntry], topic: Topic, error_id: str = ""
) -> list[DecisiveLine]:
    """Return the errors that a running RKE2 has logged in its last attempt at one of its jobs.

    If RKE2 has answered a command with an error ID, only the line with that ID is returned.
    """
    if error_id:
        marker = f"error id {error_id}:"
        marked = [line for line in parse_lines(Log.JOURNAL, journal) if marker in line.key]
        return reduce_errors(marked[-1:])
    if topic is Topic.RESTARTS:
        return find_last_exit(journal)
    patterns = load_known_lines().topics[topic]
    lines = [line for line in parse_lines(Log.JOURNAL, journal) if patterns.matches(line.key)]
    causes = select_causes(lines)
    errors = [line for line in lines if is_error(line) or _shows_cause(line, causes)]
    attempts = [line for line in lines if line.key.startswith("saving etcd snapshot to")]
    last_attempt = max((line.at for line in attempts or errors or lines), default=0.0)
    current = {line for line in lines if line.at >= last_attempt - _ATTEMPT_SECONDS}
    chosen = reduce_errors([line for line in errors if line in current])
    return chosen or reduce_recurring(lines, current)


def _shows_cause(line: Line, causes: list[KnownCause]) -> bool:
    """Return whether the catalogue has a cause for the line, and does not list it as harmless."""
    return not (line.is_noise or line.is_secondary) and find_cause(line, causes) is not None


def reduce_recurring(lines: Sequence[Line], current: Collection[Line]) -> list[DecisiveLine]:
    """Return the failure that recurs most, if any does, without the parts that may be private."""
    line = select_recurring(lines, current)
    return [quote_recurring(replace(line, text=remove_private_parts(line.text)))] if line else []


def reduce_errors(lines: list[Line]) -> list[DecisiveLine]:
    """Return the best of several lines, each of which reports a failure."""
    causes = select_causes(lines)
    candidates = []
    for line in {line.shape: line for line in lines[-_MAX_LINES:]}.values():
        if cause := find_cause(line, causes):
            candidates.append(Candidate.from_cause(line, Strength.KNOWN_ERROR, cause))
        else:
            strength = Strength.HINT if _UNSPECIFIC.search(line.key) else Strength.ERROR
            candidates.append(Candidate(line, strength))
    return _choose_best(candidates)


def _choose_best(candidates: list[Candidate]) -> list[DecisiveLine]:
    """Return the best candidates, without the parts of their text that may be private."""

    def rank(candidate: Candidate) -> tuple[int, ...]:
        line = candidate.line
        return (
            candidate.strength,
            candidate.is_wrapper,
            line.level in {LogLevel.INFO, LogLevel.WARNING},
            line.lines_from_end,
        )

    ranked = []
    for candidate in sorted(candidates, key=rank):
        text = remove_private_parts(candidate.line.text)
        ranked.append(replace(candidate, line=replace(candidate.line, text=text)))
    return choose_lines(ranked)[:_MAX_QUOTES]


def remove_private_parts(text: str) -> str:
    """Return a line without the objects, values and logins that it repeats."""
    return _PRIVATE_PART.sub("…", text)


def is_error(line: Line, *, is_traced: bool = False) -> bool:
    """Return whether a line without a known cause reports a failure."""
    if line.is_exit or line.level is LogLevel.ERROR or load_known_lines().lasting.matches(line.key):
        return True
    if line.level is LogLevel.INFO:
        return False
    if is_traced and line.level is None:
        # Such a script also prints its input, in which a word like "error" means nothing.
        return bool(PLAIN_FAILURE.search(line.key) or _COMMAND_ERROR.match(line.key))
    return any(words.search(line.key) for words in (FAILURE_WORD, PLAIN_FAILURE, _OTHER_FAILURE))


def parse_pod_lines(lines: Sequence[str]) -> Iterator[Line]:
    """Yield the lines that may be quoted, each together with the lines that continue it."""
    texts = _blank_private_lines(lines)
    next_index = 0
    for index, text in enumerate(texts):
        if index < next_index or not text[:1].strip():
            continue
        parsed = _parse_pod_line(text)
        if _UNFINISHED_ERROR.search(text.rstrip()) and not text.startswith(
            ("goroutine", "Traceback")
        ):
            following = texts[index + 1 : index + 1 + _MAX_CONTINUATION_LINES]
            rest = list(takewhile(_is_continuation, following))
            if parsed.is_error or FAILURE_WORD.search(text.lower()):
                parsed = replace(parsed, detail=" ".join([parsed.detail, *rest]).strip())
                next_index = index + 1 + len(rest)
        line = build_line(Log.POD, parsed, len(texts) - index)
        is_harmless = load_known_lines().harmless_in_pods.matches(line.key)
        if line.key and line.level is not LogLevel.DEBUG and not is_harmless:
            yield line


def _is_continuation(text: str) -> bool:
    """Return whether a line can continue an unfinished error."""
    return bool(text) and _parse_pod_line(text).level is None


def _blank_private_lines(lines: Sequence[str]) -> list[str]:
    """Return the lines, with empty ones in place of shell traces and of clients' requests."""
    requests = load_known_lines().requests
    texts = []
    is_in_quotes = False
    for text in lines:
        is_trace = bool(_TRACE.match(text))
        if is_trace or is_in_quotes:
            # A traced argument can have several lines.
            is_in_quotes = not _CLOSED_QUOTES.fullmatch(text if is_trace else f"'{text}")
            texts.append("")
        else:
            texts.append("" if requests.matches(text.lower()) else text)
    return texts


def _parse_pod_line(text: str) -> LogLine:
    """Parse a line in one of the node's formats, or in one that only pods use."""
    if text.startswith("{"):
        with suppress(ValueError, RecursionError):
            entry = json.loads(text)
            message = entry.get("msg") or entry.get("message") or ""
            error = entry.get("error") or entry.get("err") or entry.get("grpc.error") or ""
            name = entry.get("level") or entry.get("severity") or ("error" if error else "info")
            return LogLine(_LEVELS.get(str(name).lower()), str(message), str(error))
    parsed = parse_log_line(text)
    if parsed.level is None:
        prefix = _LEVEL_PREFIX.match(parsed.text) or _LEVEL_FIELD.match(parsed.text)
        if prefix and (level := _LEVELS.get((prefix["bare"] or prefix["bracketed"]).lower())):
            return LogLine(level, parsed.text[prefix.end() :])
    return parsed
