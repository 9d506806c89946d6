"""Reads what a roll has saved about a node from before its maintenance."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding

if TYPE_CHECKING:
    from rke2_acceptance.roll_checks.context import RollContext

SAVED_STATE: Final = "node_states"
"""The key of the facts that have the saved values of each node."""


def get_saved(roll: RollContext, key: str, *, at_opening: bool = False) -> Any:
    """Return a value from when the node was reserved, or else from when the roll was opened.

    Raises:
        InconclusiveError: The value was never saved, so no change can be proved.
    """
    name = roll.node.name
    reservation = None if at_opening else roll.state.nodes[name].reservation
    for facts in (reservation.data.get("facts", {}) if reservation else {}, roll.state.facts):
        if key in (state := facts.get(SAVED_STATE, {}).get(name, {})):
            return state[key]
    observed = f"the roll has not saved its `{key}`, so there is nothing to compare with"
    hint = "abandon this roll, and open a new one"
    raise InconclusiveError(Finding(observed, where=name, hint=hint))
