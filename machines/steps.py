"""The steps of a stage, which the acceptance run counts and prints."""

from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager

type Step = Callable[[str], AbstractContextManager[None]]
"""Counts and prints the result of the enclosed step, which has the given name."""


def run_until_failure[Subject](
    step: Step,
    actions: Mapping[str, Callable[[Subject], None]],
    subject: Subject,
    prefix: str = "",
) -> bool:
    """Run each action on the subject as a step until one fails, and return whether all passed."""
    for name, action in actions.items():
        passed = False
        with step(prefix + name):
            action(subject)
            passed = True
        if not passed:
            return False
    return True
