"""Phase B stands on six rows of phase 0, and phase E on the last restore."""

import pytest

from rke2_acceptance import gates
from rke2_acceptance.applylog.ledger import Ledger
from rke2_acceptance.applylog.record import LineKind
from rke2_acceptance.applylog.state.gate_status import list_gate_statuses
from rke2_acceptance.inventory.loader import load_inventory
from rke2_acceptance.inventory.verdicts import Verdict
from rke2_acceptance.report import advice
from rke2_acceptance.session.order.blocked import suggest_unblocking_options
from rke2_acceptance.session.order.prerequisites import describe_unsatisfied, list_prerequisite_keys
from rke2_acceptance.session.run import Run
from selftests.passed import RUN, pass_all_before, write
from selftests.project.tree import ROOT
from selftests.session.suite import log_lines, suite, verdicts

CLUSTER = load_inventory(ROOT / "inventories" / "wetopi.yaml")
RESTORED = ["F6-3", "F6-3.journal", "F6-1R", "F6-2R"]
ROWS = ["0.2", "0.4", "0.5", "0.6", "0.7", "0.9"]
OTHERS = ["0.1", "0.3", "0.8"]
B = [gate.id for gate in gates.list_phase_gates(gates.Phase.B)]
IDENTITY = "ab" * 32
OTHER = "cd" * 32
RED = [Verdict.FAIL, Verdict.UNKNOWN]
OPEN_TOKEN = """
name: the token file can be read by everybody
files:
  - {path: ansible/files/rke2/node-token, mode: "0644"}
"""


@pytest.fixture
def ledger(tmp_path):
    return Ledger.open(tmp_path, "lab", run=RUN)


def decide(ledger, *names, verdict=Verdict.PASS):
    write(ledger, map(gates.get_gate, names), verdict=verdict)


def bind(ledger, identity=IDENTITY):
    ledger.append(LineKind.IDENTITY, identity=identity)


def first(ledger, gate="B.1"):
    return " ".join(
        suggest_unblocking_options(gates.get_gate(gate), None, CLUSTER, standing(ledger, None))
    )


def restore(ledger):
    ledger.append(LineKind.STEP, gate="F6-3", step="reset", state="sending", stales=True)


def standing(ledger, identity):
    found = ledger.read().current.get_records(identity)
    return {key: record.verdict for key, record in found.items()}


def in_the_way(ledger, gate="B.1", identity=IDENTITY):
    needed = list_prerequisite_keys(gates.get_gate(gate), None, CLUSTER)
    return describe_unsatisfied(needed, standing(ledger, identity))


@pytest.mark.parametrize("gate", B)
def test_every_gate_of_b_needs_the_six_rows(ledger, gate):
    assert in_the_way(ledger, gate, None) == [f"{row} (not run yet)" for row in ROWS]
    decide(ledger, *ROWS)
    assert in_the_way(ledger, gate, None) == []


@pytest.mark.parametrize("row", ROWS)
def test_one_row_without_a_verdict_bars_b(ledger, row):
    decide(ledger, *(each for each in [*ROWS, *OTHERS] if each != row))
    assert in_the_way(ledger, identity=None) == [f"{row} (not run yet)"]
    assert first(ledger) == f"--gate={row}"


@pytest.mark.parametrize("verdict", RED)
@pytest.mark.parametrize("row", ROWS)
def test_one_red_row_bars_b_until_it_is_green(ledger, row, verdict):
    decide(ledger, *ROWS, *OTHERS)
    decide(ledger, row, verdict=verdict)
    assert in_the_way(ledger, identity=None) == [f"{row} ({verdict})"]
    assert first(ledger) == f"--gate={row}"
    decide(ledger, row)
    assert in_the_way(ledger, identity=None) == []


@pytest.mark.parametrize("verdict", RED)
@pytest.mark.parametrize("row", OTHERS)
def test_the_other_rows_are_judged_and_bar_nothing(ledger, row, verdict):
    decide(ledger, *ROWS)
    decide(ledger, row, verdict=verdict)
    assert in_the_way(ledger, identity=None) == []


