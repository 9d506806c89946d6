"""The next step of a log, as the tests compare it."""

from rke2_acceptance.records.standing.decision import compute_standing


def get_next_step(log):
    """Return the step that `status` prints last, or None if nothing is due."""
    advice = compute_standing(log).next_step
    return advice.step if advice else None
