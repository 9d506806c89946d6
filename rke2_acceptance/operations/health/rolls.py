"""Excuses, for a limited time, the findings that an open upgrade or maintenance explains.

Lost quorum, a node that is not reserved and a node that has failed its gates are never excused.
"""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from typing import Any, Final, Protocol, cast

from rke2_acceptance.cluster.queries.context import VALUES, Context, node_cause
from rke2_acceptance.cluster.queries.findings import Finding, Fix, Level, Urgency, declare_steps
from rke2_acceptance.cluster.queries.kube.custom_resources import HelmChart
from rke2_acceptance.cluster.queries.kube.lists import get_objects
from rke2_acceptance.cluster.queries.kube.model import Reference
from rke2_acceptance.cluster.queries.kube.workloads import HELM_JOB_PREFIX
from rke2_acceptance.cluster.queries.query import DryRunClient, Observer, Query, or_unknown, query
from rke2_acceptance.common.findings.catalog import has_policy
from rke2_acceptance.common.findings.catalog.policy import Policy
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import sanitize
from rke2_acceptance.common.messages.times import format_minute
from rke2_acceptance.common.workstation.installation import COMMAND_NAME
from rke2_acceptance.components.control_plane.charts import has_bundled_name, is_bundled
from rke2_acceptance.components.etcd.status import EtcdClusterStatus
from rke2_acceptance.operations.diagnosis.causes import etcd_member_cause, list_blamed_nodes
from rke2_acceptance.procedures.rolls.events import RollKind, RollSetting
from rke2_acceptance.procedures.rolls.state import NodeStatus, Roll
from rke2_acceptance.procedures.rolls.store import RollStore
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Limits
lazy from rke2_acceptance.components.etcd.status import NodeStatusView

_MAX_ID_LENGTH: Final = 63
_INSTALLER_PREFIX: Final = f"kube-system/{HELM_JOB_PREFIX}"


class _Context(Protocol):
    """The part of `HealthContext` that this module reads. That class imports this module."""

    @property
    def cluster(self) -> Cluster:
        """Return the inventory."""

    @property
    def limits(self) -> Limits:
        """Return the thresholds and timeouts."""

    @property
    def now(self) -> datetime:
        """Return when the cluster was queried."""

    @property
    def facts(self) -> dict[str, Any]:
        """Return what the check has recorded."""

    @property
    def roll(self) -> Roll | None:
        """Return the open roll."""


class OpenRoll(Observer):
    """The upgrade or maintenance that is in progress."""

    @query
    def find(self) -> Query[Roll | None]:
        """Return the open roll, or None. A state that cannot be read excuses nothing."""
        roll: Roll | None = yield from self.find_latest.subquery()
        return roll if roll and roll.is_open else None

    @query
    def find_latest(self) -> Query[Roll | None]:
        """Return the open roll, or else the latest closed one, or None if none can be read."""
        if self.cluster.is_api_only:
            # A roll's state is on the admin host.
            return None
        roll = yield or_unknown(RollStore(self.cluster, self.client).read_query())
        return roll if isinstance(roll, Roll) else None


def excuse(finding: Finding, roll: Roll, reason: str) -> Finding:
    """Return the finding as a warning that names the roll and notifies nobody."""
    return finding.copy_with(
        level=Level.WARN,
        notify=False,
        details=(f"excused by {_format_roll(roll)}: {reason}", *finding.details),
        cause=f"roll {roll.id}",
        excused_by=sanitize(roll.id, _MAX_ID_LENGTH),
        symptom_of=(),
        fix=declare_steps(
            Effect.HARMLESS,
            f"Let the roll continue. To see where it stands: {_format_command(roll, 'status')}",
        ),
    )


