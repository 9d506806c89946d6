"""Formats measurements, and chooses the ones that are closest to their limits."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rke2_acceptance.applylog.escaping import to_single_line
from rke2_acceptance.applylog.health.results import get_findings, get_measurements
from rke2_acceptance.inventory.verdicts import Verdict
from rke2_acceptance.queries.findings import Level

if TYPE_CHECKING:
    from rke2_acceptance.applylog.record import GateRecord
    from rke2_acceptance.queries.context import Measurement

_BYTE_UNITS: Final = ("bytes", "KiB", "MiB", "GiB", "TiB")
_SYMBOLS: Final = {"percent": "%", "seconds": "s", "hours": "h"}


def get_status(record: GateRecord) -> str:
    """Return the verdict of a check, or WARN if it passed with a warning."""
    warned = any(finding.level is Level.WARN for finding in get_findings(record))
    return Level.WARN.value if warned and record.verdict is Verdict.PASS else record.verdict.value


def format_number(value: float, unit: str) -> str:
    """Return the value with its unit and a readable precision, such as `1.5 GiB` or `12 %`."""
    if unit == "bytes":
        power = max(0, min((int(abs(value)).bit_length() - 1) // 10, len(_BYTE_UNITS) - 1))
        value, unit = value / 1024**power, _BYTE_UNITS[power]
    elif unit == "seconds" and 0 < abs(value) < 1:
        value, unit = value * 1000, "ms"
    number = f"{value:,.0f}" if abs(value) >= 100 else f"{round(value, 2) + 0:.3g}"
    return to_single_line(f"{number} {_SYMBOLS.get(unit, unit)}".strip())


def format_name(measurement: Measurement) -> str:
    """Return the name of a measurement as words."""
    return to_single_line(measurement.name.replace("_", " "))


def format_limit(measurement: Measurement) -> str:
    """Return the limits of a measurement, such as `min 10 %`, or nothing if it has none."""
    limits = {"min": measurement.minimum, "max": measurement.maximum}
    return ", ".join(
        f"{word} {format_number(limit, measurement.unit)}"
        for word, limit in limits.items()
        if limit is not None
    )


def format_measurement(measurement: Measurement) -> str:
    """Return the name, the value and the limit, such as `disk free 62 % (min 10 %)`."""
    value, limit = format_number(measurement.value, measurement.unit), format_limit(measurement)
    return f"{format_name(measurement)} {value}" + (f" ({limit})" if limit else "")


def compute_margin(measurement: Measurement) -> float:
    """Return how far a value is from its limit. Without a limit, larger values are closer."""
    if measurement.minimum is not None:
        return measurement.value - measurement.minimum
    return (measurement.maximum or 0) - measurement.value


def is_beyond_limit(measurement: Measurement) -> bool:
    """Return whether the value is outside its limits."""
    return bool(format_limit(measurement)) and compute_margin(measurement) < 0


def group_measurements(record: GateRecord) -> list[list[Measurement]]:
    """Return a check's measurements by name. In each group the one closest to its limit is first.

    The groups that are beyond their limit come first, then those that have a limit.
    """
    groups: dict[str, list[Measurement]] = {}
    for measurement in get_measurements(record):
        groups.setdefault(measurement.name, []).append(measurement)
    return sorted(
        (sorted(group, key=compute_margin) for group in groups.values()),
        key=lambda group: (not is_beyond_limit(group[0]), not format_limit(group[0])),
    )
