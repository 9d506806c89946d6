"""Decides from keepalived's journal whether a server is in the FAULT state (C.3, C.5, `next.vip`).

Such a keepalived is active, but takes no part in the election, so the VIP cannot move to it. If its
check script has failed ever since it started, it is in that state without having logged any.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from rke2_acceptance.cluster.queries.findings import Diagnose, Finding, Level
from rke2_acceptance.cluster.queries.host.units import format_unit_hint

if TYPE_CHECKING:
    from collections.abc import Container, Sequence

    from rke2_acceptance.cluster.inventory.cluster import Node
    from rke2_acceptance.components.nodes.journal import LogEntry
    from rke2_acceptance.components.vip.keepalived_config import KeepalivedConfig, VrrpInstance

# keepalived logs little after a change of state, unless its check script keeps changing its result.
JOURNAL_COMMAND: Final = (
    "sudo -n journalctl -b -u keepalived -n 200 -o json --no-pager "
    "--output-fields=MESSAGE,_SYSTEMD_UNIT,_SYSTEMD_INVOCATION_ID"
)
# Version 1 writes `VRRP_Instance(VI_1)`, and version 2 writes `(VI_1)`.
_STATE: Final = re.compile(r"(?i)\((?P<instance>[^()\s]+)\):? entering (?P<state>[a-z]+) state")
_SCRIPT_RESULT: Final = re.compile(
    r"VRRP_Script\((?P<script>[^()\s]+)\) (?:(?P<failure>failed|timed[ _]out)|succeeded)"
)
_START: Final = re.compile(r"\b(?:Starting|Stopping|Stopped) [Kk]eepalive")


def list_lines_since_start(entries: Sequence[LogEntry]) -> list[str]:
    """Return the lines of keepalived's current invocation."""
    lines: list[str] = []
    invocation = ""
    for entry in entries:
        text = entry.text or ""
        if entry.invocation not in {"", invocation} or _START.search(text):
            lines = []
        invocation = entry.invocation or invocation
        lines.append(text)
    return lines


def find_last_states(entries: Sequence[LogEntry]) -> dict[str, str]:
    """Return the last state that each instance has logged in the current invocation."""
    matches = map(_STATE.search, list_lines_since_start(entries))
    return {match["instance"]: match["state"].upper() for match in matches if match}


def may_show_fault(entries: Sequence[LogEntry]) -> bool:
    """Return whether some instance may be in FAULT, so that the configuration has to decide."""
    lines = list_lines_since_start(entries)
    results = map(_SCRIPT_RESULT.search, lines)
    failures = {match["script"]: match["failure"] for match in results if match}
    has_logged_fault = "FAULT" in find_last_states(entries).values()
    return has_logged_fault or any(failures.values()) or shows_fault(lines)


def shows_fault(lines: Sequence[str], instance: str = "", harmless: Container[str] = ()) -> bool:
    """Return whether the last state is FAULT, or a script has failed and no state has followed.

    Args:
        lines: The lines since keepalived started.
        instance: The instance whose states count. By default, those of all instances do.
        harmless: The scripts whose failure does not put the instance into FAULT.
    """
    state = ""
    failed: set[str] = set()
    for line in lines:
        if (match := _STATE.search(line)) and instance in {"", match["instance"]}:
            state = match["state"].upper()
            failed.clear()
        elif (match := _SCRIPT_RESULT.search(line)) and match["script"] not in harmless:
            if match["failure"]:
                failed.add(match["script"])
            elif state:
                failed.discard(match["script"])
        elif state and "Changing effective priority" in line:
            # The script has a weight, so the instance stays in the election.
            failed.clear()
    return state == "FAULT" or bool(failed)


def list_harmless_scripts(config: KeepalivedConfig, instance: VrrpInstance) -> set[str]:
    """Return the scripts that the instance does not track, or that only change its priority."""
    weights = {script.name: script.weight for script in config.scripts}
    return weights.keys() - {
        name
        for name, weight in instance.tracked
        if not (weights.get(name) if weight is None else weight)
    }


def describe_fault_state(node: Node) -> Finding:
    """Build the warning that keepalived on this server is in the FAULT state."""
    return Finding(
        "keepalived is active, but in the FAULT state, so the VIP cannot move to this server",
        where=node.name,
        level=Level.WARN,
        hint=format_unit_hint(node.name, "keepalived"),
    )


def describe_missing_standby(holder: Node, others: Sequence[Node], why: Sequence[str]) -> Finding:
    """Build the finding that none of the other servers could take over the VIP."""
    return Finding(
        f"no other server can take over the VIP from {holder.name}",
        where=holder.name,
        details=why,
        hint=Diagnose("\n".join(format_unit_hint(node.name, "keepalived") for node in others)),
    )
