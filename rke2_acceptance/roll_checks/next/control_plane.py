"""Checks that etcd and the API keep working while a node is down."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from rke2_acceptance.components.etcd.etcdctl import build_etcd_finding
from rke2_acceptance.components.etcd.status import MemberState, check_member
from rke2_acceptance.queries.findings import Finding, Findings
from rke2_acceptance.queries.query import Query, or_unknown
from rke2_acceptance.roll_checks.node import recovery
from rke2_acceptance.roll_checks.node.etcd import (
    check_leader_and_alarms,
    query_members,
)
from rke2_acceptance.rolls.events import RollKind
from rke2_acceptance.rolls.rules import list_nodes_in_transition

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Cluster, Node
    from rke2_acceptance.queries.results import Unknown
    from rke2_acceptance.roll_checks.context import RollContext


def may_be_broken(roll: RollContext) -> bool:
    """Return whether the step's node may be broken, because it is resumed or to be replaced.

    `watch` and some pipelines always pass `--resume`, which excuses nothing for a pending node.
    """
    if roll.current_node is None:
        return False
    has_begun = roll.node.name in list_nodes_in_transition(roll.state)
    return roll.state.kind is RollKind.REPLACE or (has_begun and bool(roll.options.get("resume")))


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
    name = roll.node.name
    others = [member for member in members if member.node != name]
    if findings := check_leader_and_alarms(others or members, allow_absent_leader=True):
        return findings
    if not may_be_broken(roll) and (findings := check_leader_and_alarms(members)):
        return findings
    needed = sum(not member.is_learner for member in members) // 2 + 1
    if roll.node.runs_etcd and len(roll.cluster.etcd_nodes) <= 2:
        # The outage cannot be avoided, and `check_no_outage` announces it.
        needed = len(others)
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
    results: list[Findings | Unknown] = yield [
        or_unknown(recovery.check_api_ready(replace(roll, current_node=node)))
        for node in roll.cluster.api_servers
        if node != roll.node
    ]
    return () if () in results else roll.combine_results(results)
