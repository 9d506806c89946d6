"""Whatever has happened to a cluster, its log is safe and leads an operator to the end.

Each seed draws a sequence of 30 steps for the state machine, which asserts these things:

1. No drill is admitted that F6, the latch, a FREEZE or an open restore forbids.
2. A withdrawal changes only its own gate, and no outage from before a restore proves an
   adoption of F6-2R after it.
3. At the end, the commands that `status` prints all pass, repeat no drill in vain, and leave
   nothing open. A gated restore meets its rows only if it has brought a snapshot back.
4. After each step, all views agree about each row, and the page's first screen quotes nothing that
   was superseded. No row rests on a reading from before a roll that has upgraded or replaced its
   node, and an approval names the rows that have changed. A rebuilt cluster gets a new one's steps.
5. At every tenth end, a checkpoint changes no view.

A failure prints its sequence. Add that to `test_dead_ends.py`.
"""

import pytest

from rke2_acceptance.records.report.remaining import format_remaining_steps
from rke2_acceptance.records.standing.decision import compute_standing
from selftests.advice.simulation import disconnect_hosts
from selftests.advice.state_machine import draw_sequence, find_violation, replay, shorten_sequence

SEQUENCES = 2_000
SEQUENCES_IN_CI = 60
SEQUENCES_IN_A_PART = 970


@pytest.fixture(autouse=True)
def _simulated_hosts(monkeypatch):
    disconnect_hosts(monkeypatch)


def check_seed(seed):
    """Fail with a shortened sequence if the seed's own sequence breaks an invariant."""
    start, steps = draw_sequence(seed)

    def get_violation(candidate):
        return find_violation(start, candidate, compares_views=seed % 10 == 0)

    if get_violation(steps):
        shortest = shorten_sequence(steps, get_violation)
        pytest.fail(f"seed {seed}: {get_violation(shortest)}\n{start!r}, {shortest}")


@pytest.mark.thorough
def test_the_first_sequences_keep_the_invariants():
    for seed in range(SEQUENCES_IN_CI):
        check_seed(seed)


@pytest.mark.thorough
def test_a_failed_gate_waits_for_the_rest_of_a_skipped_phase_that_has_since_begun():
    steps = [
        ("follow_advice",),
        ("adopt", "'--adopt=c=not done: Ada, no time'"),
        ("follow_advice",),
        ("follow_advice",),
        ("check", "F1.a"),
        ("run", "--gate=W-1 --authorize=Grace"),
    ]
    assert find_violation("running", steps, compares_views=False) == ""


@pytest.mark.thorough
def test_a_rebuilt_cluster_inherits_no_gate_that_was_not_done():
    adoption = "'--adopt=b,c,e,d,d2=Ada: the operations log' '--adopt=f6=not done: Ada, no time'"
    steps = [("adopt", adoption), ("wipe_and_rebuild",)]
    assert find_violation("done", steps, compares_views=False) == ""


@pytest.mark.thorough
@pytest.mark.parametrize("roll", [("upgrade", "abandoned"), ("replace_with_roll", 0)])
def test_a_restore_right_after_a_roll_meets_its_row(roll):
    steps = [roll, ("restore_with_gates", "is finished")]
    assert find_violation("running", steps, compares_views=False) == ""


@pytest.mark.thorough
def test_an_accepted_sign_off_of_a_later_phase_does_not_block_the_restore_test():
    steps = [("wipe_and_rebuild",), ("withdraw", "F1.b"), ("accept_failure", "B.8")]
    assert find_violation("adopted", steps, compares_views=False) == ""


@pytest.mark.thorough
def test_a_failed_drill_waits_until_a_cluster_with_a_new_server_is_identified():
    steps = [
        ("drill", "C.5", "is not undone"),
        ("replace_with_roll", 4),
        ("lose_connection", "--gate=0.1"),
    ]
    assert find_violation("before F6", steps, compares_views=False) == ""


@pytest.mark.thorough
@pytest.mark.parametrize("roll", [("upgrade",), ("replace_with_roll", 1), ("replace_with_roll", 4)])
def test_one_command_leads_back_to_done_after_a_roll(roll):
    assert replay("done", [roll]).read_next_step() is not None
    assert replay("done", [roll, ("follow_advice",)]).read_next_step() is None


@pytest.mark.thorough
def test_a_long_log_takes_no_repeated_attestation_for_a_change_since_an_approval():
    steps = [
        ("approve",),
        ("run", "-m gate_0"),
        ("save_checkpoint",),
        ("drill", "C.6", "is refused"),
    ]
    assert find_violation("done", steps, compares_views=True) == ""


@pytest.mark.thorough
def test_the_step_after_a_replacement_is_headed_by_all_of_its_phases():
    log = replay("done", [("replace_with_roll", 1), ("withdraw", "0.3")]).log
    lines = format_remaining_steps(compute_standing(log), log, is_brief=False)
    assert "phases B, C, D, D2 and F" in list(lines)


# In two parts, the sequences use two cores.
@pytest.mark.thorough
@pytest.mark.extended
@pytest.mark.parametrize("first", range(SEQUENCES_IN_CI, SEQUENCES, SEQUENCES_IN_A_PART))
def test_all_other_sequences_keep_the_invariants(first):
    for seed in range(first, first + SEQUENCES_IN_A_PART):
        check_seed(seed)
