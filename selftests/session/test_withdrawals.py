"""`--attest='GATE=not done: REASON'` withdraws an attestation, and changes no other verdict."""

import json
import re

import pytest

from rke2_acceptance.common.findings.verdicts import InconclusiveError, Verdict
from rke2_acceptance.procedures.gates import GATES, Phase, get_gate
from rke2_acceptance.records.applylog.record import LOST_CONNECTION_FIELD, LineKind
from rke2_acceptance.records.applylog.state.acceptances import find_applied_plan
from rke2_acceptance.records.applylog.state.done_progress import compute_done_progress
from rke2_acceptance.session.order import attesting, withdrawals
from rke2_acceptance.session.order.earlier_runs import list_gate_history
from rke2_acceptance.session.outcomes import GateAttempt, NotRunError
from selftests.components.ceph.ceph import cluster_with_rbd_host
from selftests.passed import pass_all_before
from selftests.records.applylog.log_builder import AT, IDENTITY, LogBuilder, build_record
from selftests.session.suite import log_lines, suite, verdicts

WITHDRAWN = {"withdrawn": {"name": "Ada", "text": "the wrong page", "at": "2026-11-30T03:04:05Z"}}
WITHDRAWABLE_IDS = [
    gate.id
    for gate in GATES
    if gate.is_satisfied_by(Verdict.ATTESTED) and not gate.drill and gate.phase is not Phase.F6
]


@pytest.mark.parametrize("text", ["not done: a typo", " Not  Done : a typo", "NOT DONE:a typo"])
def test_the_reason_follows_the_colon(text):
    parsed = attesting.parse_attest_options([f"0.3={text}"])["0.3"]
    assert withdrawals.is_withdrawal(parsed)
    assert withdrawals.parse_reason("0.3", parsed) == "a typo"


@pytest.mark.parametrize("text", ["seen; not done: nothing", "not done by hand: Ansible did it"])
def test_any_other_text_is_an_attestation(text):
    assert not withdrawals.is_withdrawal(attesting.parse_attest_options([f"0.3={text}"])["0.3"])


def test_an_attestation_that_reads_like_a_withdrawal_gets_a_note():
    texts = {"0.3": "not done yet", "0.6": "seen"}
    (note,) = withdrawals.describe_ambiguous_statements(texts)
    assert note.endswith("--attest='0.3=not done: REASON'")


@pytest.mark.parametrize(
    ("value", "message"),
    [
        ("0.3=not done", "needs a reason"),
        ("0.3=not done: ", "needs a reason"),
        ("0.3=not done, see: the ticket", "needs a reason"),
        ("0.3=not done: ?", "no letter or digit"),
        ("0.3=not done: REASON", "is a placeholder"),
        ("B.1=not done: a typo", "measured, not attested"),
        ("C.5=not done: a typo", "--adopt=c=not done"),
        ("W-1=not done: a typo", "--adopt=w=not done"),
        ("P1=not done: a typo", "--adopt=f6=not done"),
        ("P4=not done: a typo", "--adopt=f6=not done"),
        ("F6-3.journal=not done: a typo", "--adopt=f6=not done"),
    ],
)
def test_invalid_withdrawals_are_rejected(value, message):
    with pytest.raises(pytest.UsageError, match=re.escape(message)):
        attesting.parse_attest_options([value])


def test_an_adoption_is_not_advised_for_a_phase_that_refuses_it():
    with pytest.raises(pytest.UsageError, match="is a drill") as raised:
        attesting.parse_attest_options(["G.9=not done: a typo"])
    assert "--adopt" not in str(raised.value)


def test_a_statement_can_be_withdrawn_after_the_gate_has_become_measurable():
    texts = {"F2.d": "not done: the wrong pool"}
    attesting.require_statements_usable(texts, {"F2.d"}, cluster_with_rbd_host())
    with pytest.raises(pytest.UsageError, match="is not selected"):
        attesting.require_statements_usable(texts, set(), cluster_with_rbd_host())


