"""Helpers that read and compare the attributes of resources in an OpenTofu plan."""

from __future__ import annotations

from contextlib import suppress
from ipaddress import IPv4Interface
from itertools import zip_longest
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence


def get_attribute(value: Any, path: Sequence[str]) -> Any:
    """Return the nested value at the path, or None if there is none.

    A list with one entry is traversed implicitly, because that is how a plan shows a single block.
    True is returned as it is, because in `after_unknown` it applies to everything below it.
    """
    for step in path:
        if value is True:
            return True
        if isinstance(value, list) and not step.isdigit():
            value = value[0] if len(value) == 1 else None
        if isinstance(value, list) and step.isdigit():
            value = value[int(step)] if int(step) < len(value) else None
        elif isinstance(value, dict):
            value = value.get(step)
        else:
            return None
    return value


def remove_attribute(value: Any, path: Sequence[str]) -> Any:
    """Return a copy of the value without the nested attribute at the path."""
    if not path:
        return value
    step, rest = path[0], path[1:]
    if isinstance(value, list):
        index, inner = (int(step), rest) if step.isdigit() else (0, path)
        return [
            remove_attribute(item, inner) if position == index else item
            for position, item in enumerate(value)
        ]
    if not isinstance(value, dict) or step not in value:
        return value
    others = {key: item for key, item in value.items() if key != step}
    return others | {step: remove_attribute(value[step], rest)} if rest else others


def strip_unknown_values(value: Any, after_unknown: Any) -> Any:
    """Return the value without nulls and without the parts that `after_unknown` marks."""
    if isinstance(value, dict):
        marks = after_unknown if isinstance(after_unknown, dict) else {}
        return {
            key: strip_unknown_values(item, marks.get(key))
            for key, item in value.items()
            if marks.get(key) is not True and item is not None
        }
    if isinstance(value, list):
        return [
            None if mark is True else strip_unknown_values(item, mark)
            for item, mark in pair_with_unknown(value, after_unknown)
        ]
    return value


def pair_with_unknown(values: list[Any], after_unknown: Any) -> list[tuple[Any, Any]]:
    """Pair each list entry with the corresponding entry of `after_unknown`."""
    return list(
        zip_longest(values, after_unknown[: len(values)] if isinstance(after_unknown, list) else ())
    )


def walk_values(value: Any) -> Iterator[Any]:
    """Yield the value and, recursively, every value nested in it."""
    yield value
    if isinstance(value, dict | list):
        for item in value.values() if isinstance(value, dict) else value:
            yield from walk_values(item)


def find_gateway_addresses(variables: Any, gateway: str, bridge: str) -> tuple[IPv4Interface, ...]:
    """Return the distinct addresses that the plan's variables give the gateway on the bridge.

    If the variables have an entry for the gateway's name, only that entry is searched.
    """
    blocks = [value for value in walk_values(variables) if isinstance(value, dict)]
    gateway_blocks = [value for value in blocks if value.get("name") == gateway]
    gateway_blocks += [value[gateway] for value in blocks if gateway in value]
    nics = [
        nic
        for nic in walk_values(gateway_blocks or variables)
        if isinstance(nic, dict) and bridge in nic.values()
    ]
    addresses = []
    for text in (value for nic in nics for value in nic.values() if isinstance(value, str)):
        with suppress(ValueError):
            addresses += [IPv4Interface(text)] if "/" in text else []
    return tuple(dict.fromkeys(addresses))
