"""Parses `--accept`, with which an operator accepts a known failure for one roll."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

import pytest

from rke2_acceptance.inventory.health_checks import CHECKS, find_check
from rke2_acceptance.inventory.installation import COMMAND_NAME
from rke2_acceptance.inventory.text import find_similar
from rke2_acceptance.session.arguments.parsing import clean_option_text, parse_required_text
from rke2_acceptance.session.rolls.procedure import ROLL

if TYPE_CHECKING:
    from collections.abc import Iterable

# An object's name may contain a colon, so a colon that is followed by a space is preferred.
_ACCEPTANCE: Final = re.compile(r"([^\s:=]+) ?(?:= ?(\S+?(?= ?: )|[^\s:]+))? ?: ?(.+)")


def parse_acceptances(values: Iterable[str]) -> dict[str, str]:
    """Return the reasons by `NAME` or `NAME=OBJECT`, or raise `UsageError`."""
    accepted = {}
    for value in values:
        text = clean_option_text(value, "--accept")
        if not (match := _ACCEPTANCE.fullmatch(text)):
            raise pytest.UsageError(
                f'--accept="{text}": expected "NAME: reason" or "NAME=OBJECT: reason"'
            )
        name, subject, reason = match.groups()
        _require_acceptable(name)
        key = f"{name}={subject}" if subject else name
        accepted[key] = parse_required_text(reason, "--accept")
    return accepted


def _require_acceptable(name: str) -> None:
    """Raise `UsageError` unless this names a health check, a finding or an acceptable gate."""
    gates = {declared.gate.id: declared for declared in ROLL.list_gates()}
    codes = [code for check in CHECKS for code in (*check.codes, f"{check.id}.unknown")]
    if name in gates and not gates[name].acceptable:
        raise pytest.UsageError(
            f"--accept: a failure of {name} cannot be accepted. {gates[name].gate.stop}"
        )
    if name not in gates and name not in codes and not find_check(name):
        similar = find_similar(name, [*gates, *codes, *(check.name for check in CHECKS)])
        raise pytest.UsageError(
            f"--accept: `{name}` is not a health check, a finding code or a gate of a roll. "
            + (f"Did you mean {similar}? " if similar else "")
            + f"`{COMMAND_NAME} list` shows their names."
        )
