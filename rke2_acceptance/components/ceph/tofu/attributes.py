"""Attributes of resources in a plan: reaching into them, and comparing what is known of them."""

from __future__ import annotations

from contextlib import suppress
from ipaddress import IPv4Interface
from itertools import zip_longest
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence


def get_attribute(value: Any, path: Sequence[str]) -> Any:
    """What stands at the path; None if nothing does.

    A list of one entry is passed through: that is how a block of which there can be one looks.
    True, which stands for everything below it, stays True.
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
    """A copy that lacks the attribute at the path."""
    if not path:
        return value
    step, rest = path[0], path[1:]
    if isinstance(value, list):
        index, inner = (int(step), rest) if step.isdigit() else (0, path)
        return [
            remove_attribute(each, inner) if n == index else each for n, each in enumerate(value)
        ]
    if not isinstance(value, dict) or step not in value:
        return value
    others = {key: each for key, each in value.items() if key != step}
    return others | {step: remove_attribute(value[step], rest)} if rest else others


def strip_unknown_values(value: Any, after_unknown: Any) -> Any:
    """The value without nulls, and without what its part of `after_unknown` marks."""
    if isinstance(value, dict):
        marks = after_unknown if isinstance(after_unknown, dict) else {}
        return {
            key: strip_unknown_values(each, marks.get(key))
            for key, each in value.items()
            if marks.get(key) is not True and each is not None
        }
    if isinstance(value, list):
        return [
            None if m is True else strip_unknown_values(each, m)
            for each, m in pair_with_unknown(value, after_unknown)
        ]
    return value


def pair_with_unknown(values: list[Any], after_unknown: Any) -> list[tuple[Any, Any]]:
    """Each entry of a list with its part of `after_unknown`."""
    return list(
        zip_longest(values, after_unknown[: len(values)] if isinstance(after_unknown, list) else ())
    )


def walk_values(value: Any) -> Iterator[Any]:
    """The value, and everything below it."""
    yield value
    if isinstance(value, dict | list):
        for each in value.values() if isinstance(value, dict) else value:
            yield from walk_values(each)


def find_gateway_addresses(variables: Any, gateway: str, bridge: str) -> tuple[IPv4Interface, ...]:
    """The addresses that the variables give the gateway on that bridge, each once.

    Only what stands below the gateway's name counts, if that is there.
    """
    blocks = [each for each in walk_values(variables) if isinstance(each, dict)]
    own = [each for each in blocks if each.get("name") == gateway]
    own += [each[gateway] for each in blocks if gateway in each]
    nics = [
        n for n in walk_values(own or variables) if isinstance(n, dict) and bridge in n.values()
    ]
    found = []
    for text in (each for nic in nics for each in nic.values() if isinstance(each, str)):
        with suppress(ValueError):
            found += [IPv4Interface(text)] if "/" in text else []
    return tuple(dict.fromkeys(found))
