"""H13: RKE2's unit and configuration have no problem that goes unnoticed while it runs."""

from collections.abc import Iterator
from contextlib import suppress

from rke2_acceptance.cluster.inventory.cluster import Role
from rke2_acceptance.cluster.queries.context import node_cause
from rke2_acceptance.cluster.queries.findings import Finding, Level, Urgency, split_into_findings
from rke2_acceptance.cluster.queries.host.units import Units
from rke2_acceptance.cluster.queries.kube.lists import get_nodes
from rke2_acceptance.cluster.queries.results import Unknown, value_or_unknown
from rke2_acceptance.components.nodes.restore_guard import (
    RestoreGuards,
    describe_drill_mark,
    describe_guard,
)
from rke2_acceptance.components.nodes.rke2 import check_vip_not_advertised
from rke2_acceptance.components.nodes.setting_keys import get_value
from rke2_acceptance.components.nodes.start_rules.identity import check_datastore_kind
from rke2_acceptance.components.nodes.start_rules.values import (
    CHOICES,
    check_no_reset_settings,
    check_values,
)
from rke2_acceptance.components.nodes.startup import Startup, check_ignored_keys
from rke2_acceptance.components.nodes.yaml_file import InvalidFileError
from rke2_acceptance.operations.diagnosis.causes import API_CAUSE
from rke2_acceptance.operations.disruption.settings import find_running_settings
lazy from rke2_acceptance.cluster.inventory.cluster import Node
lazy from rke2_acceptance.components.nodes.setting_keys import ConfigValues
lazy from rke2_acceptance.components.nodes.startup import StartupSettings
lazy from rke2_acceptance.operations.health.context import HealthContext


def check_configuration(ctx: HealthContext, node: Node) -> Iterator[Finding]:
    """Yield failures for a restore's guard and for fatal settings, and warn of other mistakes."""
    with suppress(InvalidFileError):
        yield from _check_restore_guard(ctx, node)
    # These have a code of their own, so that the waiver of a misspelled key does not cover them.
    for finding in list_fatal_settings(ctx, node):
        is_unknown = finding.level is Level.UNKNOWN
        yield _classify(ctx, node, finding, "H13.unknown" if is_unknown else "H13.fatal-setting")
    with suppress(InvalidFileError):
        for finding in _check_other_settings(ctx, node, ctx.query(Startup).settings(node)):
            yield _classify(ctx, node, finding, "H13.configuration")


def _check_other_settings(
    ctx: HealthContext, node: Node, startup: StartupSettings
) -> Iterator[Finding]:
    """Yield a warning for each mistake with which RKE2 still starts."""
    yield from check_ignored_keys(node, startup)
    if node.runs_api_server and len(ctx.cluster.api_servers) > 1:
        for finding in check_vip_not_advertised(startup.values, ctx.cluster):
            hint = startup.advise("advertise-address", "remove `advertise-address`")
            yield Finding(finding, hint=hint)


def _classify(ctx: HealthContext, node: Node, finding: Finding, code: str) -> Finding:
    """Return a finding about the node's settings as one of health."""
    return Finding(
        finding,
        code=code,
        where=node.name,
        urgency=Urgency.AT_RISK,
        # The card about a unit that is down says why, and whether it may be started.
        symptom_of=(
            *finding.symptom_of,
            *([node_cause(node.name)] if _is_known_to_be_down(ctx, node) else ()),
        ),
    )


def list_fatal_settings(ctx: HealthContext, node: Node) -> list[Finding]:
    """Return the settings with which the next start would fail, or would lose the data."""
    startup = ctx.query(Startup)
    try:
        settings = startup.settings(node)
    except InvalidFileError as error:
        findings = list(split_into_findings(error))
    else:
        return [*_check_values(ctx, node, settings), *_check_datastore(ctx, node, settings)]
    # Whoever corrects the file must know that this arms a reset.
    with suppress(InvalidFileError):
        findings[:0] = check_no_reset_settings(startup.settings_for_reset(node))
    return findings


def _find_last_settings(ctx: HealthContext, node: Node) -> ConfigValues | None:
    """Return the settings that RKE2 was started with, or None if the API does not have them."""
    return find_running_settings(value_or_unknown(lambda: get_nodes(ctx)), node)


def _check_values(ctx: HealthContext, node: Node, startup: StartupSettings) -> list[Finding]:
    """Return a finding for each value that stops the start. Only a suspect one needs the API."""
    if not (suspects := list(check_values(startup, {}))):
        return []
    # Whatever value RKE2 has started with is valid for its version.
    if (running := _find_last_settings(ctx, node)) is not None:
        return list(check_values(startup, running))
    # A release that is newer than this suite may offer more choices.
    choices = {key: values for key, values in startup.values.items() if key in CHOICES}
    certain = set(check_values(startup, choices))
    doubt = ["unless its release accepts that value; its last start could not be read from the API"]
    return [
        finding if finding in certain else Finding(finding, level=Level.WARN, details=doubt)
        for finding in suspects
    ]


def _check_datastore(ctx: HealthContext, node: Node, startup: StartupSettings) -> Iterator[Finding]:
    """Yield a finding if a server would switch between etcd and an external datastore."""
    has_endpoint = bool(get_value(startup.values, "datastore-endpoint"))
    has_etcd = bool(ctx.cluster.etcd_nodes)
    if node.role is not Role.CONTROL_PLANE or (has_etcd and not has_endpoint):
        return
    if (running := _find_last_settings(ctx, node)) is not None:
        yield from check_datastore_kind(startup, running)
    elif has_endpoint == has_etcd and not ctx.cluster.is_partial:
        state = "is set, but the cluster has etcd" if has_etcd else "is not set"
        yield Finding(
            f"its `datastore-endpoint` {state}, and its last start could not be read from the API",
            details=["if that setting has changed, it would come back without the cluster's data"],
            level=Level.UNKNOWN,
            hint=startup.advise("datastore-endpoint", "undo any change of that setting"),
            symptom_of=[API_CAUSE],
        )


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
