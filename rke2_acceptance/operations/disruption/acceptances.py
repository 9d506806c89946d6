"""Matches obstacles with the values of `--accept`, for rolls and drills alike."""

import shlex
from collections.abc import Collection, Mapping, Sequence
from fnmatch import fnmatchcase
from typing import Final

from rke2_acceptance.cluster.queries.findings import (
    Finding,
    FindingsMessage,
)
from rke2_acceptance.cluster.queries.notices import add_alternative

_SAME_IN_EVERY_STEP: Final = frozenset({"checks", "network"})


def list_accepted_names(gate_id: str) -> list[str]:
    """Return the names under which a failure of a roll's gate may have been accepted.

    What was accepted before the first node holds when it is measured again for each node.
    """
    step, _, name = gate_id.partition(".")
    is_repeated = step == "next" or name in _SAME_IN_EVERY_STEP
    return [gate_id, f"before.{name}"] if is_repeated else [gate_id]


def find_acceptance(
    accepted: Mapping[str, str], names: Collection[str], locations: Sequence[str]
) -> str | None:
    """Return the reason with which a finding about these locations was accepted, if it was.

    Args:
        accepted: The reasons by `NAME` or `NAME=OBJECT`. The object may be a pattern, for those
            whose names change, such as Longhorn's budgets.
        names: The names of the finding's gate, or of its health check and its code.
        locations: The hosts or objects of the finding. Each of them must be accepted.
    """
    lowercase_names = {name.lower() for name in names}
    reasons: dict[str, str] = {}
    for entry, reason in accepted.items():
        name, has_object, pattern = entry.partition("=")
        if name.lower() not in lowercase_names:
            continue
        if not has_object:
            return reason
        for location in locations:
            if location == pattern or fnmatchcase(location, pattern):
                reasons.setdefault(location, reason)
    return reasons[locations[0]] if locations and reasons.keys() >= set(locations) else None


def offer_acceptance(finding: Finding, gate_id: str, scope: str) -> Finding:
    """Return the finding with the option that would accept it as the last step of its hint.

    `scope` says how long the acceptance lasts, and is either `roll` or `run`.
    """
    has_parts = isinstance(finding, Finding) and not isinstance(finding, FindingsMessage)
    if not has_parts or "--accept" in finding.hint:
        return finding
    is_one_object = finding.where and " " not in finding.where
    name = f"{gate_id}={finding.where}" if is_one_object else gate_id
    step = f"to accept it for this {scope}, add --accept={shlex.quote(f'{name}: REASON')}"
    return add_alternative(finding, step)