def apply_roll(finding: Finding, ctx: _Context) -> Finding:
    """Excuse the finding if the reserved nodes, RKE2's charts or a key rotation explain it."""
    roll = ctx.roll
    if roll is None or finding.urgency is Urgency.CLUSTER_DOWN or finding.waived:
        return finding
    suspects = list_suspects(finding, ctx.cluster)
    if suspects and suspects <= _list_changing_nodes(roll, ctx.limits, ctx.now):
        name = min(suspects)
        if finding.level is Level.UNKNOWN:
            return _excuse_unchecked_node(finding, ctx, roll, name)
        is_replaced = roll.kind is RollKind.REPLACE
        is_missing = is_replaced and has_policy(finding.code, Policy.CAUSED_BY_REPLACEMENT)
        if is_missing or is_caused_by_restart(finding, name):
            return excuse(finding, roll, f"{name} is being changed")
    may_wait = has_policy(finding.code, Policy.CAUSED_BY_WAITING_CHART)
    is_waiting = may_wait and _are_charts_waiting(roll, ctx)
    if is_waiting and is_about_chart_installer(finding, cast("Context", ctx)):
        return excuse(finding, roll, "RKE2's charts cannot be installed until the servers are done")
    is_rotating = is_excusing(roll, RollKind.ENCRYPTION_KEY, ctx.limits, ctx.now)
    if is_rotating and has_policy(finding.code, Policy.CAUSED_BY_KEY_ROTATION):
        return excuse(finding, roll, "a server cannot read Secrets until it has restarted")
    return finding


def _list_changing_nodes(roll: Roll, limits: Limits, now: datetime) -> set[str]:
    """Return the reserved nodes that have not used up their time, unless there are too many."""
    if len(roll.reserved_nodes) > 1 and RollSetting.PARALLEL not in roll.settings:
        return set()
    return {
        name
        for name in roll.reserved_nodes
        if (reserved := roll.nodes[name].latest)
        if _is_within(reserved.occurred_at, now, limits.roll_node)
    }


def is_about_chart_installer(finding: Finding, ctx: Context) -> bool:
    """Return whether the finding is about the Job that installs one of RKE2's own charts."""
    if not finding.where.startswith(_INSTALLER_PREFIX):
        return False
    name = Reference(finding.where.removeprefix(_INSTALLER_PREFIX), "kube-system")
    if has_bundled_name(name):
        return True
    with suppress(InconclusiveError):
        charts = get_objects(ctx, HelmChart)
        return any(str(chart) == str(name) and is_bundled(chart) for chart in charts)
    return False


def list_suspects(finding: Finding, cluster: Cluster) -> set[str]:
    """Return the nodes whose outage the finding describes, or is put down to."""
    suspects = list_blamed_nodes(finding, node_cause, etcd_member_cause)
    if finding.suspects:
        return suspects
    return suspects | ({finding.where} & {node.name for node in cluster.nodes})


def is_caused_by_restart(finding: Finding, name: str) -> bool:
    """Return whether draining and restarting the node would cause a finding of this kind."""
    if has_policy(finding.code, Policy.CAUSED_BY_NODE_OUTAGE):
        return finding.cause in {node_cause(name), etcd_member_cause(name)}
    return has_policy(finding.code, Policy.CAUSED_BY_RESTART)


def _excuse_unchecked_node(finding: Finding, ctx: _Context, roll: Roll, name: str) -> Finding:
    """Excuse that the node could not be checked, if the check has measured something else.

    A check that could not run at all must not pass, so then only the notification is held back.
    """
    excused = excuse(finding, roll, f"{name} was not checked, because it is being changed")
    has_run = any(row.get("subject") != name for row in ctx.facts.get(VALUES, ()))
    groups = (ctx.cluster.etcd_nodes, ctx.cluster.api_servers)
    if any([node.name for node in group] == [name] for group in groups):
        return finding
    return excused if has_run else finding.copy_with(notify=False, details=excused.details)


