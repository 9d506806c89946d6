"""Keeps what a refused drill has found open, until read-only gates have measured it again."""

from rke2_acceptance.procedures.model.gate import Gate
from rke2_acceptance.procedures.model.procedure import TaskGraph
from rke2_acceptance.records.applylog.record import GateRecord
from rke2_acceptance.records.applylog.state.log_view import LogView


def list_open_refusals(log: LogView) -> list[GateRecord]:
    """Return the records of the refused drills whose findings have not been checked since."""
    if not log.current.refusals:
        return []
    graph = log.build_graph()
    return [
        refusal
        for refusal in log.current.refusals.values()
        if refusal.gate in graph.positions
        and not all(
            _was_measured_after(refusal, gate, log, graph)
            for gate in list_clearing_gates(refusal, graph)
        )
    ]


def list_clearing_gates(refusal: GateRecord, graph: TaskGraph) -> list[Gate]:
    """Return the read-only gates that repeat the checks which precede the refused drill."""
    drill = graph.get_gate(refusal.gate)
    rules = graph.rules
    gate_ids = {*rules.server_health_gates, *drill.depends_on}
    if rules.drain_gate in {drill.id, *drill.depends_on}:
        gate_ids.update(rules.agent_health_gates)
    return [
        gate
        for gate in graph.gates
        if gate.id in gate_ids and not (gate.needs_authorization or gate.creates or gate.attested)
    ]


def _was_measured_after(refusal: GateRecord, gate: Gate, log: LogView, graph: TaskGraph) -> bool:
    """Return whether the gate has a later verdict. If that is a failure, it is open by itself."""
    records = (
        log.current.records.get(key) or log.current.invalidated.get(key)
        for key in graph.list_keys(gate)
    )
    # A node that is added afterwards has no record, and must not reopen the refusal.
    return min((record.seq or 0 for record in records if record), default=0) > (refusal.seq or 0)
