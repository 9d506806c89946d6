"""H13: RKE2's unit and configuration have no problem that goes unnoticed while it runs."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING

from rke2_acceptance.cluster.queries.context import node_cause
from rke2_acceptance.cluster.queries.findings import Finding, Level, Urgency, split_into_findings
from rke2_acceptance.cluster.queries.host.units import Units
from rke2_acceptance.cluster.queries.results import Unknown, value_or_unknown
from rke2_acceptance.components.nodes.restore_guard import (
    RestoreGuards,
    describe_drill_mark,
    describe_guard,
)
from rke2_acceptance.components.nodes.start_rules.values import check_no_reset_settings
from rke2_acceptance.components.nodes.startup import Startup, check_ignored_keys
from rke2_acceptance.components.nodes.yaml_file import InvalidFileError

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rke2_acceptance.cluster.inventory.cluster import Node
    from rke2_acceptance.operations.health.context import HealthContext


def check_configuration(ctx: HealthContext, node: Node) -> Iterator[Finding]:
    """Yield failures for a restore's guard and for fatal settings, and warn of misspelled keys."""
    with suppress(InvalidFileError):
        yield from _check_restore_guard(ctx, node)
    # These have a code of their own, so that the waiver of a misspelled key does not cover them.
    for finding in list_fatal_settings(ctx, node):
        yield _classify(ctx, node, finding, code="H13.fatal-setting")
    with suppress(InvalidFileError):
        for finding in check_ignored_keys(node, ctx.query(Startup).settings(node)):
            yield _classify(ctx, node, finding, code="H13.configuration")


def _classify(ctx: HealthContext, node: Node, finding: Finding, code: str) -> Finding:
    """Return a finding about the node's settings as one of health."""
    return Finding(
        finding,
        code=code,
        where=node.name,
        urgency=Urgency.AT_RISK,
        # The card about a unit that is down says why, and whether it may be started.
        symptom_of=[node_cause(node.name)] if _is_known_to_be_down(ctx, node) else (),
    )


def list_fatal_settings(ctx: HealthContext, node: Node) -> list[Finding]:
    """Return the syntax errors and the leftovers of a reset, which the next start would meet."""
    startup = ctx.query(Startup)
    try:
        return list(check_no_reset_settings(startup.settings(node)))
    except InvalidFileError as error:
        findings = list(split_into_findings(error))
    # Whoever corrects the file must know that this arms a reset.
    with suppress(InvalidFileError):
        findings[:0] = check_no_reset_settings(startup.settings_for_reset(node))
    return findings


def _is_known_to_be_down(ctx: HealthContext, node: Node) -> bool:
    """Return whether systemd answers that RKE2's unit is not running."""
    unit = value_or_unknown(lambda: ctx.query(Units).rke2(node))
    return not isinstance(unit, Unknown) and unit.sub != "running"


def _check_restore_guard(ctx: HealthContext, node: Node) -> Iterator[Finding]:
    """Yield a finding if a restore or the restore drill has left its guard or its mark."""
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
