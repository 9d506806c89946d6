"""H13: RKE2's unit and configuration have no problem that goes unnoticed while it runs."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.cluster.queries.findings import Finding, Level, Urgency, split_into_findings
from rke2_acceptance.components.nodes.restore_guard import (
    RestoreGuards,
    describe_drill_mark,
    describe_guard,
)
from rke2_acceptance.components.nodes.startup import Startup, check_ignored_keys
from rke2_acceptance.components.nodes.yaml_file import InvalidFileError

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rke2_acceptance.cluster.inventory.cluster import Node
    from rke2_acceptance.operations.health.context import HealthContext


def check_configuration(ctx: HealthContext, node: Node) -> Iterator[Finding]:
    """Yield a failure for a restore's guard, and warnings for syntax errors and misspelled keys."""
    try:
        guards = ctx.query(RestoreGuards)
        if marks := [mark for mark in guards.drill_marks(node) if mark.is_used]:
            yield Finding(
                describe_drill_mark(marks[0]),
                code="H13.restore-guard",
                where=node.name,
                level=Level.FAIL if guards.is_guarded(node) else Level.WARN,
                urgency=Urgency.CLUSTER_DOWN,
                cause="open restore",
            )
        elif guards.is_guarded(node):
            yield Finding(
                describe_guard(node),
                code="H13.restore-guard",
                where=node.name,
                urgency=Urgency.AT_RISK,
                cause="open restore",
            )
        findings = list(check_ignored_keys(node, ctx.query(Startup).settings(node)))
    except InvalidFileError as error:
        findings = split_into_findings(error)
    for finding in findings:
        yield Finding(
            finding,
            code="H13.configuration",
            where=node.name,
            level=Level.WARN,
            urgency=Urgency.AT_RISK,
        )
