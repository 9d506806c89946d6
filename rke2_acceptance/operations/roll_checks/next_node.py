"""Checks that the cluster can spare the next node: its control plane, volumes and nodes."""

from dataclasses import replace
from typing import Final

from rke2_acceptance.cluster.inventory.cluster import Role
from rke2_acceptance.cluster.queries.findings import (
    Diagnose,
    Finding,
    Findings,
    Fix,
    Level,
)
from rke2_acceptance.cluster.queries.kube.named_objects import format_kubectl
from rke2_acceptance.cluster.queries.notices import add_alternative
from rke2_acceptance.common.messages.text import format_count, sanitize
from rke2_acceptance.components.etcd.status import check_member
from rke2_acceptance.components.nodes.installation import normalize_version
from rke2_acceptance.components.nodes.readiness import NodeHeartbeat, check_nodes_ready
from rke2_acceptance.operations.disruption.model import Question
from rke2_acceptance.operations.roll_checks import recovery, versions
from rke2_acceptance.operations.roll_checks.baseline import query_claims, query_versions
from rke2_acceptance.operations.roll_checks.disruption import may_be_broken, measure_for_roll
from rke2_acceptance.operations.roll_checks.etcd import query_members
from rke2_acceptance.operations.roll_checks.recovery import CORE_CHECKS
from rke2_acceptance.operations.roll_checks.sentences import describe_nodes
from rke2_acceptance.operations.roll_checks.waiting import (
    check_each_node,
    find_first_cause,
    with_acceptances_of,
)
from rke2_acceptance.procedures.rolls.events import EventType, RollSetting
from rke2_acceptance.procedures.rolls.rules import format_skip_option, list_nodes_in_transition
from rke2_acceptance.procedures.rolls.state import NodeStatus
lazy from rke2_acceptance.cluster.inventory.cluster import Node
lazy from rke2_acceptance.cluster.queries.query import Query
lazy from rke2_acceptance.components.nodes.readiness import Heartbeat
lazy from rke2_acceptance.operations.roll_checks.context import RollCheck, RollContext

VERSION_CHECKS: Final[tuple[RollCheck, ...]] = (
    versions.check_rke2_version,
    versions.check_kubelet_version,
    versions.check_static_pods,
    versions.check_api_version,
)
"""The checks that a node runs the target at every layer."""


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


def check_no_outage(roll: RollContext) -> Query[Findings]:
    """Return a finding, for the operator to accept, if the API is lost while the node is down."""
    return measure_for_roll(roll, Question.OUTAGE)


def check_quorum_without_node(roll: RollContext) -> Query[Findings]:
    """Return findings unless etcd has no learner or alarm, and keeps quorum without the node."""
    return measure_for_roll(roll, Question.QUORUM)


def check_other_api_server(roll: RollContext) -> Query[Findings]:
    """Return findings unless an API server on another node is ready, if the cluster has one."""
    return measure_for_roll(roll, Question.API)


def check_other_vip_holder(roll: RollContext) -> Query[Findings]:
    """Return a finding unless keepalived runs on another server, which can then hold the VIP."""
    return measure_for_roll(roll, Question.VIP)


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
    return measure_for_roll(roll, Question.VOLUMES)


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


def _offer_skip(finding: Finding, heartbeat: Heartbeat) -> Finding:
    """Return the finding with the option that skips its node, if that is down or gone."""
    if heartbeat.node and heartbeat.node.is_ready:
        return finding
    step = f"if it will not come back, add {format_skip_option(heartbeat.name)}"
    return add_alternative(finding, step)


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
