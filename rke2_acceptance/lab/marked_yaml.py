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

_LARGEST = 1 << 20
_Loader = getattr(yaml, "CSafeLoader", yaml.SafeLoader)


_KINDS = {dict: "a mapping", list: "a list", str: "text", bool: "a truth value"}


class ScenarioError(ValueError):
    """A mistake in a scenario file: `FILE:LINE: what is wrong and what would be right`."""


@dataclass(frozen=True, slots=True)
class Marked:
    """One YAML value and where it stands. `what` names it in errors (`replies[2].rc`)."""

    path: Path
    node: yaml.Node
    what: str

    def error(self, problem: str) -> ScenarioError:
        """A mistake at this place."""
        where = f"{self.what}: " if self.what else ""
        return ScenarioError(f"{self.path}:{self.node.start_mark.line + 1}: {where}{problem}")

    def plain(self, kind: type | None = None) -> Any:
        """The value as plain Python data, which must be of that kind."""
        loader: Any = yaml.SafeLoader("")
        value = loader.construct_document(self.node)
        if kind and type(value) is not kind:
            found = "nothing" if value is None else _KINDS.get(type(value), f"`{value}`")
            raise self.error(f"must be {_KINDS.get(kind, 'a whole number')}, not {found}")
        return value

    def items(self) -> list[Marked]:
        """The entries of a list."""
        nodes = self.node.value if isinstance(self.node, yaml.SequenceNode) else self.plain(list)
        return [Marked(self.path, node, f"{self.what}[{at}]") for at, node in enumerate(nodes)]

    def mapping(self, *known: str) -> Fields:
        """The entries of a mapping; with `known`, no other keys."""
        pairs = self.node.value if isinstance(self.node, yaml.MappingNode) else self.plain(dict)
        found = Fields()
        for key_node, node in pairs:
            key = Marked(self.path, key_node, self.what)
            # As it is written: YAML would read the key `on` as a truth value.
            name = str(key_node.value)
            if known and name not in known:
                raise key.error(f"unknown key `{name}`{_hint(name, known)}")
            if name in found:
                raise key.error(f"`{name}` is there twice")
            found[name] = Marked(self.path, node, f"{self.what}.{name}" if self.what else name)
        return found


class Fields(dict[str, Marked]):
    """A mapping's entries, any of which may be absent."""

    def value(self, key: str, default: object = None, kind: type | None = str) -> Any:
        """The entry as plain data."""
        return self[key].plain(kind) if key in self else default

    def entries(self, key: str) -> list[Marked]:
        """The entry as a list."""
        return self[key].items() if key in self else []


def read(path: Path) -> Marked:
    """The file's document."""
    try:
        text = _text(path)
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
    return Marked(path, node, "")


def _text(path: Path) -> str:
    """The text of a regular file: a device may never end, and a pipe waits for its writer."""
    handle = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
    with os.fdopen(handle, "rb") as file:
        if not stat.S_ISREG(os.fstat(handle).st_mode):
            raise ScenarioError(f"{path}: not a scenario: it is no regular file")
        data = file.read(_LARGEST + 1)
    if len(data) > _LARGEST:
        raise ScenarioError(f"{path}: not a scenario: it is larger than {_LARGEST >> 20} MiB")
    return data.decode("utf-8")


def _hint(name: str, known: Collection[str]) -> str:
    close = get_close_matches(name, known, n=1)
    return f", did you mean `{close[0]}`?" if close else f"; known: {', '.join(sorted(known))}"
