"""Saves what a node was like before its maintenance, and checks that it has really changed."""

from typing import Any

from rke2_acceptance.cluster.queries.findings import Finding, Findings, Fix, Hint
from rke2_acceptance.cluster.queries.host.machine import Machines
from rke2_acceptance.cluster.queries.host.units import (
    Units,
    get_rke2_unit_name,
)
from rke2_acceptance.cluster.queries.kube.nodes import Nodes
from rke2_acceptance.cluster.queries.results import excerpt
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.operations.disruption.model import Question
from rke2_acceptance.operations.roll_checks import certificates, replacement
from rke2_acceptance.operations.roll_checks.disruption import measure_for_roll
from rke2_acceptance.operations.roll_checks.maintenance import SAVED_STATE, format_advice, get_saved
from rke2_acceptance.procedures.rolls.events import RollKind
lazy from rke2_acceptance.cluster.inventory.cluster import Node
lazy from rke2_acceptance.cluster.queries.query import Query
lazy from rke2_acceptance.operations.roll_checks.context import RollContext


def save_state(roll: RollContext) -> Query[Findings]:
    """Save the state that the gates of `node` compare with: of all nodes, or of the next one.

    It is saved only once, because a node may have been changed before a step is repeated.
    """
    if roll.current_node is None:
        names = list(roll.state.nodes) if roll.is_opening else []
    else:
        names = [] if roll.state.nodes[roll.node.name].reservation else [roll.node.name]
    if states := (yield {name: _query_state(roll, roll.cluster.node(name)) for name in names}):
        roll.saved[SAVED_STATE] = states
    return ()


def _query_state(roll: RollContext, node: Node) -> Query[dict[str, Any]]:
    """Query what this kind of maintenance changes on the node, and what it must keep."""
    queries: dict[str, Query[Any]]
    if roll.state.kind is RollKind.REPLACE:
        queries = replacement.build_state_queries(roll, node)
    elif roll.state.kind is RollKind.REBOOT:
        queries = {"boot_id": roll.query(Machines).boot_id.subquery(node)}
    else:
        queries = {"process": roll.query(Units).rke2_invocation_id.subquery(node)}
    if roll.state.kind is RollKind.CERTIFICATES:
        queries |= certificates.build_state_queries(roll, node)
    return dict((yield queries))


def check_node_changed(roll: RollContext) -> Query[Findings]:
    """Return a finding until the node has been replaced, rebooted or restarted."""
    node, unit = roll.node, get_rke2_unit_name(roll.node).removesuffix(".service")
    if roll.state.kind is RollKind.REPLACE:
        return (yield from replacement.check_node_is_new(roll))
    if roll.state.kind is RollKind.REBOOT:
        if (yield roll.query(Machines).boot_id.subquery(node)) != get_saved(roll, "boot_id"):
            return ()
        observed, command = "has not been rebooted: its boot ID is the same", "sudo reboot"
    else:
        if (yield roll.query(Units).rke2_invocation_id.subquery(node)) not in {
            "",
            get_saved(roll, "process"),
        }:
            return ()
        observed = f"has not been restarted: {unit} has no new process"
        command = f"sudo systemctl restart {unit} --no-block"
    hint = format_advice(roll.cluster, node, command)
    if roll.state.kind is RollKind.CERTIFICATES:
        hint = certificates.format_rotation(roll.cluster, node)
    return (Finding(f"{node.name} {observed}", where=node.name, hint=Fix(hint, Effect.STOPS_NODE)),)


def check_installed_version(roll: RollContext) -> Query[Findings]:
    """Return a finding unless the binary on disk has the version that the node ran before."""
    return (yield from measure_for_roll(roll, Question.SAME_VERSION, versions=_list_versions(roll)))


def check_running_version(roll: RollContext) -> Query[Findings]:
    """Return a finding unless the kubelet has the version that the node ran before."""
    registered = yield roll.query(Nodes).node_object.subquery(roll.node)
    expected = _list_versions(roll)
    if registered and registered.kubelet in expected:
        return ()
    return (
        Finding(
            f"the kubelet reports {excerpt(registered.kubelet if registered else '')}",
            where=roll.node.name,
            expected=f"expected {' or '.join(expected)}",
            hint=Hint("do not downgrade the node: abandon this roll, and run an upgrade"),
        ),
    )


def _list_versions(roll: RollContext) -> list[str]:
    """Return the versions that the node may run. A replacement may also have any server's."""
    names = [roll.node.name]
    if roll.state.kind is RollKind.REPLACE:
        names += [server.name for server in roll.cluster.control_planes]
    saved = roll.state.facts.get("versions", {})
    if not (versions := [saved[name] for name in names if saved.get(name)]):
        raise InconclusiveError(Finding("the roll has no record of its version", where=names[0]))
    return list(dict.fromkeys(versions))
