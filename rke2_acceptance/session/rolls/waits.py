"""The waits of a roll, which say what they wait for and last while something advances."""

import time
from collections.abc import Callable
from dataclasses import dataclass, field
from types import TracebackType
from typing import Final, Self

from rke2_acceptance.cluster.inventory.limits import format_timeout
from rke2_acceptance.cluster.queries.findings import FindingsMessage, split_into_findings
from rke2_acceptance.cluster.queries.polling import MeasuredWait, poll_until
from rke2_acceptance.cluster.queries.progress import ProgressDetector
from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError
from rke2_acceptance.common.messages.text import format_count, format_duration, shorten
from rke2_acceptance.records.applylog.escaping import to_single_line
from rke2_acceptance.records.applylog.findings import format_finding_headline
from rke2_acceptance.records.applylog.redaction.redact import redact
from rke2_acceptance.records.report import layout
lazy from rke2_acceptance.cluster.queries.deadline import Clock
lazy from rke2_acceptance.cluster.queries.polling import Sleep
lazy from rke2_acceptance.session.run import Run

_FIRST_REMINDER_SECONDS: Final = 30.0
_LONGEST_REMINDER_SECONDS: Final = 240.0
_MAX_OBSERVATION_LENGTH: Final = 240


@dataclass
class WaitDisplay:
    """Shows one wait: its gate, its condition and its last observation.

    A terminal gets lines that are rewritten in place. A pipe gets one line on stderr when the wait
    begins, and then reminders at growing intervals. As a context manager, it erases the lines at
    the end, and says what an interrupt has cut short.

    Attributes:
        label: What is shown in place of the gate if the wait is between gates.
    """

    run: Run
    description: str
    clock: Clock = time.monotonic
    label: str = "watch"
    _observation: str = field(default="", init=False)
    _reminder_at: float | None = field(default=None, init=False)
    _reminder_interval: float = field(default=_FIRST_REMINDER_SECONDS, init=False)

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        error_type: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self.run.live.clear()
        if not isinstance(error, KeyboardInterrupt):
            return
        text = self._add_observation(f"it was waiting until {self.description}")
        if self.run.current is None:
            self.run.add_note(f"the command was interrupted while {text}")
        else:
            # The gate's verdict quotes the notes of the interrupt.
            error.add_note(text)

    def set_observation(self, *causes: object) -> None:
        """Remember what the latest sample has found: its findings, or its error."""
        findings = split_into_findings(*causes)
        if not findings:
            self._observation = ""
            return
        first = findings[0]
        counts = ", ".join(f"{unit}: {count}" for unit, count in first.remaining)
        text = format_finding_headline(first) + (f" ({counts})" if counts else "")
        # Redaction comes first, because it would not recognize a secret that was cut short.
        text = shorten(to_single_line(redact(text)), _MAX_OBSERVATION_LENGTH)
        self._observation = f"{text}, and {len(findings) - 1} more" if findings[1:] else text

    def show(self, elapsed: float, timeout: float) -> None:
        """Show the wait, unless the output is a pipe and no reminder is due."""
        live = self.run.live
        gate = self.run.current.key if self.run.current else self.label
        status = f"{gate}: waiting ({elapsed:.0f} s of {timeout:.0f} s) until {self.description}"
        if live.is_tty:
            width = min(100, live.get_terminal_size().columns) - 1
            lines = layout.wrap_text("", redact(status), max_width=width)
            if self._observation:
                lines += layout.wrap_text("  observed  ", self._observation, max_width=width)
            live.show_progress(*lines)
        elif self._reminder_at is None or self.clock() >= self._reminder_at:
            self._reminder_at = self.clock() + self._reminder_interval
            self._reminder_interval = min(2 * self._reminder_interval, _LONGEST_REMINDER_SECONDS)
            live.print_notice(self._add_observation(status))

    def _add_observation(self, text: str) -> str:
        """Return the text followed by the last observation, if there is one."""
        return f"{text}; last observed: {self._observation}" if self._observation else text


@dataclass
class RollWait:
    """One wait of a roll.

    Attributes:
        within: The timeout in seconds, which counts from the last progress.
        maximum: The seconds after which the wait ends despite progress. Without it, the timeout is
            fixed, as the settling time is.
        before_pause: Is called before each pause.
    """

    run: Run
    description: str
    within: float
    maximum: float | None = None
    before_pause: Callable[[], None] = lambda: None
    clock: Clock = time.monotonic
    sleep: Sleep = time.sleep

    def __post_init__(self) -> None:
        self._display = WaitDisplay(self.run, self.description, self.clock)
        self._detector = ProgressDetector()
        self._started_at = self.clock()
        self._progress_after = 0.0
        self._attempts = 0
        self._reason_for_one_sample = ""

    def cut_short(self, reason: str) -> None:
        """Take only one sample, and give this reason in place of the time that was waited."""
        self.within = 0.0
        self._reason_for_one_sample = reason

    def poll[T](self, observe: Callable[[], T], until: Callable[[T], bool], every: float) -> T:
        """Return the first acceptable sample. `poll_until` describes the arguments and errors."""
        with self._display:
            try:
                return poll_until(
                    lambda: self._take_sample(observe),
                    until,
                    within=self._get_timeout(),
                    every=every,
                    description=self.description,
                    on_wait=self._pause,
                    get_timeout=self._get_timeout,
                    clock=self.clock,
                    sleep=self.sleep,
                )
            except (CheckFailedError, InconclusiveError) as error:
                message = str(error)
                if isinstance(message, FindingsMessage) and (summary := self._summarize()):
                    message.since = MeasuredWait(summary)
                raise

    def _take_sample[T](self, observe: Callable[[], T]) -> T:
        """Return a sample, and note what it has found and whether that is progress."""
        self._attempts += 1
        try:
            sample = observe()
        except InconclusiveError as error:
            self._display.set_observation(error)
            raise
        findings = split_into_findings(*sample) if isinstance(sample, tuple) else []
        self._display.set_observation(*findings)
        if findings and self.maximum is not None and self._detector.has_advanced(findings):
            self._progress_after = self.clock() - self._started_at
        return sample

    def _pause(self, _description: str, elapsed: float, timeout: float) -> None:
        """Let the step do what is due between two samples, and show the wait."""
        self.before_pause()
        self._display.show(elapsed, timeout)

    def _get_timeout(self) -> float:
        """Return the seconds from the start of the wait to its present deadline."""
        timeout = self._progress_after + self.within if self._progress_after else self.within
        return timeout if self.maximum is None else min(timeout, self.maximum)

    def _summarize(self) -> str:
        """Return how long the wait has lasted and why it ended, unless `within` says it all."""
        if self.maximum is None or self._get_timeout() == self.within:
            return self._reason_for_one_sample
        elapsed = format_duration(self.clock() - self._started_at)
        waited = f"{elapsed}, {format_count(self._attempts, 'attempt')}"
        if self._get_timeout() == self.maximum:
            return f"{waited}, until the step had waited its maximum (limits.roll_wait_max)"
        return f"{waited}, no progress in the last {format_timeout(self.within)}"
