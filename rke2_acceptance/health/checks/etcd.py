"""H7, H8 and H10: etcd has space, its members agree, and every etcd node has a voter."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Final

from rke2_acceptance.components.etcd.etcd import Etcd, check_etcd_voter_on_every_server
from rke2_acceptance.components.etcd.members import EtcdMembers, EtcdMetrics
from rke2_acceptance.components.etcd.reclaim import format_etcdctl, format_size, list_reclaim_steps
from rke2_acceptance.components.etcd.status import (
    EtcdStatus,
    check_etcd_members_caught_up,
    check_etcd_voter_condition,
)
from rke2_acceptance.components.nodes.installation import Installation
from rke2_acceptance.health.causes import (
    API_CAUSE,
    ETCD_NOSPACE_CAUSE,
    ETCD_QUORUM_CAUSE,
    etcd_member_cause,
    list_etcd_outage_causes,
)
from rke2_acceptance.health.rates import forecast_hours
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.context import Measurement
from rke2_acceptance.queries.findings import Finding, Level, Urgency
from rke2_acceptance.queries.host.units import format_unit_hint
from rke2_acceptance.queries.kube.nodes import Nodes

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from rke2_acceptance.components.etcd.status import MemberState
    from rke2_acceptance.health.context import HealthContext
    from rke2_acceptance.inventory.cluster import Node

_ALARM_CAUSES: Final = {"NOSPACE": ETCD_NOSPACE_CAUSE, "CORRUPT": "etcd CORRUPT alarm"}
_COUNT_OBJECTS_COMMAND: Final = (
    "kubectl get --raw /metrics | grep -E '^apiserver_(storage|resource)_objects'"
    " | sort -gk2 | tail"
)


def check_quota(ctx: HealthContext) -> Iterator[Finding]:
    """Yield findings for alarms, and for databases that are full, filling up or fragmented."""
    members = ctx.query(EtcdMembers).responding()
    installation = ctx.query(Installation)
    is_full = any("NOSPACE" in error for member in members for error in member.errors)
    if is_full:
        yield Finding(
            "etcd has a NOSPACE alarm and refuses all writes",
            code="H7.nospace",
            where="etcd",
            urgency=Urgency.CLUSTER_DOWN,
            details=tuple(_describe_size(member) for member in members),
            diagnose=(_COUNT_OBJECTS_COMMAND,),
            fix=tuple(list_reclaim_steps(installation, members, disarm=True)),
            cause=ETCD_NOSPACE_CAUSE,
            waivable_as=tuple(("H7", member.node) for member in members),
        )
    steps = () if is_full else tuple(list_reclaim_steps(installation, members, disarm=False))
    for node in ctx.cluster.etcd_nodes:
        findings = _check_database(ctx, node, ETCD_NOSPACE_CAUSE if is_full else "etcd size", steps)
        yield from _attach_causes(ctx, ctx.isolate(node.name, findings))


def check_consistency(ctx: HealthContext) -> Iterator[Finding]:
    """Yield findings unless the members follow one leader and have the same data."""
    cluster = ctx.cluster
    members = ctx.query(EtcdMembers).responding()
    following = sum(member.has_leader for member in members)
    servers = len(cluster.etcd_nodes)
    ctx.record(Measurement("etcd_members_with_leader", following, minimum=servers))
    for member in members:
        if not member.has_leader:
            name = member.node
            yield Finding(
                "the etcd member has no leader",
                code="H8.no-leader",
                where=name,
                urgency=Urgency.CLUSTER_DOWN,
                diagnose=(format_unit_hint(name, "rke2-server"),),
                cause=ETCD_QUORUM_CAUSE,
            )
    sample = ctx.query(EtcdStatus).via_all_servers.polling()

    def compare_members() -> Iterator[Finding]:
        views = sample()
        revisions: dict[int, set[int]] = {}
        for view in views:
            for status in getattr(view.cluster_status, "statuses", ()):
                revisions.setdefault(status.applied, set()).add(status.revision)
        if any(len(values) > 1 for values in revisions.values()):
            node = cluster.etcd_nodes[0]
            etcdctl = format_etcdctl(ctx.query(Installation).get_data_dir(node))
            yield Finding(
                "etcd members that have applied the same entries have different revisions",
                code="H8.diverged",
                where="etcd",
                urgency=Urgency.CLUSTER_DOWN,
                diagnose=(f"on {node.name}: {etcdctl} endpoint hashkv --cluster -w table",),
                fix=("Change nothing until you know which member differs from the others.",),
            )
        yield from ctx.from_gate(
            "H8.member",
            "etcd",
            lambda: check_etcd_members_caught_up(views, cluster, cluster.etcd_nodes),
        )

    # The members answer one after another while the cluster writes, so a difference must persist.
    findings = list(compare_members())
    differ = any(finding.level is Level.FAIL for finding in findings)
    yield from _attach_causes(ctx, compare_members() if differ else findings)


def check_members(ctx: HealthContext) -> Iterator[Finding]:
    """Yield findings unless every etcd node has exactly one healthy, voting member."""
    cluster = ctx.cluster
    servers = cluster.etcd_nodes
    responding = {member.node for member in ctx.query(EtcdMembers).responding()}
    quorum = len(servers) // 2 + 1
    ctx.record(Measurement("etcd_members", len(responding), minimum=len(servers)))
    stopped = [
        node.name for node in servers if node.name not in responding and _is_stopped(ctx, node)
    ]
    for name in stopped:
        yield Finding(
            "etcd is not running",
            code="H10.stopped",
            where=name,
            urgency=Urgency.NODE_DOWN,
            diagnose=(format_unit_hint(name, "rke2-server"),),
            cause=etcd_member_cause(name),
            symptom_of=list_etcd_outage_causes(name),
        )
    if len(servers) - len(stopped) < quorum:
        yield Finding(
            f"etcd has lost its quorum: it is not running on {', '.join(stopped)}",
            code="H10.quorum",
            where="etcd",
            urgency=Urgency.CLUSTER_DOWN,
            expected=f"expected at least {quorum} of {len(servers)} members",
            diagnose=tuple(format_unit_hint(name, "rke2-server") for name in stopped),
            fix=("Start the stopped members again. Do not remove a member or reset the cluster.",),
            cause=ETCD_QUORUM_CAUSE,
        )
    if len(servers) % 2 == 0:
        yield Finding(
            f"etcd has {len(servers)} members, which survive no more failures than "
            f"{len(servers) - 1} would",
            code="H10.even",
            where="etcd",
            level=Level.WARN,
            urgency=Urgency.AT_RISK,
            expected="expected an odd number",
            fix=("Add one more server with etcd.",),
        )
    membership = ctx.query(Etcd).membership
    for check in (
        lambda: check_etcd_voter_on_every_server(membership(), cluster),
        lambda: check_etcd_voter_condition(ctx.query(Nodes).via_api(), servers),
    ):
        yield from _attach_causes(ctx, ctx.from_gate("H10.member", "etcd", check))


def _check_database(
    ctx: HealthContext, node: Node, cause: str, steps: tuple[str, ...]
) -> Iterator[Finding]:
    """Yield findings if the member's database is nearly full, fragmented or has errors."""
    member = ctx.query(EtcdMembers).on_node(node)
    limits = ctx.limits
    percent = 100 * member.size / member.quota
    limit = limits.etcd_quota_percent
    used = Measurement("etcd_quota_used", percent, "percent", node.name, None, limit, trend=True)
    ctx.record(used)
    ctx.record(Measurement("etcd_size", member.size, "bytes", node.name))
    ctx.record(Measurement("etcd_in_use", member.in_use, "bytes", node.name))
    finding = Finding(
        f"etcd is at {percent:.0f} % of its quota",
        code="H7.quota",
        where=node.name,
        expected=f"expected under {limit:g} %",
        details=(_describe_size(member),),
        diagnose=(_COUNT_OBJECTS_COMMAND,),
        fix=steps,
        cause=cause,
    )
    warning = finding.copy_with(level=Level.WARN, urgency=Urgency.AT_RISK, expected="")
    reclaimable = member.size * limits.etcd_in_use_percent / 100
    if percent >= limit:
        yield finding
    elif hours := forecast_hours(ctx, used, 100):
        message = f"etcd will reach its quota in about {hours:.0f} hours at its current growth"
        yield warning.copy_with(code="H7.growth", observed=message)
    elif limits.etcd_defragment_bytes < member.in_use < reclaimable:
        message = f"only {100 * member.in_use / member.size:.0f} % of etcd's file is in use"
        yield warning.copy_with(code="H7.fragmented", observed=message)
    for error in member.errors:
        if "NOSPACE" not in error:
            yield Finding(
                f"etcd reports an error: {error}",
                code="H7.error",
                where=node.name,
                diagnose=(format_unit_hint(node.name, "rke2-server"),),
            )


