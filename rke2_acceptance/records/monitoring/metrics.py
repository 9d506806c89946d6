"""Writes the result of a health run for node_exporter's textfile collector."""

import errno
import os
import time
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from prometheus_client import CollectorRegistry, Gauge, write_to_textfile

from rke2_acceptance.cluster.inventory.access import API_ONLY
from rke2_acceptance.records.applylog.escaping import to_single_line
from rke2_acceptance.records.monitoring.result import Result
from rke2_acceptance.records.monitoring.state import MonitoringState

_STATUS_NUMBERS: Final = {"PASS": 0, "WARN": 1, "FAIL": 2, "UNKNOWN": 3}
_HELP: Final = {
    "last_run_timestamp_seconds": "When the last run ended, whatever its result.",
    "run_duration_seconds": "How long the last run took.",
    "run_completed": "0 if the last run was refused, was interrupted or could not write its log.",
    "exit_code": "The exit status of the last run.",
    "webhook_failed": "1 if the last run could not deliver its notification.",
    "api_only": "1 if the last run was API only: it had a kubeconfig, and checked no host.",
    "check_status": "The result of a check: 0 PASS, 1 WARN, 2 FAIL, 3 UNKNOWN.",
    "left_out": "1 for each check, or portion of a check, that does not apply to the cluster.",
    "finding": "1 for each open finding.",
    "value": "A number that a check measured.",
    "value_minimum": "The check reports a value below this.",
    "value_maximum": "The check reports a value above this.",
}
_Sample = tuple[str, float | None, dict[str, str]]


def write_metrics(
    path: Path, result: Result, state: MonitoringState, *, webhook_failed: bool
) -> None:
    """Replace the file atomically, and make it readable for node_exporter's user."""
    registry, gauges = CollectorRegistry(), {}
    for name, value, labels in _list_samples(result, state, webhook_failed=webhook_failed):
        if value is None:
            continue
        if name not in gauges:
            names = ["cluster", *labels]
            gauges[name] = Gauge(f"rke2_health_{name}", _HELP[name], names, registry=registry)
        gauges[name].labels(state.cluster, *map(to_single_line, labels.values())).set(value)
    if path.exists() and not path.is_file():
        raise OSError(errno.EINVAL, "it is not a regular file")
    umask = os.umask(0o022)
    try:
        write_to_textfile(os.path.realpath(path), registry)
    finally:
        os.umask(umask)


def _list_samples(
    result: Result, state: MonitoringState, *, webhook_failed: bool
) -> Iterable[_Sample]:
    """Yield the name, the value and the labels of every Prometheus sample."""
    yield "last_run_timestamp_seconds", round(time.time()), {}
    yield "run_duration_seconds", result.duration_seconds, {}
    yield "run_completed", result.error is None, {}
    yield "exit_code", result.exit_code, {}
    yield "webhook_failed", webhook_failed, {}
    yield "api_only", result.scope == API_ONLY, {}
    for check in result.checks:
        yield "check_status", _STATUS_NUMBERS[check.status], {"check": check.id, "name": check.name}
        for row in check.values:
            labels = {"check": check.id, "name": row.name, "subject": row.subject, "unit": row.unit}
            yield "value", row.value, labels
            yield "value_minimum", row.minimum, labels
            yield "value_maximum", row.maximum, labels
    for entry in result.left_out:
        labels = {key: getattr(entry, key) for key in ("check", "name", "portion", "reason")}
        yield "left_out", 1, labels
    selected = {check.id for check in result.checks}
    selected |= {entry.check for entry in result.left_out if entry.lacks_access}
    for finding in state.open.values():
        # A refused run selects nothing, and must not make the alerts for open findings resolve.
        if finding.check in selected or not selected:
            labels = {key: getattr(finding, key) for key in ("check", "code", "subject", "level")}
            yield "finding", 1, labels | {"notify": str(finding.notify).lower()}
