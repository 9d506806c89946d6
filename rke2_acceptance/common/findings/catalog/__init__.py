"""The policy, meaning, limit and repair of every finding code, from this package's YAML files.

This is the only list of the codes. Waivers, acceptances, rolls and `explain` all read it.
"""

import re
from collections.abc import Mapping
from functools import cache
from pathlib import Path
from typing import Final

import msgspec
import yaml

from rke2_acceptance.common.findings.catalog.policy import Policy
from rke2_acceptance.common.findings.repairs import Edit, Effect
from rke2_acceptance.common.workstation.yaml_loader import FastSafeLoader

DEFAULT_LIMIT: Final = "There is no threshold: it is reported whenever it is observed."


class CatalogEntry(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The description of one finding code.

    Attributes:
        policy: How a roll treats it. It has no default, so that each new code gets a decision.
        meaning: What is wrong, and what follows from it.
        repair: What to do about it. It must be safe for every finding with this code.
        effects: What the repair does. Without any, it is withheld while a restore is open.
        edits: How the repair changes RKE2's settings, if it does.
        diagnose: How to look further, if the finding is only an effect of a cause that its check
            does not measure. A card has this instead of `repair`, which could only guess.
        limit: When it warns or fails. `{name}` stands for that key of the inventory's `limits`.
        accepted_with: The gates of a roll that ask the same question. Accepting an object for one
            of them also accepts this finding about it.
    """

    policy: frozenset[Policy]
    meaning: str
    repair: str
    effects: frozenset[Effect] = frozenset()
    edits: Edit | None = None
    diagnose: str = ""
    limit: str = DEFAULT_LIMIT
    accepted_with: tuple[str, ...] = ()

    @property
    def limit_names(self) -> list[str]:
        """Return the keys of the inventory's `limits` table that apply to the finding."""
        return re.findall(r"\{(\w+)\}", self.limit)

    def format_limit(self, limits: object) -> str:
        """Return the description of the limit with the values of an inventory's `limits`."""
        values = {name: f"{getattr(limits, name):.12g}" for name in self.limit_names}
        return self.limit.format_map(values)


def parse_entry(code: str, fields: object) -> CatalogEntry:
    """Return the entry with these fields, or raise `ValueError` if one is missing or wrong."""
    try:
        return msgspec.convert(fields, CatalogEntry)
    except msgspec.ValidationError as error:
        message = f"the entry {code} of the finding catalogue is not valid: {error}"
        raise ValueError(message) from error


@cache
def load_catalog() -> Mapping[str, CatalogEntry]:
    """Return the entries by code. A kind that all health checks share has no check in its key."""
    return {
        code: parse_entry(code, fields)
        for path in sorted(Path(__file__).parent.glob("*.yaml"))
        for code, fields in yaml.load(path.read_bytes(), FastSafeLoader).items()  # noqa: S506
    }


def find_entry(code: str) -> CatalogEntry | None:
    """Return the entry for a code, or None if no built-in check reports that code."""
    check, _, kind = code.partition(".")
    if not kind:
        return None
    catalog = load_catalog()
    is_health_check = check.startswith("H") and list_codes(check)
    return catalog.get(code) or (catalog.get(kind) if is_health_check else None)


@cache
def list_codes(check: str) -> tuple[str, ...]:
    """Return the codes that are specific to a health check or to the network test."""
    return tuple(code for code in load_catalog() if code.startswith(f"{check}."))


def has_policy(code: str, policy: Policy) -> bool:
    """Return whether the code has the policy. The code of a custom check has none."""
    check, _, kind = code.partition(".")
    if kind == "more":
        # It stands for further findings of the check, which may have any of its codes.
        return all_codes_have_policy(check, policy)
    entry = find_entry(code)
    return entry is not None and policy in entry.policy


def all_codes_have_policy(check: str, policy: Policy) -> bool:
    """Return whether the check is a built-in one, and each of its codes has the policy."""
    codes = list_codes(check)
    return bool(codes) and all(has_policy(code, policy) for code in codes)
