"""Whatever has happened to a cluster, its log is safe and leads an operator to the end.

Each seed draws a sequence of 30 steps for the state machine, which asserts three things:

1. After every step, no drill has been admitted that F6, the latch or a FREEZE forbids.
2. At the end, the printed commands all pass, repeat no drill in vain, and leave nothing open.
3. At every tenth end, all views agree, with and without the checkpoint.
"""

import pytest

from selftests.advice.simulation import disconnect_hosts
from selftests.advice.state_machine import draw_sequence, find_violation, shorten_sequence

SEQUENCES = 2_000
SEQUENCES_IN_CI = 60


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
@pytest.mark.extended
def test_all_other_sequences_keep_the_invariants():
    for seed in range(SEQUENCES_IN_CI, SEQUENCES):
        check_seed(seed)
