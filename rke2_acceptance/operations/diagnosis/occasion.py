"""What the operator is doing while a repair is advised."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from rke2_acceptance.procedures.rolls.state import Roll


@dataclass(frozen=True, slots=True)
class Occasion:
    """The procedure, if any, during which a repair would be carried out.

    Attributes:
        is_bring_up: Whether a gate of a phase has failed, and no restore is open.
        is_founding: Whether only the first server is due in that phase, and no other has joined.
        roll: The open upgrade or maintenance.
    """

    is_bring_up: bool = False
    is_founding: bool = False
    roll: Roll | None = None


ROUTINE: Final = Occasion()
"""The occasion of a run that is no part of a bring-up or a roll."""
