"""Formats measurements, and chooses the ones that are closest to their limits."""

from collections.abc import Sequence
from typing import Final

from rke2_acceptance.cluster.queries.findings import Level
from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.common.messages.text import format_count
from rke2_acceptance.records.applylog.escaping import to_single_line
from rke2_acceptance.records.applylog.health.results import (
    get_findings,
    get_measurements,
    is_left_out,
)
lazy from rke2_acceptance.cluster.queries.context import Measurement
lazy from rke2_acceptance.records.applylog.record import GateRecord

LEFT_OUT_STATUS: Final = "LEFT OUT"
"""Shown in place of PASS for a check that has left all its portions out."""
_BYTE_UNITS: Final = ("bytes", "KiB", "MiB", "GiB", "TiB")
_SYMBOLS: Final = {"percent": "%", "seconds": "s", "hours": "h"}
_ACRONYMS: Final = {
    "api": "API",
    "cpu": "CPU",
    "dns": "DNS",
    "oom": "OOM",
    "pids": "PIDs",
    "vip": "VIP",
}
# These count only what earlier runs have not seen, so zero does not mean that there were none.
_INCREASES: Final = frozenset(
    {
        "container_oom_kills",
        "container_restarts",
        "etcd_elections",
        "hubble_lost_events",
        "kernel_oom_kills",
        "service_restarts",
    }
)
# The noun and the state of each count whose minimum is the number of all such things.
_SHARES: Final = {
    "api_server_ready": ("API server", "ready"),
    "available_replicas": ("replica", "available"),
    "cilium_ready_pods": ("Cilium pod", "ready"),
    "encrypting_servers": ("server", "encrypting Secrets"),
    "etcd_members": ("etcd member", "answering"),
    "etcd_members_with_leader": ("etcd member", "with a leader"),
    "ready_nodes": ("node", "Ready"),
}


def get_status(record: GateRecord) -> str:
    """Return the verdict of a check. A pass is WARN with a warning, and may be left out."""
    if is_left_out(record):
        return LEFT_OUT_STATUS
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
    words = measurement.name.split("_")
    return to_single_line(" ".join(_ACRONYMS.get(word, word) for word in words))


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


def describe_count(group: Sequence[Measurement]) -> str:
    """Return a phrase such as `3 of 3 API servers ready`, or "" unless the group counts things."""
    first = group[0]
    if first.name in _SHARES:
        noun, state = _SHARES[first.name]
        count = round(sum(item.value for item in group))
        total = round(sum(item.minimum or 0 for item in group))
        return f"{count} of {format_count(total, noun)} {state}"
    if first.name == "kubelet_versions" and first.value == 1:
        return "all kubelets have the same version"
    name = format_name(first)
    if first.unit or not name.endswith("s") or is_beyond_limit(first):
        return ""
    if not any(item.value for item in group):
        return f"no new {name}" if first.name in _INCREASES else f"no {name}"
    # With several subjects or an upper limit, the value that is closest to the limit says more.
    if group[1:] or first.maximum not in {None, first.minimum}:
        return ""
    noun = name.removesuffix("s") if first.value == 1 else name
    return f"{format_number(first.value, '')} {noun}"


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
