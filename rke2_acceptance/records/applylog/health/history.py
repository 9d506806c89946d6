"""What earlier health runs recorded, in bounded size, and how much its counters have grown."""

from collections.abc import Mapping
from dataclasses import replace
from datetime import datetime, timedelta
from math import ceil
from typing import Final

import msgspec

from rke2_acceptance.cluster.queries.findings import Finding, Level
from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.common.messages.times import parse_time
from rke2_acceptance.records.applylog.health.results import (
    RESULTS,
    get_findings,
    get_measurements,
    list_unchecked_portions,
)
from rke2_acceptance.records.applylog.record import dict_or_empty, list_or_empty
lazy from rke2_acceptance.records.applylog.record import GateRecord

DAY: Final = timedelta(hours=24)

CLOCK_OFFSET: Final = "clock_offset"
COUNTERS: Final = "counters"
COUNTER_STARTS: Final = "counter_starts"
COUNTERS_EXPLAINED: Final = "counters_explained"
SAMPLES: Final = "samples"
STATES: Final = "states"

# Each drill may cause one leader election, and one restart of each container.
_AFFECTED_BY_DRILLS: Final = frozenset({"H9", "H17"})
_MAX_CLOCK_OFFSET_SECONDS: Final = 1e9
_SAMPLE_SPACING: Final = timedelta(hours=1)
_TREND_RECENT_POINTS: Final = 24
_TREND_DAYS: Final = 90


class Counter(msgspec.Struct, frozen=True, array_like=True):
    """The last reading of a counter, and its recent increases.

    Attributes:
        drills: How many drills had been started when it was read.
        increases: Each is dated at the middle of the interval between its two readings. With
            the end of the interval, a daily run that came five minutes early would count the
            previous day's increase again.
    """

    value: int
    read_at: datetime
    drills: int = 0
    increases: tuple[tuple[datetime, int], ...] = ()

    @property
    def growth(self) -> int:
        """Return the sum of the increases in the 24 hours before the last reading."""
        return sum(amount for _, amount in self.increases)


def _is_wildcard(name: str) -> bool:
    """Return whether the name stands for all counters that a row omits because they are zero."""
    return name == "*" or name.endswith(":*")


def find_previous_reading(counters: Mapping[str, Counter], name: str) -> Counter | None:
    """Return the last reading of a counter. `group:*` covers the names that start with `group:`."""
    group, colon, _ = name.partition(":")
    return counters.get(name) or counters.get(f"{group}:*" if colon else "*")


def _apply_counter_reading(
    previous: Counter | None, reading: Counter, started: datetime | None, explained: int
) -> Counter:
    """Return the reading with the increases of the last 24 hours.

    Args:
        previous: The reading before, if there is one. A first reading only sets the base.
        reading: The new reading. Each drill since the previous one excuses an increase of one.
        started: When the counter started at zero, if that is known.
        explained: How much of the increase has a harmless cause, which may be one of the drills.
    """
    now = reading.read_at
    if started is not None and (previous.read_at if previous else now - DAY) < started:
        base = previous or reading
        previous = Counter(0, min(started, now), base.drills, base.increases)
    if previous is None:
        return reading
    was_reset = reading.value < previous.value
    amount = reading.value - (0 if was_reset else previous.value)
    amount -= max(explained, reading.drills - previous.drills)
    interval = max(now - previous.read_at, timedelta())
    # Of an interval that is longer than a day, one day's share counts.
    latest = now - min(interval, DAY) / 2, ceil(amount * (DAY / max(DAY, interval)))
    recent = tuple(
        (at, increase)
        for at, increase in (*previous.increases, latest)
        if increase > 0 and now - at < DAY
    )
    return Counter(reading.value, now, reading.drills, recent)


class Sample(msgspec.Struct, frozen=True, array_like=True):
    """Numbers that were read together, such as the buckets of a histogram."""

    at: datetime
    values: tuple[float, ...]


class Trend(msgspec.Struct, array_like=True):
    """The latest readings of a measurement, and one reading for each earlier day."""

    daily: list[tuple[datetime, float]] = []
    recent: list[tuple[datetime, float]] = []

    def add(self, at: datetime, value: float) -> None:
        """Append a reading and thin out the older ones."""
        self.recent.append((at, value))
        if len(self.recent) > _TREND_RECENT_POINTS:
            oldest = self.recent.pop(0)
            if not self.daily or self.daily[-1][0].date() != oldest[0].date():
                self.daily = [*self.daily[1 - _TREND_DAYS :], oldest]

    @property
    def points(self) -> list[tuple[datetime, float]]:
        """Return all retained readings, oldest first."""
        return self.daily + self.recent


