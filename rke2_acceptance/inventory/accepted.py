"""`health: accept:`: findings that somebody knows of, and that are remarks until a date."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import TYPE_CHECKING

from rke2_acceptance.inventory import values

if TYPE_CHECKING:
    from datetime import date

    from rke2_acceptance.inventory.document import Value


@dataclass(frozen=True, slots=True)
class Accepted:
    """One of them. `object` is the place as the finding names it, `*` for any characters."""

    check: str
    object: str
    who: str
    until: date


def accepted(health: Value | None) -> tuple[Accepted, ...]:
    """The table `health`."""
    rows = health.table(("accept",)).get("accept") if health is not None else None
    # The list is empty once the last finding is mended.
    return tuple(map(_row, rows.items())) if rows is not None and rows.node.value else ()


def _row(value: Value) -> Accepted:
    row = value.table(("check", "object", "who", "until"))
    check, place, who = (values.text(row.need(key)) for key in ("check", "object", "who"))
    if not re.fullmatch(r"H[12]?[0-9]", check):
        raise row.need("check").spot.error("expected a check of health, H1 to H29")
    return Accepted(check, place, who, values.day(row.need("until")))
