"""Checks that no node is in transition, and that the servers go before the agents."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from rke2_acceptance.components.etcd.status import check_member
from rke2_acceptance.components.nodes.installation import normalize_version
from rke2_acceptance.components.nodes.readiness import NodeHeartbeat, check_nodes_ready
from rke2_acceptance.inventory.cluster import Role
from rke2_acceptance.queries.findings import Finding, Findings, Fix
from rke2_acceptance.roll_checks.baseline import query_versions
from rke2_acceptance.roll_checks.next import control_plane
from rke2_acceptance.roll_checks.node import recovery, versions
from rke2_acceptance.roll_checks.node.etcd import query_members
from rke2_acceptance.roll_checks.node.settling import CORE_CHECKS
from rke2_acceptance.roll_checks.waiting import (
    check_each_node,
    find_first_cause,
    with_acceptances_of,
)
from rke2_acceptance.rolls.state import NodeStatus

if TYPE_CHECKING:
    from rke2_acceptance.components.nodes.readiness import Heartbeat
    from rke2_acceptance.inventory.cluster import Node
    from rke2_acceptance.queries.query import Query
    from rke2_acceptance.roll_checks.context import RollCheck, RollContext

VERSION_CHECKS: Final[tuple[RollCheck, ...]] = (
    versions.check_rke2_version,
    versions.check_kubelet_version,
    versions.check_static_pods,
    versions.check_api_version,
)
"""The checks that a node runs the target at every layer."""


def check_servers_upgraded(roll: RollContext) -> Query[Findings]:
    """Return a finding for each server that does not really run the target."""
    return check_each_node(roll, roll.cluster.control_planes, VERSION_CHECKS)


def check_no_node_in_transition(roll: RollContext) -> Query[Findings]:
    """Return a finding for each node that is down, restarting, cordoned or partly upgraded.

    The servers that have passed must still pass. The step's own node may be cordoned already.
    """
    passed = roll.state.list_nodes(NodeStatus.PASSED)
    nodes = tuple(node for node in roll.cluster.nodes if not _is_excused(roll, node))
    heartbeats, running = yield (
        NodeHeartbeat(replace(roll.cluster, nodes=nodes), roll.client).for_all_nodes.subquery(),
        query_versions(roll),
    )
    by_name = {heartbeat.name: heartbeat for heartbeat in heartbeats.heartbeats}

    def check_node(context: RollContext) -> Query[Findings]:
        node = context.node
        checks: tuple[RollCheck, ...] = (recovery.check_service,)
        if node.role is Role.CONTROL_PLANE:
            checks += CORE_CHECKS if node.name in passed else (recovery.check_api_ready,)
        # The API still knows that a node is down when SSH can only time out.
        if findings := check_nodes_ready([by_name[node.name]], roll.limits):
            return findings
        findings = yield find_first_cause(context, checks)
        return findings or _check_state(roll, by_name[node.name], running.get(node.name, []))

    findings: Findings = yield check_each_node(roll, nodes, [check_node])
    return findings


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
            control_plane.check_quorum_without_node,
            control_plane.check_other_api_server,
            lambda context: check_nodes(with_acceptances_of(context, "next.nodes")),
        ],
    )


def _is_excused(roll: RollContext, node: Node) -> bool:
    """Return whether the node may be broken: it is being repaired, or an agent that was down."""
    if node == roll.current_node and control_plane.may_be_broken(roll):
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
        if name in recorded and name not in roll.state.list_nodes(NodeStatus.PASSED):
            allowed.append(recorded[name]["versions"])
    if running in allowed:
        return ()
    finding = Finding(
        f"the kubelet and static pods of {name} run {' and '.join(running)}",
        where=name,
        expected=f"expected {' or '.join(sorted({found[0] for found in allowed}))} throughout",
        hint=versions.format_log_hint(node),
    )
    return (finding,)
