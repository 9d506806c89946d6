"""The public interface for authors of gates, drills and checks; docs/api.md describes each name.

These names stay compatible from release to release. Every other module is internal.
"""

from importlib import import_module
from typing import TYPE_CHECKING

from rke2_acceptance.gates import Gate, GateScope, Phase
from rke2_acceptance.inventory.cluster import Cluster, Node
from rke2_acceptance.inventory.verdicts import CheckFailedError, InconclusiveError
from rke2_acceptance.queries.context import Context
from rke2_acceptance.queries.findings import (
    Diagnose,
    Finding,
    Findings,
    Fix,
    Level,
    Wait,
    check_all,
    combine_findings,
    require_no_findings,
)
from rke2_acceptance.queries.json_models import JsonModel, as_json
from rke2_acceptance.queries.polling import WaitPolicy, check_eventually
from rke2_acceptance.queries.query import Observer, Query, or_unknown, query
from rke2_acceptance.queries.requests import CommandResult, HostCommand
from rke2_acceptance.queries.results import (
    ParseError,
    Unknown,
    parse_stdout,
    require_executed,
    require_known,
    require_success,
)
from rke2_acceptance.session.marks import check, gate

if TYPE_CHECKING:
    from rke2_acceptance.drills.availability.gaps import AllowedGap
    from rke2_acceptance.drills.availability.monitor import AvailabilityMonitor
    from rke2_acceptance.drills.context import DrillContext
    from rke2_acceptance.drills.placeholders import make_placeholder_node
    from rke2_acceptance.drills.run_drill import Drill, DrillMessages, run_drill
    from rke2_acceptance.drills.step import Step, StepMode
    from rke2_acceptance.drills.undo import NoUndo, Undo
    from rke2_acceptance.health.context import HealthContext
    from rke2_acceptance.sandbox.sandbox import Sandbox
else:
    # Most tests need these only as annotations or not at all, and importing them takes time.
    _LAZY_MODULES = {
        "AllowedGap": "rke2_acceptance.drills.availability.gaps",
        "DrillContext": "rke2_acceptance.drills.context",
        "make_placeholder_node": "rke2_acceptance.drills.placeholders",
        "Drill": "rke2_acceptance.drills.run_drill",
        "DrillMessages": "rke2_acceptance.drills.run_drill",
        "run_drill": "rke2_acceptance.drills.run_drill",
        "Step": "rke2_acceptance.drills.step",
        "StepMode": "rke2_acceptance.drills.step",
        "NoUndo": "rke2_acceptance.drills.undo",
        "Undo": "rke2_acceptance.drills.undo",
        "AvailabilityMonitor": "rke2_acceptance.drills.availability.monitor",
        "HealthContext": "rke2_acceptance.health.context",
        "Sandbox": "rke2_acceptance.sandbox.sandbox",
    }

    def __getattr__(name: str) -> object:
        if name not in _LAZY_MODULES:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        return getattr(import_module(_LAZY_MODULES[name]), name)


__all__ = [
    "AllowedGap",
    "AvailabilityMonitor",
    "CheckFailedError",
    "Cluster",
    "CommandResult",
    "Context",
    "Diagnose",
    "Drill",
    "DrillContext",
    "DrillMessages",
    "Finding",
    "Findings",
    "Fix",
    "Gate",
    "GateScope",
    "HealthContext",
    "HostCommand",
    "InconclusiveError",
    "JsonModel",
    "Level",
    "NoUndo",
    "Node",
    "Observer",
    "ParseError",
    "Phase",
    "Query",
    "Sandbox",
    "Step",
    "StepMode",
    "Undo",
    "Unknown",
    "Wait",
    "WaitPolicy",
    "as_json",
    "check",
    "check_all",
    "check_eventually",
    "combine_findings",
    "gate",
    "make_placeholder_node",
    "or_unknown",
    "parse_stdout",
    "query",
    "require_executed",
    "require_known",
    "require_no_findings",
    "require_success",
    "run_drill",
]
