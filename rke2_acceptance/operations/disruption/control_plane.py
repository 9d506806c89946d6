"""Checks that etcd, the API and the VIP survive while one node is down."""

from collections.abc import Sequence

from rke2_acceptance.cluster.queries.findings import (
    Finding,
    Findings,
    Hint,
    combine_findings,
)
from rke2_acceptance.cluster.queries.host.units import Units, format_unit_hint, get_rke2_unit_name
from rke2_acceptance.cluster.queries.query import (
    Query,
    or_unknown,
)
from rke2_acceptance.cluster.queries.results import (
    Unknown,
)
from rke2_acceptance.common.messages.text import (
    count_and_name,
    format_count,
    join_abbreviated,
)
from rke2_acceptance.components.etcd.etcdctl import build_etcd_finding
from rke2_acceptance.components.etcd.majority import count_quorum
from rke2_acceptance.components.etcd.members import EtcdMembers
from rke2_acceptance.components.etcd.status import MemberState, check_member, check_single_leader
from rke2_acceptance.components.nodes.api import Api
from rke2_acceptance.components.nodes.units import check_unit_running
from rke2_acceptance.components.vip.fault_state import (
    describe_fault_state,
    describe_missing_standby,
)
from rke2_acceptance.components.vip.keepalived import Keepalived
from rke2_acceptance.operations.disruption.model import Disruption, Question
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.queries.context import Context


def explain_outage(cluster: Cluster, node: Node) -> str | None:
    """Return why the API is lost while the node is down, or None if it stays up."""
    if node.runs_etcd and len(cluster.etcd_nodes) == 2:
        return "etcd has two members and needs both for quorum"
    if node.runs_etcd and len(cluster.etcd_nodes) == 1:
        return "it has the only etcd member"
    if cluster.api_servers == (node,):
        return "it has the only API server"
    return None


def check_no_outage(ctx: Context, disruption: Disruption) -> Query[Findings]:
    """Return a finding, for the operator to accept, if the API is lost while the node is down."""
    yield None
    if (reason := explain_outage(ctx.cluster, disruption.node)) is None:
        members = format_count(len(ctx.cluster.etcd_nodes), "etcd member")
        servers = format_count(len(ctx.cluster.api_servers), "API server")
        disruption.record_observed(f"The inventory lists {members} and {servers}.", Question.OUTAGE)
        return ()
    finding = Finding(
        f"the Kubernetes API will be down while {disruption.node.name} restarts, because {reason}",
        where=disruption.node.name,
        hint=Hint(
            "to acknowledge the outage, repeat the command with --accept='next.outage: REASON'"
        ),
    )
    return (finding,)


def check_quorum_without_node(ctx: Context, disruption: Disruption) -> Query[Findings]:
    """Return findings unless etcd has no learner or alarm, and keeps quorum without the node."""
    if not ctx.cluster.etcd_nodes:
        return ()
    etcd = EtcdMembers(ctx.cluster.with_skipped_nodes, ctx.client)
    members: list[MemberState] = yield etcd.seen_by_peers.subquery(disruption.node)
    disruption.record_observed(describe_members(members), Question.QUORUM)
    name = disruption.node.name
    others = [member for member in members if member.node != name]
    if findings := check_leader_and_alarms(others or members, allow_absent_leader=True):
        return findings
    if not disruption.may_be_broken and (findings := check_leader_and_alarms(members)):
        return findings
    needed = count_quorum(members)
    if disruption.node.runs_etcd and len(ctx.cluster.etcd_nodes) <= 2:
        # The outage cannot be avoided, and `check_no_outage` announces it.
        needed = len(others)
    # A skipped member may be switched off at any time.
    others = [member for member in others if member.node not in disruption.skipped]
    problems = [problem for member in others if (problem := next(check_member(member), None))]
    if (healthy := len(others) - len(problems)) >= needed:
        return ()
    finding = build_etcd_finding(
        f"etcd would lose quorum without {name}: {healthy} of its other members "
        f"{'is' if healthy == 1 else 'are'} healthy",
        expected=f"expected at least {needed}",
        details=[problem.observed for problem in problems],
    )
    return (finding,)


def check_leader_and_alarms(
    members: Sequence[MemberState], *, allow_absent_leader: bool = False
) -> Findings:
    """Return the learners and the alarms, or else findings unless there is exactly one leader."""
    problems = tuple(
        next(check_member(member)) for member in members if member.is_learner or member.errors
    )
    responding = [member for member in members if member.responds]
    if not (problems or responding):
        return (build_etcd_finding("no etcd member responds"),)
    return problems or tuple(
        check_single_leader(responding, allow_absent_leader=allow_absent_leader)
    )


def describe_members(members: Sequence[MemberState]) -> str:
    """Describe etcd's voters, its learners, its leader and its alarms."""
    voters = count_and_name((member.node for member in members if not member.is_learner), "voter")
    learners = count_and_name((member.node for member in members if member.is_learner), "learner")
    leaders = count_and_name((member.node for member in members if member.is_leader), "leader")
    responding = sum(member.responds for member in members)
    errors = sum(len(member.errors) for member in members)
    return (
        f"etcd lists {voters}, {learners} and {leaders}. {responding} of "
        f"{format_count(len(members), 'member')} responded, with {format_count(errors, 'alarm')}."
    )


def check_other_api_server(ctx: Context, disruption: Disruption) -> Query[Findings]:
    """Return findings unless an API server on another node is ready, if the cluster has one."""
    others = [node for node in ctx.cluster.api_servers if node != disruption.node]
    results: list[Findings | Unknown] = yield [
        or_unknown(check_api_server_ready(ctx, node)) for node in others
    ]
    if ready := [node.name for node, result in zip(others, results, strict=True) if result == ()]:
        disruption.record_observed(
            f"/readyz answered `ok` on {join_abbreviated(ready)}.", Question.API
        )
    return () if () in results else ctx.combine_results(results)


def check_api_server_ready(ctx: Context, node: Node) -> Query[Findings]:
    """Return a finding unless the node's own API server, if it has one, is ready."""
    if not node.runs_api_server:
        return ()
    readyz = yield ctx.query(Api).local_response.subquery(node, "/readyz")
    if readyz.ready:
        return ()
    hint = format_unit_hint(node.name, get_rke2_unit_name(node))
    return (Finding(f"its API server is not ready ({readyz})", where=node.name, hint=hint),)


def check_other_vip_holder(ctx: Context, disruption: Disruption) -> Query[Findings]:
    """Return a finding unless keepalived runs on another server, and is not in FAULT."""
    others = [node for node in ctx.cluster.api_servers if node != disruption.node]
    units, faults = yield (
        [or_unknown(ctx.query(Units).keepalived.subquery(node)) for node in others],
        [ctx.query(Keepalived).is_in_fault.subquery(node) for node in others],
    )
    problems: list[str] = []
    unknown: list[str] = []
    for node, unit, is_in_fault in zip(others, units, faults, strict=True):
        if isinstance(unit, Unknown):
            unknown.append(unit.reason)
        elif findings := check_unit_running(unit, node.name):
            problems.append(Finding(findings[0]).headline)
        elif is_in_fault:
            problems.append(describe_fault_state(node).headline)
        else:
            observed = f"On {node.name}, {unit.name} is {unit.active} ({unit.sub})."
            disruption.record_observed(observed, Question.VIP)
            return ()
    finding = describe_missing_standby(disruption.node, others, problems)
    return combine_findings(() if unknown else [finding], unknown)
