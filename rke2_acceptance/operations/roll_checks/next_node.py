"""Checks that the cluster can spare the next node: its control plane, volumes and nodes."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from rke2_acceptance.cluster.inventory.cluster import Role
from rke2_acceptance.cluster.queries.findings import (
    Diagnose,
    Finding,
    Findings,
    Fix,
    Level,
    combine_findings,
)
from rke2_acceptance.cluster.queries.host.units import Units, format_unit_hint
from rke2_acceptance.cluster.queries.kube import objects
from rke2_acceptance.cluster.queries.kube.custom_resources import LonghornVolume
from rke2_acceptance.cluster.queries.kube.nodes import Nodes
from rke2_acceptance.cluster.queries.query import Query, or_unknown
from rke2_acceptance.cluster.queries.requests import HttpResponse
from rke2_acceptance.cluster.queries.results import Unknown
from rke2_acceptance.common.messages.text import format_count, join_abbreviated, sanitize
from rke2_acceptance.components.etcd.etcdctl import build_etcd_finding
from rke2_acceptance.components.etcd.majority import count_quorum
from rke2_acceptance.components.etcd.status import MemberState, check_member
from rke2_acceptance.components.nodes.installation import normalize_version
from rke2_acceptance.components.nodes.readiness import NodeHeartbeat, check_nodes_ready
from rke2_acceptance.components.nodes.units import check_unit_running
from rke2_acceptance.operations.roll_checks import recovery, versions
from rke2_acceptance.operations.roll_checks.baseline import (
    format_kubectl,
    query_claims,
    query_versions,
    read_list,
)
from rke2_acceptance.operations.roll_checks.etcd import check_leader_and_alarms, query_members
from rke2_acceptance.operations.roll_checks.recovery import CORE_CHECKS
from rke2_acceptance.operations.roll_checks.sentences import describe_members, describe_nodes
from rke2_acceptance.operations.roll_checks.waiting import (
    check_each_node,
    find_first_cause,
    with_acceptances_of,
)
from rke2_acceptance.procedures.rolls.events import EventType, RollKind, RollSetting
from rke2_acceptance.procedures.rolls.rules import format_skip_option, list_nodes_in_transition
from rke2_acceptance.procedures.rolls.state import NodeStatus

if TYPE_CHECKING:
    from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
    from rke2_acceptance.components.nodes.readiness import Heartbeat
    from rke2_acceptance.operations.roll_checks.context import RollCheck, RollContext

VERSION_CHECKS: Final[tuple[RollCheck, ...]] = (
    versions.check_rke2_version,
    versions.check_kubelet_version,
    versions.check_static_pods,
    versions.check_api_version,
)
"""The checks that a node runs the target at every layer."""


def may_be_broken(roll: RollContext) -> bool:
    """Return whether the step's node may be broken, because it is resumed or to be replaced.

    `watch` and some pipelines always pass `--resume`, which excuses nothing for a pending node.
    """
    if roll.current_node is None:
        return False
    has_begun = roll.node.name in list_nodes_in_transition(roll.state)
    return roll.state.kind is RollKind.REPLACE or (has_begun and bool(roll.options.get("resume")))


def list_nodes_that_may_be_down(roll: RollContext) -> list[str]:
    """Return the nodes that the roll is changing or repairing, whose pods it therefore excuses."""
    own = [roll.node.name] if roll.current_node else []
    others = [name for name in list_nodes_in_transition(roll.state) if name not in own]
    return [*others, *own] if may_be_broken(roll) else others


def list_hosts_to_check(roll: RollContext) -> set[str]:
    """Return the servers, the next node, and the nodes that have passed since the last release.

    The other agents are checked at their own turn, so that a roll's cost stays linear.
    """
    hosts = {roll.node.name, *(node.name for node in roll.cluster.control_planes)}
    for event in reversed(roll.state.events):
        if event.type is EventType.RESERVED:
            break
        if event.type is EventType.NODE_PASSED and event.node:
            hosts.add(event.node)
    return hosts.difference(list_nodes_that_may_be_down(roll))


def explain_outage(cluster: Cluster, node: Node) -> str | None:
    """Return why the API is lost while the node is down, or None if it stays up."""
    if node.runs_etcd and len(cluster.etcd_nodes) == 2:
        return "etcd has two members and needs both for quorum"
    if node.runs_etcd and len(cluster.etcd_nodes) == 1:
        return "it has the only etcd member"
    if cluster.api_servers == (node,):
        return "it has the only API server"
    return None


def check_no_outage(roll: RollContext) -> Query[Findings]:
    """Return a finding, for the operator to accept, if the API is lost while the node is down."""
    yield None
    if (reason := explain_outage(roll.cluster, roll.node)) is None:
        members = format_count(len(roll.cluster.etcd_nodes), "etcd member")
        servers = format_count(len(roll.cluster.api_servers), "API server")
        roll.record_observed(f"The inventory lists {members} and {servers}.", "next.outage")
        return ()
    finding = Finding(
        f"the Kubernetes API will be down while {roll.node.name} restarts, because {reason}",
        where=roll.node.name,
        hint="to acknowledge the outage, repeat the command with --accept='next.outage: REASON'",
    )
    return (finding,)


def check_quorum_without_node(roll: RollContext) -> Query[Findings]:
    """Return findings unless etcd has no learner or alarm, and keeps quorum without the node."""
    if not roll.cluster.etcd_nodes:
        return ()
    members: list[MemberState] = yield query_members(roll)
    roll.record_observed(describe_members(members), "next.quorum")
    name = roll.node.name
    others = [member for member in members if member.node != name]
    if findings := check_leader_and_alarms(others or members, allow_absent_leader=True):
        return findings
    if not may_be_broken(roll) and (findings := check_leader_and_alarms(members)):
        return findings
    needed = count_quorum(members)
    if roll.node.runs_etcd and len(roll.cluster.etcd_nodes) <= 2:
        # The outage cannot be avoided, and `check_no_outage` announces it.
        needed = len(others)
    # A skipped member may be switched off at any time.
    others = [member for member in others if member.node not in roll.state.skipped]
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


def check_other_api_server(roll: RollContext) -> Query[Findings]:
    """Return findings unless an API server on another node is ready, if the cluster has one."""
    others = [node for node in roll.cluster.api_servers if node != roll.node]
    results: list[Findings | Unknown] = yield [
        or_unknown(recovery.check_api_ready(replace(roll, current_node=node))) for node in others
    ]
    if ready := [node.name for node, result in zip(others, results, strict=True) if result == ()]:
        roll.record_observed(f"/readyz answered `ok` on {join_abbreviated(ready)}.", "next.api")
    return () if () in results else roll.combine_results(results)


def check_other_vip_holder(roll: RollContext) -> Query[Findings]:
    """Return a finding unless keepalived runs on another server, which can then hold the VIP."""
    others = [node for node in roll.cluster.api_servers if node != roll.node]
    units = yield [or_unknown(roll.query(Units).keepalived.subquery(node)) for node in others]
    problems: list[str] = []
    unknown: list[str] = []
    for node, unit in zip(others, units, strict=True):
        if isinstance(unit, Unknown):
            unknown.append(unit.reason)
        elif findings := check_unit_running(unit, node.name):
            problems.append(Finding(findings[0]).headline)
        else:
            observed = f"On {node.name}, {unit.name} is {unit.active} ({unit.sub})."
            roll.record_observed(observed, "next.vip")
            return ()
    finding = Finding(
        f"no other server can take over the VIP from {roll.node.name}",
        where=roll.node.name,
        details=problems,
        hint=Diagnose("\n".join(format_unit_hint(node.name, "keepalived") for node in others)),
    )
    return combine_findings(() if unknown else [finding], unknown)


def check_claims(roll: RollContext) -> Query[Findings]:
    """Return a finding for each claim that still exists, but has lost the volume that it had."""
    claims = yield query_claims(roll.cluster)
    bound = sum(claim.phase == "Bound" for claim in claims.values())
    roll.record_observed(
        f"The API lists {format_count(len(claims), 'volume claim')}, and {bound} of them as Bound. "
        f"The baseline has {len(roll.baseline['claims'])}.",
        "next.volumes",
        "after.volumes",
    )
    uids = roll.baseline.get("claim_uids", {})
    findings = []
    for name, volume in roll.baseline["claims"].items():
        claim = claims.get(name)
        if claim is None or (claim.phase, claim.volume) == ("Bound", volume):
            continue
        observed = f"claim {name} is {claim.phase} ({claim.volume or 'no volume'})"
        finding = Finding(
            sanitize(observed, 700),
            where=name,
            expected=f"but was Bound to {sanitize(volume, 253)} before the roll",
            hint=Diagnose(format_kubectl("describe", "pvc", name)),
        )
        # A Bound claim can only become Lost, so this also holds for a baseline without UIDs.
        if claim.phase != "Lost" and claim.uid != uids.get(name):
            reason = "because it was deleted and created again during the roll"
            finding = finding.copy_with(expected=reason, level=Level.WARN)
        findings.append(finding)
    return tuple(findings)


def check_longhorn_volumes(roll: RollContext) -> Query[Findings]:
    """Return a finding for each Longhorn volume that lacks replicas, if there is Longhorn."""
    result = yield objects.build_list_request(roll.cluster, LonghornVolume.path)
    if isinstance(result, HttpResponse) and result.status == 404:
        roll.facts["left_out"] = {"replicated volumes": "this cluster has no Longhorn"}
        return ()
    # A node that is down degrades every volume with a replica on it, until the node is repaired.
    is_down = may_be_broken(roll) and (yield _is_down(roll))
    return tuple(
        Finding(
            f"the Longhorn volume {name} is {volume.status.robustness}",
            where=name,
            expected="expected all of its replicas to be healthy",
            hint=Diagnose(format_kubectl("describe", "volumes.longhorn.io", name)),
        )
        for name, volume in read_list(result, LonghornVolume).items()
        if volume.status.robustness in ({"faulted"} if is_down else {"faulted", "degraded"})
    )


def _is_down(roll: RollContext) -> Query[bool]:
    """Return whether the step's node is not Ready or no longer registered."""
    registered = yield roll.query(Nodes).node_object.subquery(roll.node)
    return registered is None or registered.ready_status != "True"


