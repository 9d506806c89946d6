"""Finds the start guard of a restore. It is on the nodes, so no apply log is needed to see it."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rke2_acceptance.cluster.queries.findings import Finding, Fix
from rke2_acceptance.cluster.queries.host.units import get_rke2_unit_name
from rke2_acceptance.cluster.queries.query import Observer, Query, or_unknown, query
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.components.nodes.startup import RESTORE_GUARD_FILE, Startup

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rke2_acceptance.cluster.inventory.cluster import Node

FOLLOW_THE_RESTORE: Final = (
    "start and stop nothing by hand, and see `rke2-acceptance restore status`"
)


class RestoreGuards(Observer):
    """Queries of the guards. They share their request with RKE2's settings."""

    @query
    def is_guarded(self, node: Node) -> Query[bool]:
        """Return whether RKE2's unit has the guard, even if systemd has not loaded it yet."""
        unit, _ = yield self.observer_for(Startup).sources.subquery(node)
        return any(path.endswith(f"/{RESTORE_GUARD_FILE}") for path in unit.service.drop_ins)

    @query
    def is_any_guarded(self, nodes: Iterable[Node]) -> Query[bool]:
        """Return whether one of the nodes that answer has the guard."""
        results = yield [or_unknown(self.is_guarded.subquery(node)) for node in nodes]
        return any(result is True for result in results)


def describe_guard(node: Node) -> Finding:
    """Return the finding about a node that has the guard."""
    return Finding(
        f"{get_rke2_unit_name(node)} has the start guard of a restore that has not ended",
        hint=Fix(FOLLOW_THE_RESTORE, Effect.HARMLESS),
    )
