"""Computes the geometry of the report's trend charts."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Final

from rke2_acceptance.cluster.inventory.health_checks import find_check
from rke2_acceptance.records.report.health import values
lazy from rke2_acceptance.cluster.queries.context import Measurement
lazy from rke2_acceptance.records.applylog.health.history import CheckHistory, HealthHistory
lazy from rke2_acceptance.records.applylog.record import GateRecord

# The plot area within the chart's viewBox of 360 by 150.
LEFT: Final = 76
RIGHT: Final = 352
TOP: Final = 10
BOTTOM: Final = 126
_MAX_SERIES: Final = 4


@dataclass(frozen=True, slots=True)
class Series:
    """The line of one node or object."""

    latest: Measurement
    points: list[tuple[float, float]]


@dataclass(frozen=True, slots=True)
class Chart:
    """The history of one measurement.

    Attributes:
        series: The lines of the subjects that are closest to the limit.
        omitted: How many further subjects there are.
        top: The label of the upper end of the value axis.
        bottom: The label of its lower end.
        limit_y: Where the limit is drawn, if there is one.
    """

    check: str
    name: str
    series: list[Series]
    omitted: int
    top: str
    bottom: str
    limit_y: float | None
    start: datetime
    end: datetime


def build_charts(records: Sequence[GateRecord], history: HealthHistory) -> Iterator[Chart]:
    """Yield a chart for each measurement of these rows that was read more than once."""
    for record in records:
        for group in values.group_measurements(record):
            if tracked := [measurement for measurement in group if measurement.trend]:
                chart = _build_chart(record, tracked, history.get(record.identity, record.gate))
                if any(len(series.points) > 1 for series in chart.series):
                    yield chart


def _build_chart(record: GateRecord, group: Sequence[Measurement], history: CheckHistory) -> Chart:
    """Build a chart of how a group of health measurements changed over time."""
    drawn = group[:_MAX_SERIES]
    readings = [
        trend.points
        if (trend := history.trends.get(f"{measurement.name} {measurement.subject}"))
        else [(record.started, measurement.value)]
        for measurement in drawn
    ]
    first = drawn[0]
    limit = first.maximum if first.minimum is None else first.minimum
    numbers = [0, limit or 0, *(value for points in readings for _, value in points)]
    low, high = min(numbers), max(*numbers, 100 if first.unit == "percent" else 0) or 1
    times = [at for points in readings for at, _ in points]
    start, end = min(times), max(times)

    def to_x(at: datetime) -> float:
        return round(RIGHT - (RIGHT - LEFT) * ((end - at) / (end - start) if end > start else 0), 1)

    def to_y(value: float) -> float:
        return round(BOTTOM - (BOTTOM - TOP) * (value - low) / (high - low), 1)

    check = find_check(record.gate)
    return Chart(
        check=record.gate,
        name=check.name if check else "",
        series=[
            Series(measurement, [(to_x(at), to_y(value)) for at, value in points])
            for measurement, points in zip(drawn, readings, strict=True)
        ],
        omitted=len(group) - len(drawn),
        top=values.format_number(high, first.unit),
        bottom=values.format_number(low, first.unit),
        limit_y=None if limit is None else to_y(limit),
        start=start,
        end=end,
    )
