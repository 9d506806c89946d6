"""Tests of the prerequisites in the gate table, for cluster gates and per-node gates."""

from dataclasses import replace
from pathlib import Path

import pytest

from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.procedures import gates
from rke2_acceptance.procedures.gates import build_graph
from rke2_acceptance.session.order.prerequisites import (
    describe_skipped_phases,
    describe_unsatisfied,
    summarize_unsatisfied,
)
from selftests.project.tree import ROOT

CLUSTER = load_inventory(ROOT / "inventories" / "wetopi.yaml")
GRAPH = build_graph(CLUSTER)
B = [gate.id for gate in gates.list_phase_gates(gates.Phase.B) if gate.blocks_next_phase]


def test_a_new_gate_is_not_acceptable_and_keeps_its_history():
    gate = gates.Gate("B.new", gates.Phase.B, "a claim", "a section", "a STOP clause")
    assert not gate.is_satisfied_by(Verdict.ACCEPTED)
    assert gate.keeps_history


def test_the_first_phase_needs_nothing():
    for gate in gates.list_phase_gates(gates.Phase.ZERO):
        assert GRAPH.list_prerequisite_keys(gate) == []


def test_a_phase_needs_every_gate_of_the_one_before():
    assert GRAPH.list_prerequisite_keys(gates.get_gate("C.1")) == B
    assert GRAPH.list_prerequisite_keys(gates.get_gate("C.3"), "rke-cp02") == B


def test_argo_cd_requires_the_full_validation_but_not_ceph():
    needed = GRAPH.list_prerequisite_keys(gates.get_gate("G.1"))
    assert needed == [gate.id for gate in gates.list_phase_gates(gates.Phase.D2)]


def test_argo_cd_before_ceph_is_reported_as_a_deviation():
    everything = {key: Verdict.PASS for gate in gates.GATES for key in GRAPH.list_keys(gate)}
    assert describe_skipped_phases(gates.Phase.G, GRAPH, everything) == ""
    assert describe_skipped_phases(gates.Phase.F, GRAPH, {}) == ""
    without = {key: verdict for key, verdict in everything.items() if key != "F2.class"}
    assert describe_skipped_phases(gates.Phase.G, GRAPH, without).startswith(
        "phase G runs before F,"
    )
    failed = everything | {"F1.ping": Verdict.FAIL, "W-2": Verdict.UNAUTHORIZED}
    assert "before W and F," in describe_skipped_phases(gates.Phase.G, GRAPH, failed)
    assert "before W and F," in describe_skipped_phases(gates.Phase.G, GRAPH, {})
    # This gate's verdict is never carried over between runs, so it may be missing later.
    passing = {key: verdict for key, verdict in everything.items() if key != "F2.bound"}
    assert describe_skipped_phases(gates.Phase.G, GRAPH, passing) == ""


def test_a_cluster_gate_needs_a_per_node_gate_on_every_inventory_node():
    needed = GRAPH.list_prerequisite_keys(gates.get_gate("C.5"))
    assert needed == [*B, "C.1", "C.2", *(f"C.3[rke-cp0{n}]" for n in (1, 2, 3)), "C.4"]


def test_a_per_node_gate_depends_only_on_gates_of_the_same_node():
    later = replace(gates.get_gate("C.3"), id="C.9", depends_on=("C.3",))
    assert GRAPH.list_prerequisite_keys(later, "rke-cp02")[len(B) :] == ["C.3[rke-cp02]"]


@pytest.mark.parametrize("verdict", list(Verdict))
@pytest.mark.parametrize(
    ("gate", "also_accepted"),
    [
        ("B.1", set()),
        ("0.3", {Verdict.ATTESTED, Verdict.ACCEPTED}),
        ("G.9", {Verdict.ACCEPTED, Verdict.DEFERRED, Verdict.ATTESTED}),
    ],
)
def test_pass_and_the_verdicts_that_a_gate_allows_satisfy_dependents(gate, also_accepted, verdict):
    unsatisfied = describe_unsatisfied([gate], {gate: verdict})
    assert unsatisfied == (
        [] if verdict in {Verdict.PASS, *also_accepted} else [f"{gate} ({verdict})"]
    )


def test_a_gate_that_has_not_run_is_unsatisfied():
    assert describe_unsatisfied(["B.1", "B.2"], {"B.2": Verdict.PASS}) == ["B.1 (not run yet)"]
    assert describe_unsatisfied(["B.1"], {}, voided_by_restore={"B.1"}) == [
        "B.1 (not run since the restore)"
    ]


def test_a_prerequisite_missing_on_many_nodes_is_summarized():
    names = [f"D.1[w{number}]" for number in range(1, 105)]
    verdicts = {"D.1[w2]": Verdict.FAIL}
    assert summarize_unsatisfied(describe_unsatisfied(["E.0", *names, "D.2"], verdicts)) == (
        "E.0, D.1 x 103, D.2 (not run yet), D.1[w2] (FAIL)"
    )
    assert (
        summarize_unsatisfied(describe_unsatisfied(names[:2], {}))
        == "D.1[w1], D.1[w2] (not run yet)"
    )
    assert summarize_unsatisfied([]) == ""


def test_ids_are_unique_and_prerequisites_come_first():
    ids = [gate.id for gate in gates.GATES]
    assert len(set(ids)) == len(ids)
    for index, gate in enumerate(gates.GATES):
        assert all(ids.index(needed.id) < index for needed in gates.list_prerequisites(gate))


def test_the_table_is_in_the_runbooks_order():
    positions = [gate.phase.position for gate in gates.GATES]
    assert positions == sorted(positions)
    order = [phase.value for phase in gates.Phase]
    assert order == ["0", "B", "C", "F6", "E", "D", "D2", "W", "F", "G"]


def phase_directory(phase):
    """Return the phase's directory under tests/. The first three have a `phase_` prefix."""
    name = phase.value.lower()
    return f"phase_{name}" if phase in {gates.Phase.ZERO, gates.Phase.B, gates.Phase.C} else name


def test_every_gate_has_a_test_file_of_its_phase():
    for gate in gates.GATES:
        directory = ROOT / "tests" / phase_directory(gate.phase)
        source = "".join(path.read_text() for path in Path(directory).glob("test_*.py"))
        assert f'@gate("{gate.id}"' in "".join(source.split())
