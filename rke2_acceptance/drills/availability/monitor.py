"""Runs the sampler around one drill: checks the baseline, marks events and logs the results."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any, Protocol

from rke2_acceptance.drills.availability.timeline import TimelineMark, render_timeline_svg
lazy from rke2_acceptance.drills.availability.gaps import AllowedGap, Availability
lazy from rke2_acceptance.drills.availability.sampler import Sampler
lazy from rke2_acceptance.drills.availability.samples import RecordSink


class SampleStore(Protocol):
    """The storage for a drill's samples."""

    name: str

    def prepare(self) -> None:
        """Create the storage."""
        ...

    def write(self, sample: dict[str, Any], /) -> None:
        """Store one sample."""
        ...

    @property
    def sha256(self) -> str:
        """Return the SHA-256 digest of all stored samples."""
        ...


@dataclass
class AvailabilityMonitor:
    """Measures the availability of the API, as its clients experience it, during a drill.

    Attributes:
        create_sampler: Creates the sampler from a sink for samples and one for state changes.
        samples: Stores the samples.
        log: Writes a log line for each state change, and a last one with the totals.
        record: Adds the totals and the timeline to the gate's record.
        marks: Events such as the fault and the recovery, in seconds since sampling started.
    """

    create_sampler: Callable[[RecordSink, RecordSink], Sampler]
    samples: SampleStore
    log: Callable[..., object]
    record: Callable[[str, Any], None]
    marks: list[TimelineMark] = field(default_factory=list)
    _sampler: Sampler | None = None

    @contextmanager
    def sampling(self) -> Iterator[AvailabilityMonitor]:
        """Sample during the block, and record the results when it is left."""
        self.samples.prepare()
        with self.create_sampler(
            self.samples.write, lambda change: self.log(**change)
        ) as self._sampler:
            try:
                yield self
            finally:
                self._record_results(self._sampler.stop())

    def require_stable_baseline(self, seconds: float) -> None:
        """Sample for this many seconds, and raise `InconclusiveError` unless all samples are up."""
        assert self._sampler is not None
        self._sampler.require_stable_baseline(seconds)

    def mark(self, name: str) -> float:
        """Mark an event on the timeline, and return its time in seconds since sampling started."""
        assert self._sampler is not None
        now = self._sampler.elapsed
        self.marks.append(TimelineMark(now, name))
        return now

    def sample_until_gap_ends(self, allowed_gaps: Sequence[AllowedGap]) -> None:
        """Keep sampling until an API outage in progress has ended or is no longer allowed."""
        assert self._sampler is not None
        if deadlines := [allowance.at + allowance.within for allowance in allowed_gaps]:
            self._sampler.sample_until_gap_ends(max(deadlines))

    def stop_and_measure(self) -> Availability:
        """Stop sampling if it is still running, and return the measurements."""
        assert self._sampler is not None
        return self._sampler.stop()

    def _record_results(self, availability: Availability) -> None:
        """Log the API availability totals and store them with an SVG timeline for the report."""
        totals = availability.to_log_fields()
        self.log(file=self.samples.name, sha256=self.samples.sha256, totals=totals)
        self.record("availability", totals)
        self.record("timeline", render_timeline_svg(availability, self.marks))
