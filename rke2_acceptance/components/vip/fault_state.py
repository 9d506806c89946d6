"""Reads from keepalived's journal whether a server is in the FAULT state (C.3 and `next.vip`).

Such a keepalived is active, but takes no part in the election, so the VIP cannot move to it.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from rke2_acceptance.cluster.queries.findings import Finding, Level
from rke2_acceptance.cluster.queries.host.units import format_unit_hint
from rke2_acceptance.cluster.queries.query import Observer, Query, or_unknown, query
from rke2_acceptance.cluster.queries.results import Unknown, value_or_unknown
from rke2_acceptance.components.nodes.journal import read_journal
from rke2_acceptance.components.vip.keepalived import Keepalived

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rke2_acceptance.cluster.inventory.cluster import Node
    from rke2_acceptance.components.nodes.journal import LogEntry

_UNIT: Final = "keepalived.service"
# keepalived logs little after a change of state, unless its check script keeps changing its result.
_MAX_LINES: Final = 200
# Version 1 writes `VRRP_Instance(VI_1)`, and version 2 writes `(VI_1)`.
_STATE: Final = re.compile(r"\((?P<instance>[^()\s]+)\):? Entering (?P<state>[A-Z]+) STATE")
_START: Final = re.compile(r"\b(?:Starting|Stopping|Stopped) [Kk]eepalive")


class KeepalivedState(Observer):
    """Queries of the state that keepalived has logged."""

    @query
    def is_in_fault(self, node: Node) -> Query[bool]:
        """Return whether the VIP's instance last logged FAULT. An unreadable journal says no."""
        request = self.command_on(
            node.name,
            f"sudo -n journalctl -b -u keepalived -n {_MAX_LINES} -o json --no-pager "
            "--output-fields=MESSAGE,_SYSTEMD_UNIT,_SYSTEMD_INVOCATION_ID",
        )
        result = yield request
        entries = value_or_unknown(lambda: read_journal({request: result}, request, _UNIT))
        states = {} if isinstance(entries, Unknown) else find_last_states(entries)
        if "FAULT" not in states.values():
            return False
        # Another instance, such as one for the ingress, does not decide who has the API's VIP.
        names = yield or_unknown(self.observer_for(Keepalived).vip_instances.subquery(node.name))
        if not isinstance(names, Unknown) and names:
            return any(states.get(name) == "FAULT" for name in names)
        return list(states.values())[-1] == "FAULT"


def find_last_states(entries: Sequence[LogEntry]) -> dict[str, str]:
    """Return the last state of each instance in the current invocation, with the newest last."""
    states: dict[str, str] = {}
    invocation = ""
    for entry in entries:
        text = entry.text or ""
        if entry.invocation not in {"", invocation} or _START.search(text):
            states = {}
        invocation = entry.invocation or invocation
        if match := _STATE.search(text):
            states.pop(match["instance"], None)
            states[match["instance"]] = match["state"]
    return states


def describe_fault_state(node: Node) -> Finding:
    """Build the warning that keepalived on this server is in the FAULT state."""
    return Finding(
        "keepalived is active, but has last logged `Entering FAULT STATE`, so the VIP cannot move "
        "to this server",
        where=node.name,
        level=Level.WARN,
        hint=format_unit_hint(node.name, "keepalived"),
    )
