"""Recognizes the gates that apply to a cluster only since the suite was upgraded."""

from rke2_acceptance.procedures.gates import Gate, GateScope
from rke2_acceptance.procedures.model.procedure import TaskGraph
from rke2_acceptance.records.applylog.record import LineKind, parse_name_set
from rke2_acceptance.records.applylog.state.log_view import LogView
from rke2_acceptance.records.applylog.state.logged_cluster import LoggedCluster


def is_newly_applicable(gate: Gate, log: LogView, graph: TaskGraph) -> bool:
    """Return whether an earlier release left the gate out for a part that it no longer requires.

    Such a gate is due, but it holds up no later phase until it has been measured. This is not true
    of a gate that applies because a part was added to the inventory.
    """
    if gate.is_declared or gate.drill or gate.scope is not GateScope.CLUSTER or not gate.requires:
        return False
    if gate.id in log.historical.records or gate.id in log.historical.invalidated:
        return False
    required_parts = graph.procedure.get_required_parts(gate)
    return any(
        required_parts <= LoggedCluster.from_fields(line.fields).parts
        for line in log.lines
        if line.kind is LineKind.RUN_START
        and gate.id in parse_name_set(line.fields.get("left_out"))
    )
