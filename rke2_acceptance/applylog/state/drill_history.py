"""Reconstructs the steps of a drill from the log, each with its time, host and outcome."""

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
    """One step, combined from the line written before it was sent and the line with its outcome."""

    at: datetime  # when it was started or observed
    title: str
    host: str
    outcome: str  # `sending` until the log has its outcome
    command: str  # empty for an observation
    reason: str  # what went wrong
    extra_fields: dict[str, JSON]
    output: tuple[str, ...]
    seconds: float | None = None


@dataclass(slots=True)
class DrillHistory:
    """The steps, authorization and samples that one run logged for one gate."""

    steps: tuple[LoggedStep, ...]  # in the order in which they were started
    console_steps: tuple[LoggedStep, ...]  # the lines that the screen showed
    authorization: dict[str, JSON] | None = None
    samples_file: str | None = None
    sha256: str | None = None
    sampled_until: datetime | None = None

    def find_step(self, title: str) -> LoggedStep | None:
        """Return the last step with that title, or None."""
        return next((step for step in reversed(self.steps) if step.title == title), None)


def build_drill_history(record: GateRecord, lines: Iterable[LogLine]) -> DrillHistory:
    """Return the history of a gate's record, given the lines of its run or of the whole log."""
    run_lines = [line for line in lines if record.run in {None, line.run}]
    gate_lines = [line for line in run_lines if line.fields.get("gate") == record.gate]
    steps = parse_steps(line for line in gate_lines if line.kind in {LineKind.STEP, LineKind.LATCH})
    history = DrillHistory(
        steps, tuple(_parse_step(line) for line in gate_lines if line.fields.get("said"))
    )
    for line in run_lines if steps else ():
        if line.kind is LineKind.AUTHORIZATION and record.gate in list_or_empty(
            line.fields.get("scope")
        ):
            history.authorization = line.fields
    for line in gate_lines:
        is_same_node = line.fields.get("node") in (None, record.node)
        if line.kind is LineKind.SAMPLE and "sha256" in line.fields and is_same_node:
            history.samples_file, history.sha256 = (
                _get_text_field(line, "file"),
                _get_text_field(line, "sha256"),
            )
            history.sampled_until = parse_timestamp(line.at)
    return history


def parse_steps(lines: Iterable[LogLine]) -> tuple[LoggedStep, ...]:
    """Return the steps in these `step` lines, each merged with the line that has its outcome.

    If one line completes several steps, the last of them gets the output and the duration.
    """
    steps: list[LoggedStep] = []
    for step in map(_parse_step, lines):
        if step.outcome == SENDING or not (
            completed := [earlier for earlier in steps if _completes_step(step, earlier)]
        ):
            steps.append(step)
            continue
        for started in completed:
            started.outcome = step.outcome
        last = completed[-1]
        last.reason, last.output, last.extra_fields = (
            step.reason,
            step.output,
            last.extra_fields | step.extra_fields,
        )
        last.seconds = (step.at - last.at).total_seconds()
    return tuple(steps)


def _parse_step(line: LogLine) -> LoggedStep:
    """Convert a line of the apply log to the drill step that it records."""
    title, host, outcome, command, reason = (_get_text_field(line, name) for name in _TEXT_FIELDS)
    extra = {name: value for name, value in line.fields.items() if name not in _STANDARD_FIELDS}
    output = tuple(map(str, list_or_empty(line.fields.get("output"))))
    return LoggedStep(
        parse_timestamp(line.at), title, host, outcome, command, reason, extra, output
    )


def _completes_step(outcome_step: LoggedStep, started_step: LoggedStep) -> bool:
    """Return whether `outcome_step` gives the outcome of `started_step`.

    Their titles must be equal. If `outcome_step` names a command, its command and host must match
    too.
    """
    if started_step.outcome != SENDING or started_step.title != outcome_step.title:
        return False
    return not outcome_step.command or (outcome_step.command, outcome_step.host) == (
        started_step.command,
        started_step.host,
    )


def _get_text_field(line: LogLine, name: str) -> str:
    """Return a field as a string. Lists are joined, and a missing field is empty."""
    if isinstance(value := line.fields.get(name), list):
        return "; ".join(map(str, value))
    return "" if value is None else str(value)
