"""Reads the inventory's `health` table."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from rke2_acceptance.inventory import values
from rke2_acceptance.inventory.cluster import Accepted
from rke2_acceptance.inventory.health.catalog import find_check
from rke2_acceptance.inventory.text import shown

if TYPE_CHECKING:
    from rke2_acceptance.inventory.document import Value

_KEYS: Final = ("accept", "platform_namespaces")
_NAMESPACE_PATTERN: Final = re.compile(r"[a-z0-9*-]{1,63}")


def read_waivers(value: Value) -> tuple[Accepted, ...]:
    """Return the waivers. The list may be empty once the last finding has been fixed."""
    rows = value.table(_KEYS).get("accept")
    return tuple(map(_read_waiver, rows.items())) if rows and rows.node.value else ()


def read_platform_namespaces(value: Value) -> tuple[str, ...] | None:
    """Return the names or patterns of the platform's namespaces, or None if the key is absent."""
    rows = value.table(_KEYS).get("platform_namespaces")
    return None if rows is None else tuple(map(_read_namespace, rows.items()))


def _read_namespace(value: Value) -> str:
    name = values.text(value)
    if not _NAMESPACE_PATTERN.fullmatch(name):
        raise value.spot.error(
            f"found `{shown(name, 63)}`, expected a namespace such as argocd or a pattern "
            'such as "ceph-*"'
        )
    return name


def _read_waiver(value: Value) -> Accepted:
    row = value.table(("check", "object", "who", "until"))
    check = _read_check_or_code(row.need("check"))
    place, who = (values.text(row.need(key)) for key in ("object", "who"))
    return Accepted(check, place, who, values.day(row.need("until")))


def _read_check_or_code(value: Value) -> str:
    text = values.text(value)
    name, dot, kind = text.partition(".")
    check = find_check(name)
    if check is None:
        raise value.spot.error(
            f"there is no health check `{shown(name, 40)}`; expected an id such as H16, a name "
            "such as nodes, or the code of a finding such as H11.memory"
        )
    if dot and f"{check.id}.{kind}" not in check.codes:
        raise value.spot.error(
            f"{check.id} has no finding with the code `{shown(text, 40)}`; expected one of "
            + ", ".join([check.id, *check.codes])
        )
    return f"{check.id}{dot}{kind}"
