"""Says in a few words what a roll is, and how far it has come."""

from typing import Final

from rke2_acceptance.common.messages.text import (
    format_count,
    format_first_names,
)
from rke2_acceptance.procedures.rolls.events import RollKind
from rke2_acceptance.procedures.rolls.state import NodeStatus
from rke2_acceptance.records.applylog.escaping import to_single_line
lazy from rke2_acceptance.procedures.rolls.state import Roll

_MAX_NAMES: Final = 8


def format_roll_title(roll: Roll) -> str:
    """Return a name such as `upgrade to v1.36.4+rke2r1` or `maintenance (reboot)`."""
    if roll.kind is RollKind.UPGRADE:
        return to_single_line(f"upgrade to {roll.target}")
    return f"maintenance ({roll.kind})"


def format_progress(roll: Roll) -> str:
    """Return how far the roll has come, such as `open, 2 of 6 nodes passed`."""
    state = "open" if roll.is_open else roll.events[-1].type.value
    passed = len(roll.list_nodes(NodeStatus.PASSED))
    skipped = f", {format_first_names(list(roll.skipped), _MAX_NAMES)} skipped"
    progress = f"{state}, {passed} of {format_count(len(roll.nodes), 'node')} passed"
    return to_single_line(progress + skipped) if roll.skipped else progress


def describe_roll(roll: Roll) -> str:
    """Return a text such as `maintenance (reboot) is open: 2 of 6 nodes passed`."""
    return f"{format_roll_title(roll)} is {format_progress(roll).replace(',', ':', 1)}"
