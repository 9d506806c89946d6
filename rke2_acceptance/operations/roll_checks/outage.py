"""Recognizes the repair of a node that has taken the Kubernetes API down with it."""

from contextlib import suppress
from typing import Final

from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.etcd.members import EtcdMetrics
from rke2_acceptance.components.nodes.api import Api
from rke2_acceptance.components.nodes.identity import Identity
from rke2_acceptance.operations.disruption.control_plane import explain_outage
from rke2_acceptance.procedures.rolls.events import RollKind
from rke2_acceptance.procedures.rolls.rules import list_nodes_in_transition
lazy from rke2_acceptance.operations.roll_checks.context import RollContext

GATES_WITHOUT_API: Final = frozenset({"next.outage", "next.node-state", "next.same-version"})
"""The gates of `next` that still run for such a repair."""


def is_outage_repair(roll: RollContext) -> bool:
    """Return whether the step resumes a node without which there is no API, and the API is down.

    The servers themselves must report that, so that a broken route to the API does not count. The
    node must have the CA of the roll's cluster, and any other etcd member must be running.
    """
    node = roll.current_node
    if (
        node is None
        or not roll.options.get("resume")
        or roll.state.kind is RollKind.REPLACE
        or node.name not in list_nodes_in_transition(roll.state)
        or explain_outage(roll.cluster, node) is None
    ):
        return False
    api = roll.query(Api).local_response
    alarms = roll.query(EtcdMetrics).alarms
    other_members = [other for other in roll.cluster.etcd_nodes if other != node]
    authority = (roll.state.identity or "").partition(":")[0]
    with suppress(InconclusiveError):
        return (
            not any(api.refresh(server, "/readyz").ready for server in roll.cluster.api_servers)
            and all(alarms.refresh(member) is not None for member in other_members)
            and roll.query(Identity).authority_digest.refresh(node) == authority
        )
    return False
