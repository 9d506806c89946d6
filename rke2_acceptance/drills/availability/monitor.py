"""The sampler around one drill: its baseline, the marks in its series, its record in the log."""

from __future__ import annotations

from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Protocol

from rke2_acceptance.drills.availability.timeline import TimelineMark, render_timeline_svg

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from rke2_acceptance.drills.availability.gaps import Availability
    from rke2_acceptance.drills.availability.recorder import RecordSink
    from rke2_acceptance.drills.availability.sampler import Sampler


class SampleStore(Protocol):
    """Where the samples go."""

    name: str

    def prepare(self) -> None:
        """Make the place."""
        ...

    def write(self, sample: dict[str, Any], /) -> None:
        """Keep one."""
        ...

    @property
    def sha256(self) -> str:
        """Of all of them."""
        ...


@dataclass
class AvailabilityMonitor:
    """What a drill sees of the API's users.

    Attributes:
        create_sampler: makes the sampler, told where samples and changes of state go.
        samples: keeps the samples.
        log: writes a line of the log for each change of state, and the closing one.
        record: puts totals and picture into the gate's record.
        marks: fault, recovery, in seconds since the sampling began.
    """

    create_sampler: Callable[[RecordSink, RecordSink], Sampler]
    samples: SampleStore
    log: Callable[..., object]
    record: Callable[[str, Any], None]
    marks: list[TimelineMark] = field(default_factory=list)
    _sampler: Sampler | None = None

    @contextmanager
    def sampling(self) -> Iterator[AvailabilityMonitor]:
        """Sample inside; leaving it stops the sampling and records what was measured."""
        self.samples.prepare()
        with self.create_sampler(
            self.samples.write, lambda change: self.log(**change)
        ) as self._sampler:
            try:
                yield self
            finally:
                self._record_results(self._sampler.stop())

    def require_stable_baseline(self, seconds: float) -> None:
        """Wait for a steady API; else `InconclusiveError`, and there is no drill."""
        assert self._sampler is not None
        self._sampler.require_stable_baseline(seconds)

    def mark(self, name: str) -> float:
        """Remember that something happens now; returns when, in seconds since the start."""
        assert self._sampler is not None
        now = self._sampler.elapsed
        self.marks.append(TimelineMark(now, name))
        return now

    def stop_and_measure(self) -> Availability:
        """Stop the sampling, if it still runs, and return all that was measured."""
        assert self._sampler is not None
        return self._sampler.stop()

    def _record_results(self, availability: Availability) -> None:
        totals = availability.to_log_fields()
        self.log(file=self.samples.name, sha256=self.samples.sha256, totals=totals)
        self.record("availability", totals)
        self.record("timeline", render_timeline_svg(availability, self.marks))