def _describe_size(member: MemberState) -> str:
    """Format an etcd member's database size, the part in use and its quota."""
    size, in_use, quota = map(format_size, (member.size, member.in_use, member.quota))
    return f"{member.node}: {size} on disk, {in_use} in use, quota {quota}"


def _is_stopped(ctx: HealthContext, node: Node) -> bool:
    """Return whether etcd's metrics port on the node refuses connections."""
    with suppress(InconclusiveError):
        return ctx.query(EtcdMetrics).alarms(node) is None
    return False


def _attach_causes(ctx: HealthContext, findings: Iterable[Finding]) -> Iterator[Finding]:
    """Yield the findings with their causes, because every member reports the same problem."""
    servers = [node.name for node in ctx.cluster.etcd_nodes]
    remote = [node.name for node in ctx.cluster.etcd_nodes if not node.runs_api_server]
    for finding in findings:
        commands = " ".join((*finding.diagnose, *finding.fix))
        name, text = finding.where, " ".join((finding.observed, *finding.details))
        # The alarm names come from etcd's own output, which the gates quote unchanged.
        if alarm := next((alarm for alarm in _ALARM_CAUSES if alarm in text), None):
            yield Finding(
                f"etcd has a {alarm} alarm",
                code=f"{finding.check}.alarm",
                where="etcd",
                urgency=Urgency.CLUSTER_DOWN if alarm == "CORRUPT" else Urgency.DEGRADED,
                diagnose=finding.diagnose,
                fix=finding.fix,
                cause=_ALARM_CAUSES[alarm],
                waivable_as=((finding.check, name),),
            )
        elif finding.level is Level.UNKNOWN:
            # The member of an etcd-only server is queried through another server's kubectl.
            members = [name, *(server for server in remote if f"etcd-{server} " in commands)]
            yield finding.copy_with(symptom_of=(*_list_member_causes(members), API_CAUSE))
        elif finding.cause:
            yield finding
        else:
            cause = etcd_member_cause(name) if name in servers else "etcd members"
            # One member can report that another one is unhealthy.
            others = [
                server
                for server in servers
                if server != name and server in finding.observed.split()
            ]
            causes = (*list_etcd_outage_causes(name), *_list_member_causes(others))
            yield finding.copy_with(cause=cause, symptom_of=causes)


def _list_member_causes(names: Iterable[str]) -> Iterator[str]:
    """Yield the causes that stand for the members on these servers, or would explain them."""
    for name in names:
        yield from (*list_etcd_outage_causes(name), etcd_member_cause(name))
