"""Describes what a suggested command would disrupt, to warn the operator who runs it."""

import re
from collections.abc import Iterable, Iterator
from typing import Final

from rke2_acceptance.procedures import gates
from rke2_acceptance.records.applylog.escaping import to_single_line

# The forms in which the suite prints a command that authorizes something.
_AUTHORIZING_COMMAND: Final = re.compile(
    r" (?:-m (?P<marker>\w+)|(?:--gate=|run )(?P<ids>\S+)|(?P<watch>watch)) --authorize="
)


def describe_drill_impact(gate: gates.Gate) -> str:
    """Return what a drill disrupts. Of a user's drill, only its title is known."""
    return gate.impact or f'runs your drill "{to_single_line(gate.title)}"'


def describe_impact(lines: Iterable[str]) -> str:
    """Return what the commands in these lines disrupt, or an empty string if they disrupt nothing.

    An example is `stops one server (F6-2, F6-2R); takes the API down and resets etcd (F6-3)`.
    """
    ids_by_impact: dict[str, dict[str, None]] = {}
    for match in _AUTHORIZING_COMMAND.finditer("\n".join(lines)):
        if match["watch"]:
            ids_by_impact["upgrades and restarts the remaining nodes"] = {}
        for gate in _list_selected_gates(match):
            if gate.drill:
                ids_by_impact.setdefault(describe_drill_impact(gate), {})[gate.id] = None
    return "; ".join(
        f"{impact} ({', '.join(ids)})" if ids else impact for impact, ids in ids_by_impact.items()
    )


def _list_selected_gates(command: re.Match[str]) -> Iterator[gates.Gate]:
    """Yield the gates that the command selects by their ids or by the marker of their phase."""
    ids = (command["ids"] or "").split(",")
    for gate in gates.list_gates():
        markers = (gate.phase.marker, gates.get_rules(gate.id).whole_steps.get(gate.phase, ""))
        if gate.id in ids or command["marker"] in markers:
            yield gate
