"""Compares readings with earlier ones: how much counters have grown, and when something is full."""

from __future__ import annotations

from datetime import timedelta
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rke2_acceptance.health.context import HealthContext
    from rke2_acceptance.queries.context import Measurement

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
        if abs(started - started_then) < _START_TOLERANCE_SECONDS and min(increases) >= 0:
            return increases
    return list(counters)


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