@pytest.mark.parametrize("later", [None, "PASS", "FAIL", "UNKNOWN"])
def test_only_an_attestation_can_be_withdrawn(later):
    story = LogBuilder().bind()
    if later:
        story.decide("G.3", "ATTESTED").decide("G.3", later)
    message = f"G.3 is {later}" if later else "G.3 has no verdict"
    with pytest.raises(pytest.UsageError, match=message):
        withdrawals.require_attested("G.3", ["G.3"], story.log)


def test_neither_a_blocked_run_nor_a_lost_connection_protects_an_attestation():
    story = LogBuilder().bind().decide("G.3", "ATTESTED").decide("G.3", "BLOCKED")
    lost = build_record("G.3", "UNKNOWN", found={LOST_CONNECTION_FIELD: True})
    story.add(LineKind.GATE, identity=IDENTITY, **lost.to_fields())
    withdrawals.require_attested("G.3", ["G.3"], story.log)
    assert not story.decide("G.3", "UNKNOWN", **WITHDRAWN).log.current.displaced


def test_a_host_with_another_verdict_keeps_it():
    gate = get_gate("G.3")
    log = LogBuilder().bind().decide("G.3[a]", "ATTESTED").decide("G.3[b]", "FAIL").log
    withdrawals.require_attested("G.3", ["G.3[a]", "G.3[b]"], log)
    withdrawal = attesting.create_statement("G.3", "a typo", "Ada")
    missing = attesting.missing_statement_error(gate)
    for key, error in (("G.3[a]", InconclusiveError), ("G.3[b]", NotRunError)):
        with pytest.raises(error):
            withdrawals.withdraw(GateAttempt(gate, None, key, AT), withdrawal, missing, log)


@pytest.mark.parametrize("gate_id", WITHDRAWABLE_IDS)
def test_a_withdrawal_opens_only_its_own_gate(gate_id):
    story = LogBuilder().accept().decide(gate_id, "ATTESTED")
    story.decide(gate_id, "UNKNOWN", identity=None, **WITHDRAWN)
    assert [proof.key for proof in compute_done_progress(story.log).unsatisfied] == [gate_id]


def test_a_gates_history_loses_its_attestations_and_keeps_its_measurements():
    story = LogBuilder().bind().decide("G.3", run=1).decide("G.3", "ATTESTED", run=2)
    story.decide("G.3", "UNKNOWN", identity=None, **WITHDRAWN).decide("G.3", "ATTESTED", run=3)
    assert list_gate_history(story.lines, "G.3", IDENTITY) == [{"run": 1}, {"run": 3}]


def test_the_applied_plan_is_still_remembered():
    story = LogBuilder().bind().decide("F0.plan", plan={"sha256": "ab"})
    story.decide("F0.apply", "ATTESTED").decide("F0.apply", "UNKNOWN", **WITHDRAWN)
    assert find_applied_plan(story.log, "F0.plan", "F0.apply", IDENTITY)["sha256"] == "ab"


@pytest.mark.thorough
def test_a_blocked_gate_is_withdrawn_while_the_cluster_is_out_of_reach(tmp_path):
    pass_all_before(tmp_path, Phase.G)
    options = ("--lab", f"--reports={tmp_path}", "--gate=F1.b", "--operator=Ada")
    withdrawal = "--attest=F1.b=not done: I asked the wrong team"
    assert suite(*options, "--attest=F1.b=the Ceph team").status == 0
    scenario = tmp_path / "down.yaml"
    scenario.write_text(json.dumps({"name": "down", "faults": ["bastion-down"]}))
    result = suite(*options, withdrawal, f"--scenario={scenario}")
    assert result.status == 1
    assert "Ada withdrew the attestation: I asked the wrong team" in result.text
    assert verdicts(tmp_path) == {"F1.b": "UNKNOWN"}
    line = [line for line in log_lines(tmp_path) if line["kind"] == "gate"][-1]
    assert line["found"]["findings"][0]["code"] == "sign-off-required"
    assert line["facts"]["withdrawn"]["name"] == "Ada"
    assert "Manual sign-off required" in suite(*options).text