def _are_charts_waiting(roll: Roll, ctx: _Context) -> bool:
    """Return whether an upgrade has reached a server, and the last one is not long done."""
    servers = [
        roll.nodes[node.name] for node in ctx.cluster.control_planes if node.name in roll.nodes
    ]
    events = [progress.latest for progress in servers if progress.latest]
    if not (events and is_excusing(roll, RollKind.UPGRADE, ctx.limits, ctx.now)):
        return False
    if any(progress.status is not NodeStatus.PASSED for progress in servers):
        return True
    grace = min(ctx.limits.roll_recovery, ctx.limits.transition)
    return _is_within(max(event.occurred_at for event in events), ctx.now, grace)


def is_excusing(roll: Roll, kind: RollKind, limits: Limits, now: datetime) -> bool:
    """Return whether the roll is of this kind, and young enough to explain mixed nodes."""
    return roll.kind is kind and _is_within(
        roll.events[0].occurred_at, now, limits.roll_mixed_versions
    )


def list_expected_versions(roll: Roll, name: str) -> set[str]:
    """Return the RKE2 versions that the node may have at this point of an upgrade."""
    before, progress = roll.facts.get("versions"), roll.nodes.get(name)
    if progress is None or not isinstance(before, dict):
        return set()
    return {
        str(roll.target),
        *([] if progress.status is NodeStatus.PASSED else [str(before.get(name))]),
    }


def check_roll_age(ctx: _Context) -> Iterator[Finding]:
    """Warn about a roll that has been open for so long that it excuses no mixed nodes any more."""
    roll = ctx.roll
    limit = ctx.limits.roll_mixed_versions
    if roll and not _is_within(opened := roll.events[0].occurred_at, ctx.now, limit):
        yield Finding(
            f"{_format_roll(roll)} has been open since {format_minute(opened)}",
            code="H15.roll-overdue",
            where="cluster",
            level=Level.WARN,
            urgency=Urgency.AT_RISK,
            expected=f"expected it to end within {limit / 3600:g} hours",
            diagnose=(_format_command(roll, "status"),),
            fix=(
                Fix("Finish it, or close it: " + _format_command(roll, "abandon --reason='TEXT'")),
            ),
        )


def explain_etcd_versions(views: Sequence[NodeStatusView], observer: Observer) -> str | None:
    """Return a warning if an open upgrade explains why etcd's versions are not the pinned one.

    Call this only when they differ, so that no other run sends a request for the roll.
    """
    if isinstance(observer.client, DryRunClient):
        return None
    roll, cluster = observer.observer_for(OpenRoll).find(), observer.cluster
    if roll and is_excusing(roll, RollKind.UPGRADE, cluster.limits, datetime.now(UTC)):
        is_expected = has_two_etcd_versions_at_most(views, cluster)
        return f"excused by {_format_roll(roll)}" if is_expected else None
    return None


def has_two_etcd_versions_at_most(views: Sequence[NodeStatusView], cluster: Cluster) -> bool:
    """Return whether the pin and the members name only two versions: the old one and the new one.

    Which version of etcd the target brings is not known in advance.
    """
    versions = {
        status.version
        for view in views
        if isinstance(view.cluster_status, EtcdClusterStatus)
        for status in view.cluster_status.statuses
    }
    versions.add(cluster.versions.get("etcd", ""))
    return len({version.removeprefix("v") for version in versions if version}) <= 2


def _is_within(start: datetime, now: datetime, seconds: float) -> bool:
    """Return whether that time has not run out. A start far in the future gains no extra time."""
    return abs((now - start).total_seconds()) <= seconds


def _format_roll(roll: Roll) -> str:
    """Return a name for the roll, such as `the upgrade roll 20261226-1020-ab12cd`."""
    return f"the {roll.kind} roll {sanitize(roll.id, _MAX_ID_LENGTH)}"


def _format_command(roll: Roll, step: str) -> str:
    """Return a command of the roll's subcommand."""
    return f"{COMMAND_NAME} {roll.kind.command} {step}"
