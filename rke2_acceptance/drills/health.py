"""The cluster's health around a drill. What health is, the session tells the engine."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from rke2_acceptance.asking.findings import Findings, message, require_none
from rke2_acceptance.inventory.verdicts import Undecided

if TYPE_CHECKING:
    from collections.abc import Callable

    from rke2_acceptance.asking.requests import Asker
    from rke2_acceptance.drills.context import DrillContext
    from rke2_acceptance.inventory.cluster import Cluster


def _not_given(_cluster: Cluster, _asker: Asker) -> Findings:
    raise Undecided("this drill was given no way to look at the cluster's health")


@dataclass(frozen=True, slots=True)
class HealthChecks:
    """What the engine has to know of the subjects.

    Attributes:
        unhealthy: what speaks against healthy control planes.
        occupied: what there is beside the control planes.
    """

    unhealthy: Callable[[Cluster, Asker], Findings] = _not_given
    occupied: Callable[[Cluster, Asker], Findings] = _not_given


def require_healthy(
    context: DrillContext, look: Callable[[], Findings], when: str, what: str
) -> None:
    """Look anew, `before` or `after` a drill, and record it; nothing may speak against health."""
    context.forget()
    findings = context.see(look)
    context.log(f"health {when}", state="failed" if findings else "done", why=message(findings))
    begun = ", which is not begun" if when == "before" else ""
    require_none(findings, f"the cluster is not healthy {when} {what}{begun}")