def check_servers_upgraded(roll: RollContext) -> Query[Findings]:
    """Return a finding for each server that does not really run the target."""
    return check_each_node(roll, roll.cluster.control_planes, VERSION_CHECKS)


def check_no_node_in_transition(roll: RollContext) -> Query[Findings]:
    """Return a finding for each node that is down, restarting, cordoned or partly upgraded.

    The servers that have passed must still pass. The step's own node may be cordoned already.
    `next` judges most agents through the API, whereas `after` logs in to every node.
    """
    passed = roll.state.list_nodes(NodeStatus.PASSED)
    nodes = tuple(node for node in roll.cluster.nodes if not _is_excused(roll, node))
    hosts = list_hosts_to_check(roll) if roll.current_node else {node.name for node in nodes}
    observer = NodeHeartbeat(replace(roll.cluster, nodes=nodes), roll.client)
    heartbeats, running = yield observer.with_clocks_of.subquery(hosts), query_versions(roll)
    by_name = {heartbeat.name: heartbeat for heartbeat in heartbeats.heartbeats}
    observed = describe_nodes([heartbeat.node for heartbeat in by_name.values()])
    roll.record_observed(observed, "next.nodes", "after.nodes")

    def check_node(context: RollContext) -> Query[Findings]:
        node = context.node
        checks: tuple[RollCheck, ...] = (recovery.check_service,) if node.name in hosts else ()
        if node.role is Role.CONTROL_PLANE:
            checks += CORE_CHECKS if node.name in passed else (recovery.check_api_ready,)
        # The API still knows that a node is down when SSH can only time out.
        if findings := check_nodes_ready([by_name[node.name]], roll.limits):
            return tuple(_offer_skip(finding, by_name[node.name]) for finding in findings)
        findings = yield find_first_cause(context, checks)
        return findings or _check_state(roll, by_name[node.name], running.get(node.name, []))

    findings: Findings = yield check_each_node(roll, nodes, [check_node])
    return findings


