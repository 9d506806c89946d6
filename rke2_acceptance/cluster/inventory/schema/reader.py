"""A reader that checks a YAML tree against the definitions of its keys and collects all errors.

A key whose value is invalid, or that was misspelled, is still present but has the value None. The
rules in the `validation` module skip such keys, so one mistake causes one error.
"""

import re
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any

import yaml

from rke2_acceptance.cluster.inventory.document import (
    NULL_TAG,
    InventoryError,
    Location,
    YamlValue,
    parse_document,
)
from rke2_acceptance.cluster.inventory.schema.keys import ListOf, MapOf, Required, Table, ValueType
from rke2_acceptance.common.messages.text import find_similar

MAX_COLLECTED_ERRORS = 500


@dataclass(slots=True)
class Section:
    """The values of one table of an inventory.

    Attributes:
        definition: The keys that the table may have.
        location: Where the table is, or where its parent is if the file lacks it.
        values: The parsed value of each key that the table has, or None if it is invalid.
        sources: The YAML value of each key that the table has.
        is_present: Whether the file has this table.
    """

    definition: Table
    location: Location
    values: dict[str, Any] = field(default_factory=dict)
    sources: dict[str, YamlValue] = field(default_factory=dict)
    is_present: bool = True

    def __contains__(self, key: str) -> bool:
        return key in self.values

    def __getitem__(self, key: str) -> Any:
        """Return the value of a key, its default if it is absent, or None if it is invalid."""
        if key in self.values:
            return self.values[key]
        definition = self.definition.keys[key]
        if isinstance(default := definition.default, str):
            return Reader().read(definition.type, parse_document(default.encode(), "default"))
        return default

    def is_invalid(self, key: str) -> bool:
        """Return whether an error was reported for the key's value or its spelling."""
        return key in self.values and self.values[key] is None

    def invalidate(self, dotted_key: str) -> None:
        """Mark a single value in or below this table as invalid. Lists and tables stay readable."""
        step, _, rest = dotted_key.partition(".")
        key, _, index = step.removesuffix("]").partition("[")
        value = self.values.get(key)
        if index.isdigit() and isinstance(value, tuple):
            value = value[int(index)]
        elif (
            not rest
            and key in self.definition.keys
            and not isinstance(value, Section | tuple | dict)
        ):
            self.values[key] = None
        if rest and isinstance(value, Section):
            value.invalidate(rest)

    def get_section(self, key: str) -> Section:
        """Return a nested table. If it is invalid, so are all of its keys."""
        if isinstance(section := self.values.get(key), Section):
            return section
        definition = self.definition.keys[key].type
        assert isinstance(definition, Table)
        invalid = dict.fromkeys(definition.keys) if key in self else {}
        return Section(definition, self.locate(key), invalid, is_present=False)

    def list_sections(self, key: str) -> list[Section]:
        """Return the elements of a list of tables, without those that are not tables."""
        return [section for section in self[key] or () if section is not None]

    def locate(self, key: str) -> Location:
        """Return the location of a key. An absent key is located at the table's first line."""
        if key in self.sources:
            return self.sources[key].location
        return self.location.for_child(key, self.location.line)

    def list_located(self, key: str) -> list[tuple[Location, Any]]:
        """Return the location and the value of each valid element of a list."""
        if not self.values.get(key):
            return []
        source = self.sources[key]
        items = source.items() if isinstance(source.node, yaml.SequenceNode) else [source]
        pairs = zip(items, self.values[key], strict=True)
        return [(item.location, value) for item, value in pairs if value is not None]


class Reader:
    """A reader of values that collects the errors instead of raising them."""

    def __init__(self) -> None:
        self.errors: list[InventoryError] = []

    def report(self, error: InventoryError) -> None:
        """Record an error, or raise all of them if there are too many to go on."""
        self.errors.append(error)
        if len(self.errors) >= MAX_COLLECTED_ERRORS:
            raise InventoryError.combine(self.errors, is_complete=False)

    @contextmanager
    def collect(self) -> Iterator[None]:
        """Record an `InventoryError` that the block raises, and continue after the block."""
        try:
            yield
        except InventoryError as error:
            if error.errors[1:]:
                raise
            self.report(error)

    def read(self, value_type: ValueType, value: YamlValue) -> Any:
        """Return the parsed value, or None if it is invalid."""
        with self.collect():
            if isinstance(value_type, Table):
                return self._read_table(value_type, value)
            if isinstance(value_type, ListOf):
                return self._read_list(value_type, value)
            if isinstance(value_type, MapOf):
                return self._read_map(value_type, value)
            return value_type(value)
        return None

    def _read_table(self, table: Table, value: YamlValue) -> Section:
        """Read a table with fixed keys, or its shorthand."""
        section = Section(table, value.location)
        if table.shorthand and not isinstance(value.node, yaml.MappingNode):
            section.values = table.shorthand(value)
            return section
        entries = value.as_table(report=self.report).entries
        for name, entry in entries.items():
            if name in table.keys:
                section.sources[name] = entry
                section.values[name] = self.read(table.keys[name].type, entry)
                continue
            self.report(entry.location.unknown_key_error(name, list(table.keys)))
            if intended := find_similar(name, [k for k in table.keys if k not in entries], 0.7):
                section.values[intended] = None
        for name, key in table.keys.items():
            if key.required is Required.ALWAYS and name not in section:
                self.report(value.location.missing_key_error(name, key.advice))
                section.values[name] = None
        return section

    def _read_list(self, definition: ListOf, value: YamlValue) -> tuple[Any, ...]:
        """Read a list. An invalid element is None."""
        is_list = isinstance(value.node, yaml.SequenceNode)
        is_empty = not value.node.value if is_list else value.node.tag == NULL_TAG
        if definition.allow_empty and is_empty:
            return ()
        if definition.allow_single and not is_list:
            return (self.read(definition.element, value),)
        if definition.allow_empty and not is_list:
            raise value.invalid_value_error("a list such as [a, b], or [] for none")
        return tuple(self.read(definition.element, item) for item in value.items())

    def _read_map(self, definition: MapOf, value: YamlValue) -> dict[str, Any]:
        """Read a table whose keys the operator chooses. An invalid value is None."""
        elements = {}
        for name, entry in value.as_table(report=self.report).entries.items():
            if not re.fullmatch(definition.pattern, name):
                problem = f"found an unusable name, expected {definition.expected}"
                self.report(entry.location.error(problem))
            else:
                elements[name] = self.read(definition.element, entry)
        return elements
