"""The meaning, the limit and the repair of every finding code, from this package's YAML files.

`explain` prints an entry, and a finding without repair steps of its own gets those of its entry.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING

import yaml

from rke2_acceptance.inventory.document import FastSafeLoader
from rke2_acceptance.inventory.health_checks import find_check

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rke2_acceptance.inventory.cluster import Limits
    from rke2_acceptance.queries.findings import Finding


@dataclass(frozen=True, slots=True)
class CatalogEntry:
    """The description of one finding code.

    Attributes:
        meaning: What is wrong, and what follows from it.
        repair: What to do about it. It must be safe for every finding with this code.
        limit: When it warns or fails. `{name}` stands for that key of the inventory's `limits`.
    """

    meaning: str
    repair: str
    limit: str = "There is no threshold: it is reported whenever it is observed."

    @property
    def limit_names(self) -> list[str]:
        """Return the keys of the inventory's `limits` table that apply to the finding."""
        return re.findall(r"\{(\w+)\}", self.limit)

    def format_limit(self, limits: Limits) -> str:
        """Return the description of the limit with these values."""
        values = {name: f"{getattr(limits, name):.12g}" for name in self.limit_names}
        return self.limit.format_map(values)


@cache
def load_catalog() -> Mapping[str, CatalogEntry]:
    """Return the entries by code. A kind that all health checks share has no check in its key."""
    return {
        code: CatalogEntry(**fields)
        for path in sorted(Path(__file__).parent.glob("*.yaml"))
        for code, fields in yaml.load(path.read_bytes(), FastSafeLoader).items()  # noqa: S506
    }


def find_entry(code: str) -> CatalogEntry | None:
    """Return the entry for a code, or None if no built-in check reports that code."""
    check, _, kind = code.partition(".")
    if not kind:
        return None
    catalog = load_catalog()
    return catalog.get(code) or (catalog.get(kind) if find_check(check) else None)


def list_codes(check: str) -> list[str]:
    """Return the codes that are specific to a health check or to the network test."""
    return [code for code in load_catalog() if code.startswith(f"{check}.")]


def list_repair_steps(finding: Finding) -> tuple[str, ...]:
    """Return the finding's own repair steps, or else the repair for its code if it needs one."""
    if finding.fix or finding.waived or finding.excused_by:
        return finding.fix
    entry = find_entry(finding.code)
    return (entry.repair,) if entry else ()
