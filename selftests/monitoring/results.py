"""Builds the records and results of health runs."""

from datetime import UTC, datetime

from rke2_acceptance.applylog.health.results import Finding, Level, Measurement
from rke2_acceptance.applylog.record import GateRecord
from rke2_acceptance.health.verdict import encode_for_log
from rke2_acceptance.inventory.verdicts import Verdict
from rke2_acceptance.monitoring.result import build_result

SECRET = "zq7xw3kd9fj2mm4r"
NOW = datetime(2026, 1, 1, tzinfo=UTC)
DISK = Finding("H11.disk", "rke-cp01", "/ is 99 % full")
MEMORY = Finding("H11.memory", "rke-cp02", "2 % of the memory is free")
UNREACHABLE = Finding("H11.unknown", "rke-cp01", "SSH timed out", Level.UNKNOWN)


def record(*findings, subject="rke-cp01"):
    levels = {finding.level.value for finding in findings}
    verdict = next(
        Verdict(name) for name in ("FAIL", "UNKNOWN", "PASS") if name in {*levels, "PASS"}
    )
    value = Measurement("disk_free", 41.5, "percent", subject, minimum=10)
    facts = {"results": list(map(encode_for_log, findings)), "values": [encode_for_log(value)] * 2}
    return GateRecord("H11", None, verdict, "summary", NOW, 0.1, facts=facts)


def result(*findings, **fields):
    checks = {"H11": record(*findings, **fields)}
    return build_result(checks, cluster="prod", exit_code=int(bool(findings)), started=NOW)


def refusal(cluster=None):
    return build_result({}, cluster=cluster, exit_code=4, started=NOW, error="broken inventory")
