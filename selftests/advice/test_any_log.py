"""From any state of the log, an operator who repairs what is reported reaches the end.

The gates are simulated: each one that is admitted passes. What admits a gate, and what advises the
next command, are the real functions.
"""

from pathlib import Path
from types import SimpleNamespace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.procedures.gates import GATES
from rke2_acceptance.records.applylog.record import LineKind
from rke2_acceptance.records.applylog.state.gate_status import list_gate_statuses
from rke2_acceptance.records.applylog.state.log_state import LogState
from rke2_acceptance.records.report import advice
from rke2_acceptance.session.order import admission
from rke2_acceptance.session.order.prerequisites import get_gate_nodes
from rke2_acceptance.session.records import serialize_findings
from rke2_acceptance.session.run import Run
from selftests.advice.commands import commands_in
from selftests.project.tree import ROOT
from selftests.records.applylog.log_builder import (
    IDENTITY,
    NODES,
    LogBuilder,
    build_record,
    get_passing_verdict,
)

CLUSTER = load_inventory(ROOT / "inventories" / "wetopi.yaml")
READ_ONLY = [gate for gate in GATES if not gate.needs_authorization]


class Simulation:
    """A log in memory, which also stands in for the ledger of each run."""

    folder = Path("unused")

    def __init__(self):
        self.story, self.log, self.run = LogBuilder(), LogState(), ""

    def read(self):
        return self.log

    def add(self, kind, **fields):
        self.log.add_line(self.story.add(kind, self.run, **fields).lines[-1])

    def decide(self, gates, verdict=None):
        """Simulate one run. With a verdict, the gates get it whether or not they are admitted."""
        self.run = f"run-{len(self.story.lines)}"
        self.add(LineKind.RUN_START, nodes=NODES)
        self.add(LineKind.IDENTITY, identity=IDENTITY)
        run = Run(CLUSTER, self, [], "ada", identity=IDENTITY)
        run.drills = SimpleNamespace(is_in_scope=lambda gate: gate.needs_authorization)
        for gate in gates:
            for node in get_gate_nodes(gate, CLUSTER) or [None]:
                reason = (
                    None
                    if verdict
                    else admission.find_blocking_reason(run, gate, node, attest_only=False)
                )
                if gate.id == "F6-3" and not reason:
                    self.add(
                        LineKind.STEP, gate=gate.id, step="reset", state="sending", stales=True
                    )
                key = f"{gate.id}[{node.name}]" if node else gate.id
                result = (
                    Verdict.BLOCKED
                    if reason
                    else verdict(gate)
                    if verdict
                    else get_passing_verdict(gate)
                )
                record = build_record(
                    key, result, found=serialize_findings(reason) if reason else None
                )
                self.add(LineKind.GATE, identity=IDENTITY, **record.to_fields())
        self.add(LineKind.RUN_END)


@pytest.mark.thorough
@settings(max_examples=30)
@given(data=st.data())
def test_the_advice_leads_to_the_end_and_never_repeats_in_vain(data):
    applied = GATES[: data.draw(st.integers(1, len(GATES)))]
    simulation = Simulation()
    simulation.decide(applied, get_passing_verdict)
    candidates = st.sampled_from([gate for gate in applied if gate in READ_ONLY])
    verdicts = st.sampled_from([Verdict.FAIL, Verdict.UNKNOWN])
    for gate, verdict in data.draw(st.lists(st.tuples(candidates, verdicts), max_size=3)):
        simulation.decide([gate], lambda _, verdict=verdict: verdict)

    log, visited = simulation.log, set()
    while (
        step := advice.get_next_step(list_gate_statuses(log), log)
    ) and advice.CALL_LEAD_ADVICE not in step:
        state = (
            step,
            frozenset(status.key for status in list_gate_statuses(log) if status.is_satisfied),
        )
        assert state not in visited, f"`{step}` is advised again, and nothing has passed since"
        visited.add(state)
        (command,) = commands_in(step)
        simulation.decide(command.gates)
