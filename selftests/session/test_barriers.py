"""Phase B requires six gates of phase 0, and phase E requires the latest restore."""

import pytest

from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.procedures import gates
from rke2_acceptance.procedures.gates import build_graph
from rke2_acceptance.records.applylog.ledger import Ledger
from rke2_acceptance.records.applylog.record import LineKind
from rke2_acceptance.records.applylog.state.gate_status import list_gate_statuses
from rke2_acceptance.session.order.admission import suggest_unblocking_options
from rke2_acceptance.session.order.prerequisites import describe_unsatisfied
from rke2_acceptance.session.run import Run
from selftests.gate_ids import PHASE_C_WITHOUT_DRILLS, REQUIRED_BEFORE_B
from selftests.passed import RUN, pass_all_before, write
from selftests.project.tree import ROOT
from selftests.records.next_step import get_next_step
from selftests.session.suite import log_lines, suite, verdicts

CLUSTER = load_inventory(ROOT / "inventories" / "wetopi.yaml")
GRAPH = build_graph(CLUSTER)
RESTORE_GATES = ["F6-3", "F6-3.journal", "F6-1R", "F6-2R"]
REQUIRED = REQUIRED_BEFORE_B
NOT_REQUIRED = [
    gate.id for gate in gates.list_phase_gates(gates.Phase.ZERO) if gate.id not in REQUIRED
]
B = [gate.id for gate in gates.list_phase_gates(gates.Phase.B)]
IDENTITY = "ab" * 32
OTHER = "cd" * 32
FAILING_VERDICTS = [Verdict.FAIL, Verdict.UNKNOWN]
READABLE_TOKEN_SCENARIO = """
name: the token file can be read by everybody
files:
  - {path: ansible/files/rke2/node-token, mode: "0644"}
"""


@pytest.fixture
def ledger(tmp_path):
    return Ledger.open(tmp_path, "lab", run=RUN)


def record_verdicts(ledger, *names, verdict=Verdict.PASS):
    """Record the verdict for the named gates."""
    write(ledger, map(gates.get_gate, names), verdict=verdict)


def bind(ledger, identity=IDENTITY):
    """Record that the log now belongs to this cluster."""
    ledger.append(LineKind.IDENTITY, identity=identity)


def suggested_options(ledger, gate="B.1"):
    """Return the options that the suite suggests for unblocking the gate."""
    return " ".join(
        suggest_unblocking_options(
            gates.get_gate(gate), None, GRAPH, current_verdicts(ledger, None)
        )
    )


def restore(ledger):
    """Record the start of a restore, which makes earlier verdicts stale."""
    ledger.append(LineKind.STEP, gate="F6-3", step="reset", state="sending", stales=True)


def current_verdicts(ledger, identity):
    """Return the current verdicts of this cluster by gate key."""
    records = ledger.read().current.get_records(identity)
    return {key: record.verdict for key, record in records.items()}


def blockers(ledger, gate="B.1", identity=IDENTITY):
    """Return a description of each unsatisfied prerequisite of the gate."""
    needed = GRAPH.list_prerequisite_keys(gates.get_gate(gate))
    return describe_unsatisfied(needed, current_verdicts(ledger, identity))


@pytest.mark.parametrize("gate", B)
def test_every_gate_of_b_requires_six_gates_of_phase_0(ledger, gate):
    assert blockers(ledger, gate, None) == [
        f"{prerequisite} (not run yet)" for prerequisite in REQUIRED
    ]
    record_verdicts(ledger, *REQUIRED)
    assert blockers(ledger, gate, None) == []


@pytest.mark.parametrize("prerequisite", REQUIRED)
def test_a_prerequisite_without_a_verdict_blocks_b(ledger, prerequisite):
    record_verdicts(
        ledger, *(other for other in [*REQUIRED, *NOT_REQUIRED] if other != prerequisite)
    )
    assert blockers(ledger, identity=None) == [f"{prerequisite} (not run yet)"]
    assert suggested_options(ledger) == f"--gate={prerequisite}"


@pytest.mark.parametrize("verdict", FAILING_VERDICTS)
@pytest.mark.parametrize("prerequisite", REQUIRED)
def test_a_failed_prerequisite_blocks_b_until_it_passes(ledger, prerequisite, verdict):
    record_verdicts(ledger, *REQUIRED, *NOT_REQUIRED)
    record_verdicts(ledger, prerequisite, verdict=verdict)
    assert blockers(ledger, identity=None) == [f"{prerequisite} ({verdict})"]
    assert suggested_options(ledger) == f"--gate={prerequisite}"
    record_verdicts(ledger, prerequisite)
    assert blockers(ledger, identity=None) == []