def _offer_skip(finding: str, heartbeat: Heartbeat) -> str:
    """Return the finding with the option that skips its node, if that is down or gone."""
    if not isinstance(finding, Finding) or (heartbeat.node and heartbeat.node.is_ready):
        return finding
    step = f"if it will not come back, add {format_skip_option(heartbeat.name)}"
    return finding.copy_with(hint=f"{finding.hint}\n{step}".strip())


def check_etcd_members(roll: RollContext) -> Query[Findings]:
    """Return a finding for each etcd server whose member is missing or is not a healthy voter."""
    if not roll.cluster.etcd_nodes:
        return ()
    members = {member.node: member for member in (yield query_members(roll))}
    problems = (
        next(check_member(members[node.name]), None)
        if node.name in members
        else Finding(
            f"{node.name} has no etcd member", where=node.name, hint=versions.format_log_hint(node)
        )
        for node in roll.cluster.etcd_nodes
        if not _is_excused(roll, node)
    )
    return roll.drop_accepted(filter(None, problems))


def check_nodes(roll: RollContext) -> Query[Findings]:
    """Return the nodes that are in transition, or else those whose etcd member is not healthy."""
    return find_first_cause(roll, [check_no_node_in_transition, check_etcd_members])


def check_safety_again(roll: RollContext) -> Query[Findings]:
    """Repeat the checks of quorum, the API and the nodes, and return the first cause."""
    return find_first_cause(
        roll,
        [
            check_quorum_without_node,
            check_other_api_server,
            lambda context: check_nodes(with_acceptances_of(context, "next.nodes")),
        ],
    )


