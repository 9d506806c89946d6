"""From any state of the log, an operator who repairs what is reported reaches the end.

The gates are simulated: each one that is admitted passes. What admits a gate, and what advises the
next command, are the real functions.
"""

from pathlib import Path
from types import SimpleNamespace

from hypothesis import given, settings
from hypothesis import strategies as st

from rke2_acceptance.applylog.counting.log import Log
from rke2_acceptance.applylog.counting.standing import standings
from rke2_acceptance.applylog.record import Kind
from rke2_acceptance.gates import GATES
from rke2_acceptance.inventory.file import load
from rke2_acceptance.inventory.verdicts import Verdict
from rke2_acceptance.report import advice
from rke2_acceptance.session.order import blocked
from rke2_acceptance.session.order.prerequisites import nodes_of
from rke2_acceptance.session.records import in_parts
from rke2_acceptance.session.run import Run
from selftests.advice.commands import commands_in
from selftests.applylog.story import IDENTITY, NODES, Story, record_of, usual
from selftests.project.tree import ROOT

CLUSTER = load(ROOT / "inventories" / "wetopi.yaml")
READ_ONLY = [gate for gate in GATES if not gate.authorized]


class Simulation:
    """A log in memory, which also stands in for the ledger of each run."""

    folder = Path("unused")

    def __init__(self):
        self.story, self.log, self.run = Story(), Log(), ""

    def read(self):
        return self.log

    def add(self, kind, **fields):
        self.log.take(self.story.add(kind, self.run, **fields).lines[-1])

    def decide(self, gates, verdict=None):
        """Simulate one run. With a verdict, the gates get it whether or not they are admitted."""
        self.run = f"run-{len(self.story.lines)}"
        self.add(Kind.RUN_START, nodes=NODES)
        self.add(Kind.IDENTITY, identity=IDENTITY)
        run = Run(CLUSTER, self, [], "ada", identity=IDENTITY)
        run.drilling = SimpleNamespace(means=lambda gate: gate.authorized)
        for gate in gates:
            for node in nodes_of(gate, CLUSTER) or [None]:
                why = None if verdict else blocked.why(run, gate, node, recalled=False)
                if gate.id == "F6-3" and not why:
                    self.add(Kind.STEP, gate=gate.id, step="reset", state="sending", stales=True)
                key = f"{gate.id}[{node.name}]" if node else gate.id
                result = Verdict.BLOCKED if why else verdict(gate) if verdict else usual(gate)
                record = record_of(key, result, found=in_parts(why) if why else None)
                self.add(Kind.GATE, identity=IDENTITY, **record.fields())
        self.add(Kind.RUN_END)


@settings(max_examples=30)
@given(data=st.data())
def test_the_advice_leads_to_the_end_and_never_repeats_in_vain(data):
    applied = GATES[: data.draw(st.integers(1, len(GATES)))]
    simulation = Simulation()
    simulation.decide(applied, usual)
    candidates = st.sampled_from([gate for gate in applied if gate in READ_ONLY])
    verdicts = st.sampled_from([Verdict.FAIL, Verdict.UNKNOWN])
    for gate, verdict in data.draw(st.lists(st.tuples(candidates, verdicts), max_size=3)):
        simulation.decide([gate], lambda _, verdict=verdict: verdict)

    log, seen = simulation.log, set()
    while (step := advice.next_step(standings(log), log)) and advice.LEAD not in step:
        state = step, frozenset(each.key for each in standings(log) if each.holds)
        assert state not in seen, f"`{step}` is advised again, and nothing has passed since"
        seen.add(state)
        (command,) = commands_in(step)
        simulation.decide(command.gates)