@pytest.mark.parametrize("verdict", FAILING_VERDICTS)
@pytest.mark.parametrize("prerequisite", NOT_REQUIRED)
def test_the_other_gates_of_phase_0_do_not_block_b(ledger, prerequisite, verdict):
    record_verdicts(ledger, *REQUIRED)
    record_verdicts(ledger, prerequisite, verdict=verdict)
    assert blockers(ledger, identity=None) == []


@pytest.mark.parametrize("prerequisite", REQUIRED)
def test_a_prerequisite_that_fails_later_makes_b_stale(ledger, prerequisite):
    record_verdicts(ledger, *REQUIRED, *NOT_REQUIRED)
    bind(ledger)
    record_verdicts(ledger, *B)
    record_verdicts(ledger, prerequisite, verdict=Verdict.FAIL)
    assert blockers(ledger) == [f"{prerequisite} (FAIL)"]
    stale = {status.key: status.invalid_reason for status in list_gate_statuses(ledger.read())}
    assert {stale[gate] for gate in B} == {f"it needs {prerequisite}, which is FAIL now"}
    assert get_next_step(ledger.read()) == f"pytest --gate={prerequisite}"


def test_the_earliest_missing_step_is_suggested_for_any_gate(ledger):
    assert {suggested_options(ledger, gate) for gate in ("B.1", "C.5", "E.0", "W-2", "G.9")} == {
        "-m gate_0"
    }
    record_verdicts(ledger, *REQUIRED)
    assert suggested_options(ledger, "C.5") == "-m gate_b"
    record_verdicts(ledger, *B)
    assert suggested_options(ledger, "F6-1") == "-m gate_c and not drill"
    record_verdicts(ledger, "C.1", "C.2", "C.3")
    assert suggested_options(ledger, "C.5") == "--gate=C.4"
    record_verdicts(ledger, *PHASE_C_WITHOUT_DRILLS)
    assert suggested_options(ledger, "F6-1") == "--gate=C.5,C.6 --authorize=NAME"
    record_verdicts(ledger, "C.5", verdict=Verdict.FAIL)
    assert suggested_options(ledger, "F6-1") == "", (
        "repeating a failed drill must never be suggested"
    )
    record_verdicts(ledger, "C.5", "C.6")
    assert suggested_options(ledger, "E.0") == "-m destructive --authorize=NAME"


def test_each_gate_of_e_needs_the_restore_and_what_was_repeated_after_it():
    e0, *others = (
        GRAPH.list_prerequisite_keys(gate) for gate in gates.list_phase_gates(gates.Phase.E)
    )
    assert (e0, set(map(tuple, others))) == (RESTORE_GATES, {(*RESTORE_GATES, "E.0")})


@pytest.mark.parametrize(
    "rerun",
    [[], RESTORE_GATES[:2], RESTORE_GATES[:3], [*RESTORE_GATES[:2], "F6-2R"], RESTORE_GATES],
)
def test_e_counts_only_what_came_after_the_last_restore(ledger, rerun):
    bind(ledger)
    record_verdicts(ledger, *RESTORE_GATES, "E.0")
    assert blockers(ledger, "E.1") == []
    restore(ledger)
    record_verdicts(ledger, *rerun)
    missing = [f"{name} (not run yet)" for name in RESTORE_GATES if name not in rerun]
    assert blockers(ledger, "E.0") == missing
    assert blockers(ledger, "E.1") == [*missing, "E.0 (not run yet)"]


def test_a_restore_makes_b_and_encryption_stale_but_not_workstation_gates(ledger):
    record_verdicts(ledger, *REQUIRED, *NOT_REQUIRED)
    bind(ledger)
    record_verdicts(ledger, *B, "0.8")
    restore(ledger)
    assert blockers(ledger) == []
    assert blockers(ledger, "C.1") == [f"{gate} (not run yet)" for gate in B]
    record_verdicts(ledger, "F6-3")
    statuses = {status.key: status for status in list_gate_statuses(ledger.read())}
    assert [key for key in [*REQUIRED, *NOT_REQUIRED] if not statuses[key].is_satisfied] == ["0.8"]