def _is_excused(roll: RollContext, node: Node) -> bool:
    """Return whether the node may be broken: it is being changed, or an agent that was down."""
    if node == roll.current_node and may_be_broken(roll):
        return True
    # `next.batch` decides whether the cluster can spare the other agents of a batch too.
    is_in_batch = node.role is Role.WORKER and RollSetting.PARALLEL in roll.state.settings
    if (
        is_in_batch
        and node != roll.current_node
        and node.name in list_nodes_in_transition(roll.state)
    ):
        return True
    progress = roll.state.nodes.get(node.name)
    was_down = not roll.baseline.get("nodes", {}).get(node.name, {}).get("ready", True)
    has_passed = progress is not None and progress.status is NodeStatus.PASSED
    return node.role is Role.WORKER and was_down and not has_passed


def _check_state(roll: RollContext, heartbeat: Heartbeat, running: list[str]) -> Findings:
    """Return a finding if a node was cordoned during the roll, or runs unexpected versions."""
    name, target = heartbeat.name, roll.state.target
    node = roll.cluster.node(name)
    is_cordoned = heartbeat.node is not None and heartbeat.node.unschedulable
    was_cordoned = name in roll.state.facts.get("cordoned", ())
    if is_cordoned and not was_cordoned and node != roll.current_node:
        hint = Fix(f"once the work on it is finished: kubectl uncordon {name}")
        return (Finding(f"{name} has been cordoned since the roll began", where=name, hint=hint),)
    recorded = roll.baseline["nodes"]
    if target is None:
        # A rebuilt node may have any version that the cluster had.
        allowed = [entry["versions"] for entry in recorded.values()]
    else:
        allowed = [[normalize_version(target)]]
        if name not in roll.state.list_nodes(NodeStatus.PASSED):
            # A node that has joined during the roll may have any version that the cluster had.
            entries = [recorded[name]] if name in recorded else recorded.values()
            allowed += [entry["versions"] for entry in entries]
    if running in allowed:
        return ()
    finding = Finding(
        f"the kubelet and static pods of {name} run {' and '.join(running)}",
        where=name,
        expected=f"expected {' or '.join(sorted({found[0] for found in allowed}))} throughout",
        hint=versions.format_log_hint(node),
    )
    return (finding,)
