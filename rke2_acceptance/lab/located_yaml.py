"""Reads YAML with line numbers, so that errors can name the file and the line."""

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


_TYPE_DESCRIPTIONS = {dict: "a mapping", list: "a list", str: "text", bool: "a boolean"}


class ScenarioError(ValueError):
    """An error in a scenario file, formatted as `FILE:LINE: message`."""


@dataclass(frozen=True, slots=True)
class LocatedValue:
    """A YAML value and its location. `key_path` names it in errors, as in `replies[2].rc`."""

    path: Path
    node: yaml.Node
    key_path: str

    def build_error(self, problem: str) -> ScenarioError:
        """Return a `ScenarioError` that names this value's file, line and key path."""
        where = f"{self.key_path}: " if self.key_path else ""
        return ScenarioError(f"{self.path}:{self.node.start_mark.line + 1}: {where}{problem}")

    def to_python(self, expected_type: type | None = None) -> Any:
        """Return the value as plain Python data; raise unless it has the expected type."""
        loader: Any = yaml.SafeLoader("")
        value = loader.construct_document(self.node)
        if expected_type and type(value) is not expected_type:
            actual = (
                "nothing" if value is None else _TYPE_DESCRIPTIONS.get(type(value), f"`{value}`")
            )
            raise self.build_error(
                f"must be {_TYPE_DESCRIPTIONS.get(expected_type, 'a whole number')}, not {actual}"
            )
        return value

    def as_list(self) -> list[LocatedValue]:
        """Return the entries of the value, which must be a list."""
        nodes = (
            self.node.value if isinstance(self.node, yaml.SequenceNode) else self.to_python(list)
        )
        return [
            LocatedValue(self.path, node, f"{self.key_path}[{index}]")
            for index, node in enumerate(nodes)
        ]

    def as_mapping(self, *allowed_keys: str) -> LocatedMapping:
        """Return the entries of the value, which must be a mapping.

        If `allowed_keys` are given, any other key is an error.
        """
        pairs = self.node.value if isinstance(self.node, yaml.MappingNode) else self.to_python(dict)
        mapping = LocatedMapping()
        for key_node, node in pairs:
            key = LocatedValue(self.path, key_node, self.key_path)
            # Use the key as written, because YAML would parse `on` as a boolean.
            name = str(key_node.value)
            if allowed_keys and name not in allowed_keys:
                raise key.build_error(f"unknown key `{name}`{_suggest_key(name, allowed_keys)}")
            if name in mapping:
                raise key.build_error(f"`{name}` appears twice")
            mapping[name] = LocatedValue(
                self.path, node, f"{self.key_path}.{name}" if self.key_path else name
            )
        return mapping


class LocatedMapping(dict[str, LocatedValue]):
    """A mapping's entries, any of which may be absent."""

    def get_value(self, key: str, default: object = None, expected_type: type | None = str) -> Any:
        """Return the entry as plain Python data, or `default` if it is missing."""
        return self[key].to_python(expected_type) if key in self else default

    def get_list(self, key: str) -> list[LocatedValue]:
        """Return the items of a list entry, or an empty list if it is missing."""
        return self[key].as_list() if key in self else []


def read_located_yaml(path: Path) -> LocatedValue:
    """Read a YAML file and return its document; raise `ScenarioError` if it is invalid."""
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
    """Return the text of a regular file. Devices and pipes are rejected because they can block."""
    handle = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
    with os.fdopen(handle, "rb") as file:
        if not stat.S_ISREG(os.fstat(handle).st_mode):
            raise ScenarioError(f"{path}: not a scenario: it is not a regular file")
        data = file.read(_MAX_FILE_BYTES + 1)
    if len(data) > _MAX_FILE_BYTES:
        raise ScenarioError(
            f"{path}: not a scenario: it is larger than {_MAX_FILE_BYTES >> 20} MiB"
        )
    return data.decode("utf-8")


def _suggest_key(name: str, allowed_keys: Collection[str]) -> str:
    """Return the end of an error message that suggests a similar key or lists all keys."""
    close = get_close_matches(name, allowed_keys, n=1)
    return (
        f", did you mean `{close[0]}`?" if close else f"; known: {', '.join(sorted(allowed_keys))}"
    )
