"""Describes a step of a roll as a disruption, and asks the questions about it."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any

from rke2_acceptance.cluster.inventory.cluster import Role
from rke2_acceptance.cluster.queries.findings import (
    Finding,
    Findings,
    Fix,
    Level,
)
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.messages.text import join_abbreviated
from rke2_acceptance.components.control_plane.servers import Servers
from rke2_acceptance.components.nodes.server_ports import ServerPorts, drop_unmeasured, escalate
from rke2_acceptance.drills.health import DisruptionKind
from rke2_acceptance.operations.disruption.assessment import measure
from rke2_acceptance.operations.disruption.model import Disruption, Question
from rke2_acceptance.operations.disruption.policy import POLICIES, Caller
from rke2_acceptance.operations.roll_checks.target import get_target
from rke2_acceptance.procedures.rolls.events import RollKind
from rke2_acceptance.procedures.rolls.rules import list_nodes_in_transition
from rke2_acceptance.procedures.rolls.state import NodeStatus

if TYPE_CHECKING:
    from rke2_acceptance.cluster.inventory.cluster import Node
    from rke2_acceptance.cluster.queries.query import (
        Query,
    )
    from rke2_acceptance.operations.roll_checks.context import RollContext


def may_be_broken(roll: RollContext) -> bool:
    """Return whether the step's node may be broken, because it is resumed or to be replaced.

    `watch` and some pipelines always pass `--resume`, which excuses nothing for a pending node.
    """
    if roll.current_node is None:
        return False
    has_begun = roll.node.name in list_nodes_in_transition(roll.state)
    return roll.state.kind is RollKind.REPLACE or (has_begun and bool(roll.options.get("resume")))


def list_nodes_to_restart(roll: RollContext) -> list[Node]:
    """Return the node of a rolling step, or else all nodes that are not being changed."""
    if roll.current_node:
        return [roll.current_node]
    names = set(roll.state.list_nodes(NodeStatus.PENDING, NodeStatus.PASSED))
    return [node for node in roll.cluster.nodes if node.name in names]


def _is_accepted(roll: RollContext, name: str, unknown: Finding) -> bool:
    """Return whether the operator has named this node, and so accepts that it cannot be checked."""
    return not roll.drop_accepted(
        [Finding(unknown, where=name, level=Level.FAIL)], by_name_only=True
    )


def describe_disruption(roll: RollContext) -> Disruption:
    """Return the disruption that the step is about to allow."""
    state = roll.state
    return Disruption(
        list_nodes_to_restart(roll),
        DisruptionKind.REBOOT if state.kind is RollKind.REBOOT else DisruptionKind.STOP,
        may_be_broken=may_be_broken(roll),
        is_resumed=bool(roll.options.get("resume")),
        skipped=state.skipped,
        # Once the key is rotated, a server cannot read Secrets until it has restarted.
        can_read_secrets=not (state.kind is RollKind.ENCRYPTION_KEY and state.events),
        # Each agent is checked at its own turn, so that a step's cost does not grow with them.
        probes_all_agents=False,
        is_unknown_accepted=partial(_is_accepted, roll),
        record_observed=roll.record_observed,
    )


def measure_for_roll(roll: RollContext, question: Question, **details: Any) -> Query[Findings]:
    """Ask one question about the step's nodes. `details` are further fields of `Disruption`."""
    disruption = replace(describe_disruption(roll), **details)
    return measure(roll, disruption, question, POLICIES[Caller.ROLL])


def check_configuration(roll: RollContext) -> Query[Findings]:
    """Return the reasons why RKE2 would not start with the settings that are on disk now."""
    return measure_for_roll(roll, Question.CONFIGURATION)


def check_rejoin(roll: RollContext) -> Query[Findings]:
    """Return a finding for each node that the cluster would reject at its next start."""
    return measure_for_roll(roll, Question.REJOIN)


def check_prerequisites(roll: RollContext) -> Query[Findings]:
    """Return a finding for everything that RKE2 or a node's settings need, and that it lacks."""
    target = get_target(roll) if roll.state.target else None
    return measure_for_roll(roll, Question.PREREQUISITES, target=target)


def check_ports(roll: RollContext) -> Query[Findings]:
    """Return a finding for each port of a server that is closed to new connections.

    It is a failure only if a working etcd member is to restart while one of etcd's ports is
    blocked, or an agent that reaches no supervisor. A broken member must not be kept from its
    repair.
    """
    findings = yield from measure_for_roll(roll, Question.PORTS)
    warnings = drop_unmeasured(findings, roll.leave_unchecked)
    if not warnings:
        return ()
    # The same probes have just been sent, so their results come from the cache.
    ports = roll.query(ServerPorts)
    if roll.node.role is Role.WORKER:
        blocked = yield ports.cut_off_from_supervisors.subquery(roll.node)
        others = (warning for warning in warnings if warning not in blocked)
        return (_describe_cut_off_agent(roll, blocked), *others) if blocked else warnings
    if not roll.node.runs_etcd:
        return warnings
    if may_be_broken(roll):
        votes = yield roll.query(Servers).votes.subquery()
        if not votes.get(roll.node.name):
            return warnings
    return escalate(warnings, (yield ports.blocked_for_etcd.subquery()))


def _describe_cut_off_agent(roll: RollContext, blocked: Findings) -> Finding:
    """Return the finding about an agent to which these servers' supervisors are closed."""
    port = roll.cluster.network.supervisor_port
    servers = [Finding(finding).where for finding in blocked]
    return Finding(
        f"{roll.node.name} reaches RKE2's supervisor on no server, so it could not rejoin",
        where=roll.node.name,
        details=[f"new connections to TCP {port} of {join_abbreviated(servers)} fail"],
        diagnose=[f"on {name}: sudo nft list ruleset" for name in (roll.node.name, servers[0])],
        fix=[Fix(f"allow TCP {port} to the servers in every firewall on the way", Effect.HARMLESS)],
    )
