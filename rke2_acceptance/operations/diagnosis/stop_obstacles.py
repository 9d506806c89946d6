"""Asks about a server that a repair would stop what `maintenance next` asks about it."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rke2_acceptance.cluster.queries.findings import Finding, Level
from rke2_acceptance.cluster.queries.kube.lists import get_nodes
from rke2_acceptance.cluster.queries.query import or_unknown, run_query
from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.cluster.transport.kube.bastion_kubeconfig import KUBECONFIG_INVENTORY_KEY
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.nodes.server_ports import ServerPorts
from rke2_acceptance.components.nodes.start_rules.each_node import list_findings
from rke2_acceptance.drills.health import DisruptionKind
from rke2_acceptance.operations.disruption.acceptances import find_acceptance, list_accepted_names
from rke2_acceptance.operations.disruption.assessment import measure
from rke2_acceptance.operations.disruption.model import Disruption, Question
from rke2_acceptance.operations.disruption.policy import ACCEPTABLE, Response
from rke2_acceptance.procedures.rolls.events import RollKind
from rke2_acceptance.procedures.rolls.rules import list_nodes_in_transition

if TYPE_CHECKING:
    from rke2_acceptance.cluster.inventory.cluster import Node
    from rke2_acceptance.cluster.queries.context import Context
    from rke2_acceptance.procedures.rolls.state import Roll

ABOUT_PEERS: Final = (Question.QUORUM, Question.API, Question.PORTS)
"""Whether the cluster can do without the server, and would let it connect again."""
ABOUT_SETTINGS: Final = (Question.CONFIGURATION, Question.PREREQUISITES, Question.REJOIN)
"""Whether RKE2 would start again with the files that the server has now."""
QUESTIONS: Final = (*ABOUT_PEERS, Question.SAME_VERSION, *ABOUT_SETTINGS)


def find_obstacle(
    ctx: Context, server: Node, question: Question, roll: Roll | None
) -> Finding | None:
    """Return the first failure among the answers. What cannot be read is no obstacle."""
    if roll and server.name in list_nodes_in_transition(roll):
        if question is Question.PORTS:
            return _find_blocked_etcd_port(ctx, server, roll)
        if _is_settled(roll, server, question):
            return None
    disruption = Disruption(
        [server],
        DisruptionKind.STOP,
        skipped=roll.skipped if roll else (),
        can_read_secrets=not (roll and roll.kind is RollKind.ENCRYPTION_KEY and roll.events),
        has_kubeconfig=KUBECONFIG_INVENTORY_KEY not in ctx.cluster.operations,
        probes_all_agents=False,
    )
    answers = measure(ctx, disruption, question, {question: Response.REFUSED})
    findings = list_findings(run_query(ctx.client, or_unknown(answers)))
    failure = next((finding for finding in findings if finding.level is Level.FAIL), None)
    if question is Question.API and (failure or (findings and _are_others_down(ctx, server))):
        # The gate's own title says why another server's API matters, but a card has no title.
        return Finding("it has the last API server that is ready", where=server.name)
    return failure


def _are_others_down(ctx: Context, server: Node) -> bool:
    """Return whether the other API servers, which could not be asked, all have a NotReady Node."""
    try:
        nodes = get_nodes(ctx)
    except (InconclusiveError, ParseError):
        return False
    others = [node.name for node in ctx.cluster.api_servers if node != server]
    return all(name in nodes and not nodes[name].is_ready for name in others)


def _find_blocked_etcd_port(ctx: Context, server: Node, roll: Roll) -> Finding | None:
    """Return a blocked port for which `next` would stop now. It only warns of other ports."""
    if not server.runs_etcd:
        return None
    answers = ctx.query(ServerPorts).blocked_for_etcd.subquery()
    names = list_accepted_names(Question.REJOIN)
    for finding in list_findings(run_query(ctx.client, or_unknown(answers))):
        reason = find_acceptance(roll.accepted, names, finding.where.split(", "))
        if finding.level is Level.FAIL and reason is None:
            return finding
    return None


def _is_settled(roll: Roll, server: Node, question: Question) -> bool:
    """Return whether the roll, which has let the server go, has decided this question for it."""
    if question is Question.SAME_VERSION:
        # An upgrade restarts the server in order to activate another binary.
        return roll.target is not None
    reason = find_acceptance(roll.accepted, list_accepted_names(question), [server.name])
    return question in ACCEPTABLE and reason is not None
