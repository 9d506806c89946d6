"""The cluster's health around a drill. What health is, the session tells the engine."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Findings, format_findings, require_no_findings

if TYPE_CHECKING:
    from collections.abc import Callable

    from rke2_acceptance.drills.context import DrillContext
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.queries.requests import Client


def _raise_not_configured(_cluster: Cluster, _client: Client) -> Findings:
    raise InconclusiveError("this drill was given no way to look at the cluster's health")


@dataclass(frozen=True, slots=True)
class HealthChecks:
    """What the engine has to know of the subjects.

    Attributes:
        check_health: what speaks against healthy control planes.
        check_only_control_planes: what there is beside the control planes.
    """

    check_health: Callable[[Cluster, Client], Findings] = _raise_not_configured
    check_only_control_planes: Callable[[Cluster, Client], Findings] = _raise_not_configured


def require_healthy(
    context: DrillContext, check: Callable[[], Findings], when: str, description: str
) -> None:
    """Look anew, `before` or `after` a drill, and record it; nothing may speak against health."""
    context.clear_cache()
    findings = context.evaluate(check)
    context.log(
        f"health {when}", state="failed" if findings else "done", why=format_findings(findings)
    )
    begun = ", which is not begun" if when == "before" else ""
    require_no_findings(findings, f"the cluster is not healthy {when} {description}{begun}")