def test_verdicts_also_become_stale_within_the_run_of_the_restore(ledger):
    run = Run(CLUSTER, ledger, [], "ada")
    run.identity = IDENTITY
    bind(ledger)
    record_verdicts(ledger, *REQUIRED, "0.8", *B)
    assert "B.1" in run.effective_verdicts
    run.write_log(LineKind.STEP, gate="F6-3", step="reset", state="sending", stales=True)
    assert run.effective_verdicts == dict.fromkeys(REQUIRED, Verdict.PASS)


def test_a_cluster_that_cannot_be_identified_does_not_block_b(ledger):
    record_verdicts(ledger, *REQUIRED)
    bind(ledger)
    record_verdicts(ledger, *B)
    assert blockers(ledger, identity=None) == []
    assert blockers(ledger, "C.1", None) == [f"{gate} (not run yet)" for gate in B]


def test_another_clusters_apply_begins_with_its_own_phase_0(ledger):
    record_verdicts(ledger, *REQUIRED)
    bind(ledger)
    record_verdicts(ledger, *REQUIRED)
    bind(ledger, OTHER)
    assert blockers(ledger, identity=OTHER) == [
        f"{prerequisite} (not run yet)" for prerequisite in REQUIRED
    ]
    bind(ledger)
    assert blockers(ledger) == [f"{prerequisite} (not run yet)" for prerequisite in REQUIRED]


def test_phase_0_after_a_rollback_counts_for_the_new_cluster(ledger):
    record_verdicts(ledger, *REQUIRED, *NOT_REQUIRED)
    bind(ledger)
    record_verdicts(ledger, *B)
    for prerequisite in [*REQUIRED, "0.8"]:
        (record,) = [line for line in ledger.lines() if line.fields.get("gate") == prerequisite][:1]
        ledger.append(LineKind.GATE, **record.fields)
    bind(ledger, OTHER)
    assert current_verdicts(ledger, OTHER) == dict.fromkeys(REQUIRED, Verdict.PASS)
    assert blockers(ledger, identity=OTHER) == []


@pytest.mark.thorough
def test_with_prerequisites_adds_only_the_missing_gates(tmp_path):
    write(Ledger.open(tmp_path, "lab", run=RUN), map(gates.get_gate, ["0.2", "0.9"]))
    plan = suite("--plan", "--lab", f"--reports={tmp_path}", "--gate=B.4", "--with-prerequisites")
    assert plan.status == 0, plan.text
    planned = [line[:3] for line in plan.text.splitlines() if line[:2] in {"0.", "B."}]
    assert planned == ["0.4", "0.5", "0.6", "0.7", "B.4"]
    assert f"  (BLOCKED without {', '.join(REQUIRED)})" in plan.text.splitlines()
    result = suite("--lab", f"--reports={tmp_path}", "--gate=C.1", "--with-prerequisites")
    assert result.status == 0, result.text
    assert list(verdicts(tmp_path)) == ["0.4", "0.5", "0.6", "0.7", *B, "C.1"]
    second = suite("--lab", f"--reports={tmp_path}", "--gate=C.4", "--with-prerequisites")
    assert second.status == 0, second.text
    lines = log_lines(tmp_path)
    last = [line["gate"] for line in lines if line["run"] == lines[-1]["run"] and "gate" in line]
    assert last == ["C.4"]


@pytest.mark.thorough
def test_a_failed_prerequisite_blocks_its_own_run_and_the_next(tmp_path):
    reports = pass_all_before(tmp_path, gates.Phase.C)
    write(
        Ledger.open(reports, "lab", run=RUN),
        map(gates.get_gate, NOT_REQUIRED),
        verdict=Verdict.FAIL,
    )
    target = ["--lab", f"--reports={reports}"]
    scenario = tmp_path / "open-token.yaml"
    scenario.write_text(READABLE_TOKEN_SCENARIO)
    failed = suite(*target, "-m", "gate_0 and not creates or gate_b", f"--scenario={scenario}")
    assert failed.status == 1
    by_gate = verdicts(reports)
    assert by_gate["0.4"] == "FAIL"
    assert {by_gate[gate] for gate in B} == {"BLOCKED"}
    advice_text = f"waits for 0.4 (FAIL)\n  next    pytest --gate=0.4 {' '.join(target)}"
    assert "STOP  0.4" in failed.text

    blocked = suite(*target, "--gate=B.4,C.4")
    assert advice_text in blocked.text
    assert (verdicts(reports)["B.4"], verdicts(reports)["C.4"]) == ("BLOCKED", "BLOCKED")

    fixed = suite(*target, "--gate=0.4,B.4")
    assert fixed.status == 0, fixed.text
