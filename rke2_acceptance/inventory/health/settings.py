"""Readers for the inventory's `health` table."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from rke2_acceptance.inventory import values
from rke2_acceptance.inventory.cluster import Waiver
from rke2_acceptance.inventory.health.catalog import find_check
from rke2_acceptance.inventory.text import sanitize

if TYPE_CHECKING:
    from rke2_acceptance.inventory.document import YamlValue

_KEYS: Final = ("accept", "platform_namespaces")
_NAMESPACE_PATTERN: Final = re.compile(r"[a-z0-9*-]{1,63}")


def read_waivers(value: YamlValue) -> tuple[Waiver, ...]:
    """Return the waivers. The list may be empty once the last finding has been fixed."""
    rows = value.as_table(_KEYS).get("accept")
    return tuple(map(_read_waiver, rows.items())) if rows and rows.node.value else ()


def read_platform_namespaces(value: YamlValue) -> tuple[str, ...] | None:
    """Return the names or patterns of the platform's namespaces, or None if the key is absent."""
    rows = value.as_table(_KEYS).get("platform_namespaces")
    return None if rows is None else tuple(map(_read_namespace, rows.items()))


def _read_namespace(value: YamlValue) -> str:
    """Read and validate a namespace name or wildcard pattern from the inventory."""
    name = values.read_text(value)
    if not _NAMESPACE_PATTERN.fullmatch(name):
        raise value.location.error(
            f"found `{sanitize(name, 63)}`, expected a namespace such as argocd or a pattern "
            'such as "ceph-*"'
        )
    return name


def _read_waiver(value: YamlValue) -> Waiver:
    """Read a waiver, which accepts a health finding until a date, from the inventory."""
    row = value.as_table(("check", "object", "who", "until"))
    check = _read_check_or_code(row.require("check"))
    object_pattern, who = (values.read_text(row.require(key)) for key in ("object", "who"))
    return Waiver(check, object_pattern, who, values.read_date(row.require("until")))


def _read_check_or_code(value: YamlValue) -> str:
    """Read the ID or name of a health check, or a finding code, and return it in ID form."""
    text = values.read_text(value)
    name, dot, kind = text.partition(".")
    check = find_check(name)
    if check is None:
        raise value.location.error(
            f"there is no health check `{sanitize(name, 40)}`; expected an id such as H16, a name "
            "such as nodes, or the code of a finding such as H11.memory"
        )
    if dot and f"{check.id}.{kind}" not in check.codes:
        raise value.location.error(
            f"{check.id} has no finding with the code `{sanitize(text, 40)}`; expected one of "
            + ", ".join([check.id, *check.codes])
        )
    return f"{check.id}{dot}{kind}"
