"""Lists the checks, and the portions of checks, that do not apply to a cluster."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from rke2_acceptance.applylog.escaping import to_single_line
from rke2_acceptance.applylog.health.results import LEFT_OUT
from rke2_acceptance.applylog.record import dict_or_empty
from rke2_acceptance.inventory.health.catalog import find_check

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from rke2_acceptance.applylog.record import GateRecord


class LeftOut(msgspec.Struct):
    """Something that was not checked. `portion` is empty if the whole check was left out."""

    check: str
    name: str
    portion: str
    reason: str


def list_left_out(reasons: Mapping[str, str], records: Iterable[GateRecord]) -> list[LeftOut]:
    """Return the whole checks that have a reason, and then the portions that the records name."""
    rows = [(check_id, "", reason) for check_id, reason in reasons.items()]
    rows += [
        (record.gate, portion, str(reason))
        for record in records
        for portion, reason in dict_or_empty(record.facts.get(LEFT_OUT)).items()
    ]
    return [
        LeftOut(check.id, check.name, to_single_line(portion), to_single_line(reason))
        for check_id, portion, reason in rows
        if (check := find_check(check_id))
    ]


def format_left_out(entries: Iterable[LeftOut]) -> list[str]:
    """Return one line for each reason, with everything that was left out for that reason."""
    groups: dict[str, list[str]] = {}
    for entry in entries:
        name = (
            f"{entry.portion} in {entry.check}" if entry.portion else f"{entry.check} {entry.name}"
        )
        groups.setdefault(entry.reason, []).append(name)
    return [f"{', '.join(names)}: {reason}" for reason, names in groups.items()]
