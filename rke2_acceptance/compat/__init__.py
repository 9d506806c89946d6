"""Keeps programs that were written for earlier releases working; see docs/compatibility.md."""

from typing import Final

MOVED_PACKAGES: Final = {
    "applylog": "records.applylog",
    "backup": "operations.backup",
    "components.restore": "components.restore_drill",
    "discovery": "operations.discovery",
    "findings": "common.findings",
    "gates": "procedures.gates",
    "health": "operations.health",
    "inventory": "cluster.inventory",
    "messages": "common.messages",
    "monitoring": "records.monitoring",
    "network": "operations.network",
    "operations.health.advice": "operations.diagnosis.advice",
    "operations.health.causes": "operations.diagnosis.causes",
    "operations.health.examination": "operations.diagnosis.examination",
    "operations.health.premises": "operations.diagnosis.premises",
    "operations.health.repair_filter": "operations.diagnosis.repair_filter",
    "operations.health.sandboxes": "operations.diagnosis.sandboxes",
    "operations.health.state_rules": "operations.diagnosis.state_rules",
    "preflight": "operations.preflight",
    "procedure": "procedures.model",
    "queries": "cluster.queries",
    "records.report.advice": "records.standing.advice",
    "records.report.drill_advice": "records.standing.drill_advice",
    "report": "records.report",
    "restore": "operations.restore",
    "roll_checks": "operations.roll_checks",
    "rolls": "procedures.rolls",
    "runbook": "procedures.runbook",
    "sandbox": "drills.sandbox",
    "transport": "cluster.transport",
    "workstation": "common.workstation",
}
"""The packages and modules that moved whole, and their new paths. Submodules keep their names."""

RENAMED_FIXTURES: Final = {
    "echoes": "ping",
    "flips": "ceph_routing",
    "held": "recorded_facts",
    "knocks": "tcp_probe",
    "own_secret": "probe_secret",
    "scene": "drill_context",
    "standing": "current_verdicts",
    "trial": "sandbox",
    "vitals": "node_heartbeat",
}
"""Old names of pytest fixtures, and their new names."""
