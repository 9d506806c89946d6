"""Compares readings with earlier ones: how much counters have grown, and when something is full."""

from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from typing import Final

lazy from rke2_acceptance.cluster.queries.context import Measurement
lazy from rke2_acceptance.operations.health.context import HealthContext

MIN_OBSERVATIONS: Final = 100
"""One slow operation among fewer than this says nothing about the 99th percentile."""
_FORECAST_BASIS: Final = timedelta(hours=6)
_MIN_FORECAST_BASIS: Final = timedelta(hours=1)
_START_TOLERANCE_SECONDS: Final = 60  # The kernel's boot time moves when the clock is adjusted.


def measure_increase(
    ctx: HealthContext, name: str, started: float, counters: Sequence[float]
) -> list[float]:
    """Record counters, and return their increase since a reading about 24 hours old.

    Without such a reading, or after a restart, this is the increase since `started`, the Unix
    time at which the counters were zero.
    """
    baseline = ctx.exchange_sample(name, [round(value) for value in (started, *counters)])
    if baseline and len(baseline.values) == len(counters) + 1:
        started_then, *earlier = baseline.values
        increases = [round(now) - then for now, then in zip(counters, earlier, strict=True)]
        if not _has_restarted(started, started_then) and min(increases) >= 0:
            return increases
    return list(counters)


def _has_restarted(started: float, started_then: float) -> bool:
    """Return whether two start times are both known, and are those of different processes."""
    return (
        bool(started and started_then) and abs(started - started_then) >= _START_TOLERANCE_SECONDS
    )


def measure_share(
    ctx: HealthContext, name: str, started: float, counters: Sequence[float]
) -> list[float]:
    """Return `measure_increase` for counters of which the first is a part of the second.

    A part that has grown more than the whole also shows a restart, even without a start time.
    """
    increases = measure_increase(ctx, name, started, counters)
    return increases if increases[0] <= increases[1] else list(counters)


def measure_process_growth(
    ctx: HealthContext, name: str, value: int, started: float, *, initial: int = 0
) -> int:
    """Record a counter that a restart resets, and return how much it has grown in 24 hours.

    A counter that has already reached its old value again does not show the restart, so the start
    time is recorded with it.

    Args:
        ctx: The context of the check.
        name: The name of the counter in the check's history.
        value: Its value.
        started: The Unix time at which it was reset, by the node's clock, or 0 if that is unknown.
        initial: The value that a start alone gives it.
    """
    previous = ctx.history.counters.get(f"{name} started")
    if started:
        ctx.measure_growth(f"{name} started", round(started))
    if value <= initial or previous is None or not _has_restarted(started, previous.value):
        return ctx.measure_growth(name, value)
    # The restart happened since the last reading, whatever the node's clock says.
    last_read = ctx.history.counters.get(name, previous).read_at
    earliest = last_read.timestamp() + 1
    restarted = datetime.fromtimestamp(max(earliest, min(started, ctx.now.timestamp())), UTC)
    return ctx.measure_growth(name, value, started=restarted)


def forecast_hours(ctx: HealthContext, measurement: Measurement, bound: float) -> float | None:
    """Return the hours until a trend reaches the bound, if that is within `limits.forecast`."""
    trend = ctx.history.trends.get(f"{measurement.name} {measurement.subject}")
    points = [(ctx.now - at, value) for at, value in (trend.points if trend else ())]
    points = [(age, value) for age, value in points if age >= _MIN_FORECAST_BASIS]
    if not points:
        return None
    age, earlier = min(points, key=lambda point: abs(point[0] - _FORECAST_BASIS))
    change = round(measurement.value, 4) - earlier
    seconds = (bound - measurement.value) / change * age.total_seconds() if change else 0
    return seconds / 3600 if 0 < seconds <= ctx.limits.forecast else None