@pytest.mark.parametrize("row", ROWS)
def test_a_row_that_falls_later_makes_b_stale(ledger, row):
    decide(ledger, *ROWS, *OTHERS)
    bind(ledger)
    decide(ledger, *B)
    decide(ledger, row, verdict=Verdict.FAIL)
    assert in_the_way(ledger) == [f"{row} (FAIL)"]
    stale = {each.key: each.invalid_reason for each in list_gate_statuses(ledger.read())}
    assert {stale[gate] for gate in B} == {f"it needs {row}, which is FAIL now"}
    assert (
        advice.get_next_step(list_gate_statuses(ledger.read()), ledger.read())
        == f"pytest --gate={row}"
    )


def test_what_comes_first_of_all_is_told_whatever_is_asked(ledger):
    assert {first(ledger, each) for each in ("B.1", "C.5", "E.0", "W-2", "G.9")} == {"-m gate_0"}
    decide(ledger, *ROWS)
    assert first(ledger, "C.5") == "-m gate_b"
    decide(ledger, *B)
    assert first(ledger, "F6-1") == "-m gate_c and not drill"
    decide(ledger, "C.1", "C.2", "C.3")
    assert first(ledger, "C.5") == "--gate=C.4"
    decide(ledger, "C.4", "C.7", "C.8")
    assert first(ledger, "F6-1") == "--gate=C.5,C.6 --authorize=NAME"
    decide(ledger, "C.5", verdict=Verdict.FAIL)
    assert first(ledger, "F6-1") == "", "nobody is told to repeat a drill"
    decide(ledger, "C.5", "C.6")
    assert first(ledger, "E.0") == "-m destructive --authorize=NAME"


def test_each_gate_of_e_needs_the_restore_and_what_was_repeated_after_it():
    e0, *others = (
        list_prerequisite_keys(gate, None, CLUSTER)
        for gate in gates.list_phase_gates(gates.Phase.E)
    )
    assert (e0, set(map(tuple, others))) == (RESTORED, {(*RESTORED, "E.0")})


@pytest.mark.parametrize(
    "late", [[], RESTORED[:2], RESTORED[:3], [*RESTORED[:2], "F6-2R"], RESTORED]
)
def test_e_counts_only_what_came_after_the_last_restore(ledger, late):
    bind(ledger)
    decide(ledger, *RESTORED, "E.0")
    assert in_the_way(ledger, "E.1") == []
    restore(ledger)
    decide(ledger, *late)
    older = [f"{name} (not run yet)" for name in RESTORED if name not in late]
    assert in_the_way(ledger, "E.0") == older
    assert in_the_way(ledger, "E.1") == [*older, "E.0 (not run yet)"]


def test_a_restore_stales_b_and_what_is_encrypted_but_not_the_controller(ledger):
    decide(ledger, *ROWS, *OTHERS)
    bind(ledger)
    decide(ledger, *B, "0.8")
    restore(ledger)
    assert in_the_way(ledger) == []
    assert in_the_way(ledger, "C.1") == [f"{gate} (not run yet)" for gate in B]
    decide(ledger, "F6-3")
    found = {each.key: each for each in list_gate_statuses(ledger.read())}
    assert [key for key in [*ROWS, *OTHERS] if not found[key].is_satisfied] == ["0.8"]


def test_the_run_of_the_restore_stales_the_same(ledger):
    run = Run(CLUSTER, ledger, [], "ada")
    run.identity = IDENTITY
    bind(ledger)
    decide(ledger, *ROWS, "0.8", *B)
    assert "B.1" in run.effective_verdicts
    run.write_log(LineKind.STEP, gate="F6-3", step="reset", state="sending", stales=True)
    assert run.effective_verdicts == dict.fromkeys(ROWS, Verdict.PASS)


