"""Parses the values of `--accept` that name a gate of a roll, in a roll or in a run of drills."""

import re
from collections.abc import Callable, Iterable
from typing import Final

import pytest

from rke2_acceptance.procedures.model.run_kinds import list_shared_options
from rke2_acceptance.session.arguments.parsing import clean_option_text, parse_masked_text
from rke2_acceptance.session.rolls.options import parse_marker
lazy from rke2_acceptance.operations.disruption.policy import ACCEPTABLE

# An object's name may contain a colon, so a colon that is followed by a space is preferred.
_ACCEPTANCE: Final = re.compile(r"([^\s:=]+) ?(?:= ?(\S+?(?= ?: )|[^\s:]+))? ?: ?(.+)")


def split_acceptances(
    values: Iterable[str], require_acceptable: Callable[[str], None]
) -> dict[str, str]:
    """Return the reasons by `NAME` or `NAME=OBJECT`, or raise `UsageError`."""
    accepted = {}
    for value in values:
        text = clean_option_text(value, "--accept")
        if not (match := _ACCEPTANCE.fullmatch(text)):
            raise pytest.UsageError(
                f'--accept="{text}": expected "NAME: reason" or "NAME=OBJECT: reason"'
            )
        name, subject, reason = match.groups()
        require_acceptable(name)
        require_no_withdrawal(name, reason)
        key = f"{name}={subject}" if subject else name
        accepted[key] = parse_masked_text(reason, "--accept")
    return accepted


def require_no_withdrawal(name: str, reason: str) -> None:
    """Raise `UsageError` for the words that withdraw a gate's acceptance, which would give one."""
    if re.match("not done ?:", reason, re.IGNORECASE):
        raise pytest.UsageError(
            f"--accept: `not done` withdraws only the acceptance of a runbook's gate, and {name} "
            "is none. Leave the option out, or give the reason why you accept it."
        )


def accepts_for_drills(config: pytest.Config) -> bool:
    """Return whether `--accept` would be about the obstacles to this run's drills."""
    option = config.option
    if parse_marker(option.markexpr) or "--accept" in list_shared_options(option.markexpr):
        return False
    return bool(option.authorize or option.plan)


def read_drill_acceptances(config: pytest.Config) -> dict[str, str]:
    """Return the obstacles that this run's drills accept, or raise `UsageError`."""
    values = config.option.rke2_accept if accepts_for_drills(config) else None
    return split_acceptances(values or (), _require_acceptable_in_drill)


def _require_acceptable_in_drill(name: str) -> None:
    """Raise `UsageError` unless a drill can accept the obstacle with this id."""
    if name not in ACCEPTABLE:
        raise pytest.UsageError(
            f"--accept: a drill cannot accept `{name}`. It can accept {', '.join(ACCEPTABLE)}."
        )
