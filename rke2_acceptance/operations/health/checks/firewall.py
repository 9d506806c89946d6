"""H13: firewalld does not run on a node. It is the only host rule that a healthy run applies."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.cluster.queries.findings import Finding, Level, Urgency
from rke2_acceptance.cluster.queries.host.units import Units
from rke2_acceptance.cluster.queries.known_causes import get_cause
from rke2_acceptance.components.nodes.start_rules.network_rules import check_firewalld_unit

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rke2_acceptance.cluster.inventory.cluster import Node
    from rke2_acceptance.operations.health.context import HealthContext


def check_firewalld(ctx: HealthContext, node: Node) -> Iterator[Finding]:
    """Yield a warning if firewalld is active."""
    for finding in check_firewalld_unit(ctx.query(Units).in_utc(node, "firewalld.service")):
        yield Finding(
            finding,
            code="H13.firewalld",
            where=node.name,
            level=Level.WARN,
            urgency=Urgency.AT_RISK,
            fix=get_cause("firewalld").list_steps(),
        )
