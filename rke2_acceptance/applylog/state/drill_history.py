"""The course of a drill, from the lines of its log: every step with time, host and outcome."""

from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime

from rke2_acceptance.applylog.canonical_json import JSON, parse_timestamp
from rke2_acceptance.applylog.record import GateRecord, LineKind, LogLine, list_or_empty

SENDING = "sending"
SUCCESS_OUTCOMES = frozenset({"done", "sent", "ready", "cleared"})
_TEXT_FIELDS = ("step", "host", "state", "command", "why")
_STANDARD_FIELDS = {*_TEXT_FIELDS, "gate", "output", "stales"}


@dataclass(slots=True)
class LoggedStep:
    """One step, from the line before it was sent to the line that tells its outcome."""

    at: datetime  # when it was begun, or seen
    title: str
    host: str
    outcome: str  # `sending` until the log tells it
    command: str  # empty for what is only seen
    reason: str  # what went wrong
    extra_fields: dict[str, JSON]
    output: tuple[str, ...]
    seconds: float | None = None


@dataclass(slots=True)
class DrillHistory:
    """What one run's log holds of one gate beside its record."""

    steps: tuple[LoggedStep, ...]  # in the order in which they were begun
    console_steps: tuple[LoggedStep, ...]  # the lines that the screen showed
    authorization: dict[str, JSON] | None = None
    samples_file: str | None = None  # their file
    sha256: str | None = None
    sampled_until: datetime | None = None

    def find_step(self, title: str) -> LoggedStep | None:
        """The last step of that title."""
        return next((each for each in reversed(self.steps) if each.title == title), None)


def build_drill_history(record: GateRecord, lines: Iterable[LogLine]) -> DrillHistory:
    """The course of one gate, from the lines of its run or of the whole log."""
    run = [line for line in lines if record.run in {None, line.run}]
    own = [line for line in run if line.fields.get("gate") == record.gate]
    steps = parse_steps(line for line in own if line.kind in {LineKind.STEP, LineKind.LATCH})
    course = DrillHistory(
        steps, tuple(_parse_step(line) for line in own if line.fields.get("said"))
    )
    for line in run if steps else ():
        if line.kind is LineKind.AUTHORIZATION and record.gate in list_or_empty(
            line.fields.get("scope")
        ):
            course.authorization = line.fields
    for line in own:
        if line.kind is LineKind.SAMPLE and "sha256" in line.fields:
            course.samples_file, course.sha256 = (
                _get_text_field(line, "file"),
                _get_text_field(line, "sha256"),
            )
            course.sampled_until = parse_timestamp(line.at)
    return course


def parse_steps(lines: Iterable[LogLine]) -> tuple[LoggedStep, ...]:
    """The steps that `step` lines tell of; of several that one line closes, the last gets all."""
    steps: list[LoggedStep] = []
    for told in map(_parse_step, lines):
        if told.outcome == SENDING or not (
            closed := [e for e in steps if _completes_step(told, e)]
        ):
            steps.append(told)
            continue
        for each in closed:
            each.outcome = told.outcome
        last = closed[-1]
        last.reason, last.output, last.extra_fields = (
            told.reason,
            told.output,
            last.extra_fields | told.extra_fields,
        )
        last.seconds = (told.at - last.at).total_seconds()
    return tuple(steps)


def _parse_step(line: LogLine) -> LoggedStep:
    title, host, outcome, command, why = (_get_text_field(line, name) for name in _TEXT_FIELDS)
    more = {name: value for name, value in line.fields.items() if name not in _STANDARD_FIELDS}
    output = tuple(map(str, list_or_empty(line.fields.get("output"))))
    return LoggedStep(parse_timestamp(line.at), title, host, outcome, command, why, more, output)


def _completes_step(outcome_step: LoggedStep, started_step: LoggedStep) -> bool:
    """A line that repeats the command closes that one; one without closes all of its title."""
    if started_step.outcome != SENDING or started_step.title != outcome_step.title:
        return False
    return not outcome_step.command or (outcome_step.command, outcome_step.host) == (
        started_step.command,
        started_step.host,
    )


def _get_text_field(line: LogLine, name: str) -> str:
    if isinstance(value := line.fields.get(name), list):
        return "; ".join(map(str, value))
    return "" if value is None else str(value)