def test_a_cluster_that_cannot_be_identified_does_not_bar_b(ledger):
    decide(ledger, *ROWS)
    bind(ledger)
    decide(ledger, *B)
    assert in_the_way(ledger, identity=None) == []
    assert in_the_way(ledger, "C.1", None) == [f"{gate} (not run yet)" for gate in B]


def test_another_clusters_apply_begins_with_its_own_phase_0(ledger):
    decide(ledger, *ROWS)
    bind(ledger)
    decide(ledger, *ROWS)
    bind(ledger, OTHER)
    assert in_the_way(ledger, identity=OTHER) == [f"{row} (not run yet)" for row in ROWS]
    bind(ledger)
    assert in_the_way(ledger) == [f"{row} (not run yet)" for row in ROWS]


def test_phase_0_after_the_old_cluster_was_rolled_back_is_the_new_ones(ledger):
    decide(ledger, *ROWS, *OTHERS)
    bind(ledger)
    decide(ledger, *B)
    for row in [*ROWS, "0.8"]:
        (record,) = [each for each in ledger.lines() if each.fields.get("gate") == row][:1]
        ledger.append(LineKind.GATE, **record.fields)
    bind(ledger, OTHER)
    assert standing(ledger, OTHER) == dict.fromkeys(ROWS, Verdict.PASS)
    assert in_the_way(ledger, identity=OTHER) == []


def test_missing_rows_are_added_on_request_and_only_those(tmp_path):
    write(Ledger.open(tmp_path, "lab", run=RUN), map(gates.get_gate, ["0.2", "0.9"]))
    plan = suite("--plan", "--lab", f"--reports={tmp_path}", "--gate=B.4", "--with-prerequisites")
    assert plan.status == 0, plan.text
    planned = [line[:3] for line in plan.text.splitlines() if line[:2] in {"0.", "B."}]
    assert planned == ["0.4", "0.5", "0.6", "0.7", "B.4"]
    assert "  (BLOCKED without 0.2, 0.4, 0.5, 0.6, 0.7, 0.9)" in plan.text.splitlines()
    ended = suite("--lab", f"--reports={tmp_path}", "--gate=C.1", "--with-prerequisites")
    assert ended.status == 0, ended.text
    assert list(verdicts(tmp_path)) == ["0.4", "0.5", "0.6", "0.7", *B, "C.1"]
    once_more = suite("--lab", f"--reports={tmp_path}", "--gate=C.4", "--with-prerequisites")
    assert once_more.status == 0, once_more.text
    lines = log_lines(tmp_path)
    last = [each["gate"] for each in lines if each["run"] == lines[-1]["run"] and "gate" in each]
    assert last == ["C.4"]


def test_a_red_row_is_seen_in_the_run_that_asks_it_and_in_the_next(tmp_path):
    reports = pass_all_before(tmp_path, gates.Phase.C)
    write(Ledger.open(reports, "lab", run=RUN), map(gates.get_gate, OTHERS), verdict=Verdict.FAIL)
    target = ["--lab", f"--reports={reports}"]
    scenario = tmp_path / "open-token.yaml"
    scenario.write_text(OPEN_TOKEN)
    red = suite(*target, "-m", "gate_0 and not creates or gate_b", f"--scenario={scenario}")
    assert red.status == 1
    said = verdicts(reports)
    assert said["0.4"] == "FAIL"
    assert {said[gate] for gate in B} == {"BLOCKED"}
    again = f"waits for 0.4 (FAIL)\n  next    pytest --gate=0.4 {' '.join(target)}"
    assert "STOP  0.4" in red.text

    blocked = suite(*target, "--gate=B.4,C.4")
    assert again in blocked.text
    assert (verdicts(reports)["B.4"], verdicts(reports)["C.4"]) == ("BLOCKED", "BLOCKED")

    mended = suite(*target, "--gate=0.4,B.4")
    assert mended.status == 0, mended.text