class CheckHistory(msgspec.Struct, omit_defaults=True):
    """The history of one check on one cluster.

    Attributes:
        findings: The open findings by id. One stays open until its check has run completely
            without it.
        states: Since when each state has been observed in every run.
        trends: By the name and the subject of a measurement, separated by a space.
    """

    counters: dict[str, Counter] = {}
    samples: dict[str, list[Sample]] = {}
    findings: dict[str, Finding] = {}
    states: dict[str, datetime] = {}
    trends: dict[str, Trend] = {}

    def advance_counter(
        self, name: str, reading: Counter, started: datetime | None, explained: int = 0
    ) -> Counter:
        """Return what the counter would be after this reading, without storing it."""
        previous = find_previous_reading(self.counters, name)
        return _apply_counter_reading(previous, reading, started, explained)

    def find_baseline(self, name: str, now: datetime) -> Sample | None:
        """Return the earlier sample whose age is closest to 24 hours."""
        samples = self.samples.get(name, ())
        return min(samples, key=lambda sample: abs(now - sample.at - DAY), default=None)

    def add(self, record: GateRecord, drills: int) -> None:
        """Update the history with a new record of the check."""
        self._add_counters(record, drills)
        self._add_samples(record)
        for measurement in get_measurements(record):
            if measurement.trend:
                trend = self.trends.setdefault(f"{measurement.name} {measurement.subject}", Trend())
                trend.add(record.started, measurement.value)
        findings = get_findings(record)
        complete = (RESULTS in record.facts or record.verdict is Verdict.PASS) and all(
            finding.level is not Level.UNKNOWN for finding in findings
        )
        # Of a failure and a warning with the same id, the failure comes first and is kept.
        open_findings = {
            finding.id: finding
            for finding in reversed(findings)
            if finding.level is not Level.UNKNOWN
        }
        states = {
            str(name): self.states.get(str(name), record.started)
            for name in list_or_empty(record.facts.get(STATES))
        }
        self.findings = open_findings if complete else self.findings | open_findings
        self.states = states if complete else self.states | states

    def _add_counters(self, record: GateRecord, drills: int) -> None:
        """Update the stored counter readings from the record of a health check."""
        starts, counters = dict_or_empty(record.facts.get(COUNTER_STARTS)), {}
        explained = {
            name: amount
            for name, amount in dict_or_empty(record.facts.get(COUNTERS_EXPLAINED)).items()
            if isinstance(amount, int)
        }
        for pair in list_or_empty(record.facts.get(COUNTERS)):
            match pair:
                case [str(name), int(value)]:
                    reading = Counter(value, record.started, drills)
                    counters[name] = self.advance_counter(
                        name,
                        reading,
                        parse_time(starts.get(name)),
                        explained.get(name, 0),
                    )
        complete = any(map(_is_wildcard, counters))
        self.counters = counters if complete else self.counters | counters

    def _add_samples(self, record: GateRecord) -> None:
        """Store a health check's numeric samples and drop those no longer needed."""
        now = record.started
        for name, values in dict_or_empty(record.facts.get(SAMPLES)).items():
            samples = self.samples.setdefault(name, [])
            if samples and now - samples[-1].at < _SAMPLE_SPACING:
                continue
            numbers = tuple(
                value for value in list_or_empty(values) if isinstance(value, int | float)
            )
            samples.append(Sample(now, numbers))
            while samples[1:] and now - samples[1].at >= DAY:
                del samples[0]


class HealthHistory(msgspec.Struct):
    """The history of every check. It holds plain data only, so a checkpoint can store it.

    Attributes:
        drills: How many drills have been started so far.
        clusters: By the identity of the cluster, and then by the id of the check.
    """

    drills: int = 0
    clusters: dict[str, dict[str, CheckHistory]] = {}

    def get(self, identity: str | None, check: str) -> CheckHistory:
        """Return the history of a check on the cluster with that identity."""
        return self.clusters.setdefault(identity or "", {}).setdefault(check, CheckHistory())

    def get_with_all_findings(self, check: str) -> CheckHistory:
        """Return a check's history without an identity, with the open findings of all of them."""
        findings: dict[str, Finding] = {}
        for checks in self.clusters.values():
            findings |= checks.get(check, CheckHistory()).findings
        return msgspec.structs.replace(self.get(None, check), findings=findings)

    def count_drills(self, check: str) -> int:
        """Return how many drills so far may have increased the counters of that check."""
        return self.drills if check in _AFFECTED_BY_DRILLS else 0

    def add(self, record: GateRecord) -> None:
        """Update a check's history with a new record. Custom checks have no history."""
        offset = record.facts.get(CLOCK_OFFSET)
        if isinstance(offset, int | float) and abs(offset) < _MAX_CLOCK_OFFSET_SECONDS:
            # The check compares its history with the cluster's time.
            record = replace(record, started=record.started + timedelta(seconds=offset))
        if "::" not in record.gate:
            self.get(record.identity, record.gate).add(record, self.count_drills(record.gate))


def update_open_results(earlier: list[GateRecord], latest: GateRecord) -> list[GateRecord]:
    """Return the results of a check that did not pass and are not yet cleared, oldest first.

    A run cannot clear a failure if it could not check a portion that the failed run did check.
    """
    unchecked = list_unchecked_portions(latest)

    def stays_open(record: GateRecord) -> bool:
        is_out_of_reach = not unchecked <= list_unchecked_portions(record)
        if record.verdict is Verdict.FAIL:
            return is_out_of_reach or latest.verdict not in {Verdict.PASS, Verdict.FAIL}
        # An inconclusive attempt is replaced by the next one, unless only the former had SSH.
        return is_out_of_reach and latest.is_api_only and not record.is_api_only

    still_open = list(filter(stays_open, earlier))
    if latest.verdict in {Verdict.FAIL, Verdict.UNKNOWN}:
        still_open.append(latest)
    return still_open
