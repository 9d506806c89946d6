"""Builds the records and results of health runs."""

from datetime import UTC, datetime

from rke2_acceptance.cluster.queries.context import Measurement, serialize_measurement
from rke2_acceptance.cluster.queries.findings import Finding, Level
from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.records.applylog.health.results import serialize_finding
from rke2_acceptance.records.applylog.record import GateRecord
from rke2_acceptance.records.monitoring.result import build_result

SECRET = "zq7xw3kd9fj2mm4r"
NOW = datetime(2026, 1, 1, tzinfo=UTC)
DISK = Finding("/ is 99 % full", code="H11.disk", where="rke-cp01")
MEMORY = Finding("2 % of the memory is free", code="H11.memory", where="rke-cp02")
UNREACHABLE = Finding("SSH timed out", code="H11.unknown", where="rke-cp01", level=Level.UNKNOWN)


def record(*findings, subject="rke-cp01"):
    levels = {finding.level.value for finding in findings}
    verdict = next(
        Verdict(name) for name in ("FAIL", "UNKNOWN", "PASS") if name in {*levels, "PASS"}
    )
    value = Measurement("disk_free", 41.5, "percent", subject, minimum=10)
    facts = {
        "results": list(map(serialize_finding, findings)),
        "values": [serialize_measurement(value)] * 2,
    }
    return GateRecord("H11", None, verdict, "summary", NOW, 0.1, facts=facts)


def result(*findings, **fields):
    checks = {"H11": record(*findings, **fields)}
    return build_result(checks, cluster="prod", exit_code=int(bool(findings)), started=NOW)


def refusal(cluster=None):
    return build_result({}, cluster=cluster, exit_code=4, started=NOW, error="broken inventory")
