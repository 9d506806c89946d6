"""The steps of a stage, which the acceptance run counts and prints."""

from __future__ import annotations

from typing import TYPE_CHECKING, TypeAlias, TypeVar

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping
    from contextlib import AbstractContextManager

_Subject = TypeVar("_Subject")

Step: TypeAlias = "Callable[[str], AbstractContextManager[None]]"
"""Counts and prints the result of the enclosed step, which has the given name."""


def run_until_failure(
    step: Step,
    actions: Mapping[str, Callable[[_Subject], None]],
    subject: _Subject,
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
