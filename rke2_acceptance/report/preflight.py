"""Describes a preflight that found no obstacle."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any, Final

from rke2_acceptance.applylog.escaping import to_single_line
from rke2_acceptance.applylog.health.results import LEFT_OUT
from rke2_acceptance.applylog.record import dict_or_empty, list_or_empty
from rke2_acceptance.messages.text import format_count, format_first_names

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rke2_acceptance.applylog.record import GateRecord

_ABOUT_PATHS: Final = re.compile(r"(the|some) (pod network's )?(paths|tunnel|MTU)\b")
"""Matches the portions that the last line names, and does not just count."""


def describe_passed_preflight(records: list[GateRecord]) -> tuple[str, dict[str, list[str]]]:
    """Return the headline and the rows of the card for a preflight that passed."""
    facts = records[0].facts
    hosts = list(map(str, list_or_empty(facts.get("hosts"))))
    count = format_count(len(hosts), "host")
    headline = f"no obstacle was found on {count}."
    if targets := _list_targets(facts, "blocked"):
        blocked = (f"{port} to {format_first_names(names, 6)}" for port, names in targets.items())
        headline = f"nothing failed on {count}. Blocked: {'; '.join(blocked)}."
    portions = list(map(str, dict_or_empty(facts.get(LEFT_OUT))))
    if untested := [portion for portion in portions if _ABOUT_PATHS.match(portion)]:
        headline += f" Not tested: {'; '.join(untested)}."
    if others := len(portions) - len(untested):
        noun = "other part" if untested else "part"
        headline += f" {format_count(others, noun)} could not be checked."
    rows = {"hosts": [to_single_line(format_first_names(hosts, 10))]}
    if facts.get("paths"):
        text = f"{facts.get('open_paths')} of {facts['paths']} are open"
        if remaining := facts.get("untested_paths"):
            text += f", and {remaining} more could not be tested"
        rows["paths"] = [to_single_line(text)]
    if ports := _list_targets(facts, "open"):
        rows["ports"] = [to_single_line(", ".join(ports))]
    return to_single_line(headline), rows


def _list_targets(facts: Mapping[str, Any], status: str) -> dict[str, list[str]]:
    """Return the targets of the paths that have this status, by their port."""
    targets: dict[str, dict[str, None]] = {}
    for row in map(dict_or_empty, list_or_empty(facts.get("path_results"))):
        if row.get("status") == status:
            port = f"{row.get('protocol')} {row.get('port')}"
            targets.setdefault(port, {})[str(row.get("target"))] = None
    return {port: list(names) for port, names in targets.items()}
