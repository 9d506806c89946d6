"""Short sequences of the state machine: refused drills, and logs that once led nowhere."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from rke2_acceptance.cluster.queries.milestones import HEALTH_BEFORE, LOCKING, RUNNING_TEST
from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError, Verdict
from rke2_acceptance.drills.locks import StopRequestedError
from rke2_acceptance.procedures.gates import get_gate
from rke2_acceptance.records.applylog.declarations import DIGEST_FACT
from rke2_acceptance.records.applylog.record import REFUSED_FACT, LineKind
from rke2_acceptance.records.report.cards import build_problem_cards
from rke2_acceptance.records.standing.decision import compute_standing
from rke2_acceptance.records.standing.remaining import list_remaining_steps
from rke2_acceptance.session.order.refused_drills import keeps_earlier_verdict
from rke2_acceptance.session.outcomes import GateAttempt, NotRunError
from selftests.advice.simulation import disconnect_hosts
from selftests.advice.state_machine import ADOPTIONS, format_views, replay
from selftests.records.applylog.log_builder import AT, LogBuilder

SERVER_CHECKS = "--gate=C.1,C.2,C.3,C.4"
UNHEALTHY = CheckFailedError("the cluster is unhealthy")


@pytest.fixture(autouse=True)
def _simulated_hosts(monkeypatch):
    disconnect_hosts(monkeypatch)


@pytest.mark.parametrize(
    ("gate_id", "further_checks"), [("C.5", ""), ("W-2", ",D2.nodes,D2.agents")]
)
def test_a_refusal_keeps_the_pass_and_is_open_until_it_is_checked(gate_id, further_checks):
    machine = replay("done", [])
    run = machine.run(f"--gate={gate_id} --authorize=Grace", {gate_id: "is refused"})
    assert run.verdicts[gate_id] is Verdict.FAIL
    assert machine.log.current.records[gate_id].verdict is Verdict.PASS
    command = f"pytest {SERVER_CHECKS}{further_checks}"
    assert build_problem_cards(run.records, machine.log)[0].follow_up["re-run"] == [command]

    machine.check("C.2")
    status, done = format_views(machine.log, AT)
    assert status.endswith(f"next: {command}")
    assert "NOT complete" in done

    machine.follow_advice()
    status, _ = format_views(machine.log, AT)
    assert "nothing remains" in status


def test_the_restore_test_waits_until_a_refusal_is_cleared():
    machine = replay("before F6", [("drill", "C.5", "is refused"), ("drill", "F6-3")])
    assert machine.log.latest_records["F6-3"].verdict is Verdict.BLOCKED
    machine.run(SERVER_CHECKS)
    machine.drill("F6-3")
    assert machine.log.latest_records["F6-3"].verdict is Verdict.PASS


def test_a_failed_restore_test_needs_the_lead_once_workers_have_joined():
    machine = replay("before F6", [("drill", "F6-2", "is refused"), ("join_workers_early",)])
    assert machine.read_next_step().endswith("but this one has workers; call the lead")


@pytest.mark.parametrize(
    ("start", "gate_id", "outcome"),
    [
        ("before F6", "F6-2", "is killed"),
        ("after F6", "F6-3", "is killed"),
        ("after F6", "F6-2R", "meets an obstacle"),
    ],
)
def test_an_unfinished_restore_test_needs_the_lead_once_workers_have_joined(
    start, gate_id, outcome
):
    machine = replay(start, [("drill", gate_id, outcome), ("end_freeze",), ("join_workers_early",)])
    machine.assert_advice_leads_to_the_end()
    assert machine.read_next_step().startswith(f"STOP: {gate_id} was left unfinished")


@pytest.mark.thorough
def test_an_accepted_gate_is_repaired_before_the_restore_test_continues():
    steps = [
        ("drill", "F6-2", "is killed"),
        ("drill", "C.6", "fails"),
        ("follow_advice",),
        ("check", "0.6", "is inconclusive"),
        ("drill", "F6-2R", "is killed"),
        ("accept",),
    ]
    machine = replay("after F6", steps)
    assert machine.log.current.records["0.6"].verdict is Verdict.ACCEPTED
    machine.assert_advice_leads_to_the_end()
    assert machine.log.current.records["0.6"].verdict is Verdict.PASS


def test_a_later_gate_is_accepted_only_once_the_restore_test_has_passed_again():
    acceptance = "'--accept=E.0: it is known' --operator=Ada"
    machine = replay("after F6", [("check", "E.0", "fails")])
    machine.run("--gate=F6-2R --authorize=Grace", {"F6-2R": "is refused"})
    machine.run(acceptance)
    assert machine.log.current.records["E.0"].verdict is Verdict.FAIL

    machine.follow_advice()
    machine.run(acceptance)
    assert machine.log.current.records["E.0"].verdict is Verdict.ACCEPTED


@pytest.mark.parametrize(
    ("outcome", "selection"),
    [("is killed", "-m gate_e"), ("fails", "-m destructive --authorize=Grace")],
)
def test_a_blocked_gate_advises_no_adoption_that_would_be_blocked(outcome, selection):
    machine = replay("running", [("run", "-m gate_b"), ("run", "-m gate_c")])
    assert "--adopt=c," in machine.run(selection).records[0].summary

    machine.drill("C.5", outcome)
    machine.end_freeze()
    summary = machine.run(selection).records[0].summary
    assert "--adopt" not in summary
    assert "so it cannot be adopted" in summary
    machine.assert_advice_leads_to_the_end()


def list_printed_commands(machine):
    """Return the commands in the numbered list of `status`."""
    steps = list_remaining_steps(compute_standing(machine.log), machine.log)
    return [step.step for step in steps]


@pytest.mark.parametrize("start", ["after F6", "done"])
def test_no_drill_is_listed_only_because_the_cluster_was_unreachable(start):
    machine = replay(start, [])
    machine.world.is_frozen = True
    machine.check("0.7")
    assert not any("--authorize" in command for command in list_printed_commands(machine))


def test_a_lost_connection_does_not_hide_the_lock_of_a_killed_drill():
    steps = [("drill", "C.5", "is killed"), ("check", "C.2"), ("lose_connection", "--gate=C.2")]
    assert "--release-lock" in replay("before F6", steps).read_next_step()


def test_the_advice_after_a_cancelled_drill_outlasts_the_recent_lines():
    steps = [("drill", "C.5", "fails"), ("save_checkpoint",), ("drill", "C.5", "is cancelled")]
    machine = replay("before F6", [*steps, *[("run", "-m gate_b")] * 3])
    assert machine.read_next_step() == "pytest --gate=C.5 --authorize=NAME"


def test_the_drills_of_the_restore_test_are_listed_once():
    machine = replay("before F6", [("drill", "F6-3", "is refused")])
    commands = list_printed_commands(machine)
    assert commands[:2] == ["pytest -m destructive --authorize=NAME", "pytest --gate=E.0"]


def test_an_acceptance_lasts_while_the_same_failure_is_found():
    failure = ("check", "E.0", "fails")
    machine = replay("done", [failure, ("accept",), failure])
    assert machine.log.current.records["E.0"].verdict is Verdict.ACCEPTED


def test_a_corrected_adoption_needs_no_new_outage():
    machine = replay("adopted", [("correct_adoption",)])
    assert machine.log.current.records["F6-2R"].seq > machine.log.current.records["C.6"].seq
    assert machine.read_next_step() is None


@pytest.mark.parametrize(("steps", "is_due"), [([], False), ([("correct_adoption",)], True)])
def test_only_an_adoption_after_a_restore_by_hand_needs_a_new_outage(steps, is_due):
    machine = replay("adopted", [("restore_by_hand",), *steps])
    assert ("pytest --gate=C.6 --authorize=NAME" in list_printed_commands(machine)) is is_due


@pytest.mark.parametrize("gate_id", ["0.3", "F0.apply"])
def test_a_withdrawal_makes_only_its_own_gate_due(gate_id):
    machine = replay("done", [("withdraw", gate_id)])
    (command,) = list_printed_commands(machine)
    assert f"--attest={gate_id}=TEXT" in command


@pytest.mark.thorough
@pytest.mark.parametrize("outcome", ["is finished", "keeps the data"])
def test_only_a_restored_snapshot_completes_a_cluster_whose_restore_test_was_not_done(outcome):
    machine = replay("adopted", [("restore_with_gates", outcome)])
    machine.assert_advice_leads_to_the_end()
    assert ("nothing remains" in machine.read_status()) is (outcome == "is finished")


def is_kept(gate, steps=(), earlier="PASS", *, has_own_change=False, **fields):
    """Return whether a drill that has logged these steps keeps its earlier verdict."""
    story = LogBuilder().bind().decide(gate.id, earlier)
    for title, state in [(LOCKING, "sending"), *steps]:
        story.add(LineKind.STEP, gate=gate.id, step=title, state=state)
    run = SimpleNamespace(
        graph=story.log.build_graph(),
        ledger=SimpleNamespace(run="one", read=lambda: story.log),
        drill_activity=SimpleNamespace(may_have_left_changes=has_own_change),
    )
    fields.setdefault("errors", {"call": UNHEALTHY})
    attempt = GateAttempt(gate, None, gate.id, AT, drill_admitted=True, **fields)
    return keeps_earlier_verdict(run, attempt)


def test_only_a_refusal_before_any_change_and_outside_f6_keeps_the_verdict():
    drill = get_gate("C.5")
    assert is_kept(drill)
    assert is_kept(drill, earlier="ATTESTED", errors={"call": InconclusiveError("no answer")})
    assert not is_kept(get_gate("F6-2"))
    assert not is_kept(drill, earlier="FAIL")
    assert not is_kept(drill, [("stop keepalived", "sending")])
    assert not is_kept(drill, interrupted=True)
    assert not is_kept(drill, facts={DIGEST_FACT: "edited"})
    assert not is_kept(drill, errors={"call": StopRequestedError("a colleague stopped it")})
    assert not is_kept(drill, errors={"call": UNHEALTHY, "teardown": UNHEALTHY})
    assert not is_kept(drill, errors={})


def test_a_users_drill_keeps_its_verdict_only_if_the_suite_has_refused_it():
    drill = replace(get_gate("C.5"), declared_at="test_own.py:1")
    steps = [(RUNNING_TEST, "sending"), (HEALTH_BEFORE, "failed")]
    assert is_kept(drill, steps)
    assert is_kept(drill, steps[:1], not_run=NotRunError(Verdict.BLOCKED, "etcd has no spare"))
    assert not is_kept(drill, steps[:1])
    assert not is_kept(drill, steps, has_own_change=True)


@pytest.mark.parametrize("starts", [1, 2])
def test_a_refusal_takes_back_only_its_own_start_of_a_users_drill(starts):
    story = LogBuilder().bind().decide("ops.1")
    passed_seq = story.lines[-1].seq
    for _ in range(starts):
        story.add(LineKind.STEP, gate="ops.1", step=RUNNING_TEST, state="sending")
    story.decide("ops.1", "BLOCKED", **{REFUSED_FACT: True})
    has_started_again = story.log.current.change_seqs["ops.1"] > passed_seq
    assert has_started_again == (starts == 2)


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("start", "steps"),
    [
        ("done", [("drill", "C.5", "fails")]),
        ("done", [("drill", "W-1", "is killed")]),
        ("done", [("drill", "G.9", "is refused")]),
        ("adopted", [("drill", "G.9", "is refused"), ("restore_by_hand",)]),
        ("before F6", [("check", "C.3", "fails"), ("check", "0.7", "is inconclusive")]),
        ("before F6", [("drill", "F6-3", "is killed")]),
        ("done", [("check", "F6-1", "fails")]),
        ("before F6", [("drill", "F6-2R", "meets an obstacle"), ("join_workers_early",)]),
        ("adopted", [("drill", "C.5", "is killed"), ("restore_by_hand",)]),
        ("adopted", [("add_worker",), ("drill", "G.9", "is not undone"), ("check", "D.4")]),
        ("before F6", [("drill", "F6-2", "is refused")]),
        ("before F6", [("drill", "F6-2", "is refused"), ("drill", "C.6", "is refused")]),
        ("before F6", [("drill", "F6-3", "fails"), ("adopt", ADOPTIONS[0])]),
        ("before F6", [("join_workers_early",), ("follow_advice",)]),
        ("after F6", [("check", "0.3", "is inconclusive"), ("accept",), ("restore_by_hand",)]),
        (
            "before F6",
            [
                ("drill", "F6-3", "fails"),
                ("check", "0.7", "fails"),
                ("check", "0.6", "is inconclusive"),
                ("adopt", ADOPTIONS[2]),
            ],
        ),
        (
            "before F6",
            [
                ("drill", "F6-2R", "is killed"),
                ("drill", "F6-3", "is interrupted"),
                ("restore_by_hand",),
                ("adopt", ADOPTIONS[1]),
            ],
        ),
        ("running", [("run", "-m gate_b"), ("run", "-m gate_c"), ("drill", "C.5", "is killed")]),
        (
            "running",
            [
                ("run", "-m gate_b"),
                ("run", "-m gate_c"),
                ("drill", "C.5", "is refused"),
                ("restore_by_hand",),
            ],
        ),
        (
            "running",
            [("adopt", ADOPTIONS[4]), ("adopt", ADOPTIONS[1]), ("drill", "W-1", "is killed")],
        ),
    ],
)
def test_the_advice_leads_to_the_end(start, steps):
    machine = replay(start, steps)
    machine.assert_advice_leads_to_the_end()
    assert machine.read_next_step() is None
