"""Reads YAML with line numbers, so that a mistake can be named by file and line."""

from __future__ import annotations

import os
import stat
from dataclasses import dataclass
from difflib import get_close_matches
from typing import TYPE_CHECKING, Any

import yaml

if TYPE_CHECKING:
    from collections.abc import Collection
    from pathlib import Path

_MAX_FILE_BYTES = 1 << 20
_Loader = getattr(yaml, "CSafeLoader", yaml.SafeLoader)


_TYPE_DESCRIPTIONS = {dict: "a mapping", list: "a list", str: "text", bool: "a truth value"}


class ScenarioError(ValueError):
    """A mistake in a scenario file: `FILE:LINE: what is wrong and what would be right`."""


@dataclass(frozen=True, slots=True)
class LocatedValue:
    """One YAML value and where it stands. `key_path` names it in errors (`replies[2].rc`)."""

    path: Path
    node: yaml.Node
    key_path: str

    def build_error(self, problem: str) -> ScenarioError:
        """A mistake at this place."""
        where = f"{self.key_path}: " if self.key_path else ""
        return ScenarioError(f"{self.path}:{self.node.start_mark.line + 1}: {where}{problem}")

    def to_python(self, expected_type: type | None = None) -> Any:
        """The value as plain Python data, which must be of that kind."""
        loader: Any = yaml.SafeLoader("")
        value = loader.construct_document(self.node)
        if expected_type and type(value) is not expected_type:
            found = (
                "nothing" if value is None else _TYPE_DESCRIPTIONS.get(type(value), f"`{value}`")
            )
            raise self.build_error(
                f"must be {_TYPE_DESCRIPTIONS.get(expected_type, 'a whole number')}, not {found}"
            )
        return value

    def as_list(self) -> list[LocatedValue]:
        """The entries of a list."""
        nodes = (
            self.node.value if isinstance(self.node, yaml.SequenceNode) else self.to_python(list)
        )
        return [
            LocatedValue(self.path, node, f"{self.key_path}[{at}]") for at, node in enumerate(nodes)
        ]

    def as_mapping(self, *allowed_keys: str) -> LocatedMapping:
        """The entries of a mapping; with `allowed_keys`, no other keys."""
        pairs = self.node.value if isinstance(self.node, yaml.MappingNode) else self.to_python(dict)
        found = LocatedMapping()
        for key_node, node in pairs:
            key = LocatedValue(self.path, key_node, self.key_path)
            # As it is written: YAML would read the key `on` as a truth value.
            name = str(key_node.value)
            if allowed_keys and name not in allowed_keys:
                raise key.build_error(f"unknown key `{name}`{_suggest_key(name, allowed_keys)}")
            if name in found:
                raise key.build_error(f"`{name}` is there twice")
            found[name] = LocatedValue(
                self.path, node, f"{self.key_path}.{name}" if self.key_path else name
            )
        return found


class LocatedMapping(dict[str, LocatedValue]):
    """A mapping's entries, any of which may be absent."""

    def get_value(self, key: str, default: object = None, expected_type: type | None = str) -> Any:
        """The entry as plain data."""
        return self[key].to_python(expected_type) if key in self else default

    def get_list(self, key: str) -> list[LocatedValue]:
        """The entry as a list."""
        return self[key].as_list() if key in self else []


def read_located_yaml(path: Path) -> LocatedValue:
    """The file's document."""
    try:
        text = _read_regular_file(path)
        node = yaml.compose(text, Loader=_Loader)
    except (OSError, UnicodeDecodeError) as error:
        reason = error.strerror if isinstance(error, OSError) else "it is not UTF-8"
        raise ScenarioError(f"{path}: the scenario cannot be read: {reason}") from None
    except RecursionError:
        raise ScenarioError(f"{path}: not a scenario: it is nested too deeply") from None
    except yaml.MarkedYAMLError as error:
        mark = error.problem_mark or error.context_mark
        line = mark.line + 1 if mark else 1
        raise ScenarioError(f"{path}:{line}: not YAML: {error.problem}") from None
    if node is None:
        raise ScenarioError(f"{path}:1: the scenario is empty")
    return LocatedValue(path, node, "")


def _read_regular_file(path: Path) -> str:
    """The text of a regular file: a device may never end, and a pipe waits for its writer."""
    handle = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
    with os.fdopen(handle, "rb") as file:
        if not stat.S_ISREG(os.fstat(handle).st_mode):
            raise ScenarioError(f"{path}: not a scenario: it is no regular file")
        data = file.read(_MAX_FILE_BYTES + 1)
    if len(data) > _MAX_FILE_BYTES:
        raise ScenarioError(
            f"{path}: not a scenario: it is larger than {_MAX_FILE_BYTES >> 20} MiB"
        )
    return data.decode("utf-8")


def _suggest_key(name: str, allowed_keys: Collection[str]) -> str:
    close = get_close_matches(name, allowed_keys, n=1)
    return (
        f", did you mean `{close[0]}`?" if close else f"; known: {', '.join(sorted(allowed_keys))}"
    )
