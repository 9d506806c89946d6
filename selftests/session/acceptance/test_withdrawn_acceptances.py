"""`--accept='GATE: not done: REASON'`, on the simulated cluster of the state machine."""

import pytest

from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.session.arguments.acceptances import split_acceptances
from selftests.advice.commands import Command
from selftests.advice.simulation import Session, disconnect_hosts
from selftests.advice.state_machine import render_signed_part, replay

WITHDRAW = "'--accept=E.0: not done: there was no review' --operator=Grace"


@pytest.fixture
def machine(monkeypatch):
    """Return a finished cluster on which E.0 has failed and is accepted."""
    disconnect_hosts(monkeypatch)
    return replay("done", [("accept_failure", "E.0")])


def get_verdict(machine, key="E.0"):
    return machine.log.current.records[key].verdict


@pytest.mark.thorough
@pytest.mark.parametrize(
    "since",
    [("note",), ("check", "E.0", "fails"), ("lose_connection", "--gate=E.0"), ("save_checkpoint",)],
    ids=lambda step: step[0],
)
def test_the_gate_gets_its_failure_back_until_it_passes(machine, since):
    getattr(machine, since[0])(*since[1:])
    assert "it is known" in render_signed_part(machine.log)
    machine.run(WITHDRAW)
    assert get_verdict(machine) is Verdict.FAIL
    assert "acceptance withdrawn by Grace" in machine.read_status()
    assert "it is known" not in render_signed_part(machine.log)
    machine.check("E.0", "fails")
    assert get_verdict(machine) is Verdict.FAIL
    machine.assert_advice_leads_to_the_end()
    assert "nothing remains" in machine.read_status()


@pytest.mark.thorough
def test_what_passed_on_the_acceptance_unblocks_nothing_until_it_is_given_again(machine):
    machine.check("E.4")
    machine.run(WITHDRAW)
    assert not machine.get_status("E.4").is_satisfied
    assert machine.get_status("E.4").counts_as_done
    machine.accept()
    assert machine.get_status("E.4").is_satisfied


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("E.4: not done: a mistake", "no acceptance to withdraw"),
        ("E.0: not done", "needs a reason: --accept='E.0: not done: REASON'"),
        ("E.0: Not Done: REASON", "is a placeholder"),
    ],
)
def test_a_refused_withdrawal_records_nothing(machine, text, message):
    count = len(machine.world.ledger.lines)
    with pytest.raises(pytest.UsageError, match=message):
        Session(machine.world, Command.parse(f"'--accept={text}' --operator=Ada")).execute()
    assert len(machine.world.ledger.lines) == count


@pytest.mark.thorough
def test_a_sentence_that_starts_with_the_words_is_a_reason(machine):
    run = machine.run("'--accept=E.0: not done by us, but reviewed' --operator=Ada")
    assert get_verdict(machine) is Verdict.ACCEPTED
    assert "to withdraw it, use --accept=" in "".join(run.notes)


@pytest.mark.thorough
def test_a_lost_connection_is_open_again_and_keeps_the_pass_before_it(monkeypatch):
    disconnect_hosts(monkeypatch)
    steps = [("lose_connection", "--gate=0.6"), ("accept",), ("withdraw_acceptance", 0)]
    status = replay("adopted", steps).get_status("0.6")
    assert (status.record.verdict, status.unreached.verdict) == (Verdict.PASS, Verdict.UNKNOWN)


def test_the_words_never_accept_an_obstacle_of_a_roll():
    with pytest.raises(pytest.UsageError, match="withdraws only"):
        split_acceptances(["H6: not done: there is no tape"], str)
    assert split_acceptances(["H6: not done yet"], str) == {"H6": "not done yet"}
