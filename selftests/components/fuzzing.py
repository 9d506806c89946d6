"""Fuzzing helpers that produce arbitrary text and corrupted copies of real output."""

import json
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import ClassVar

import pytest
from hypothesis import HealthCheck, example, given, settings
from hypothesis import strategies as st

from rke2_acceptance.cluster.queries.results import ParseError

VALUES = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats() | st.text(max_size=8),
    lambda inner: (
        st.lists(inner, max_size=3) | st.dictionaries(st.text(max_size=8), inner, max_size=3)
    ),
    max_leaves=8,
)
PIECES = st.sampled_from(
    [
        *"{}\n\"'\\#! :[]=\x00\u2028\r",
        *("@x ", "$A", "include a", "- ", "10.0.0.1/8", "priority 1", "global_defs"),
        *("Name:\tx\n", "Address: 1.2.3.4\n", "Address 1: 1.2.3.4 x\n"),
        *("vrrp_instance V", "vrrp_script S", "virtual_ipaddress", "track_script"),
    ]
)
quick = settings(max_examples=60, deadline=None, suppress_health_check=list(HealthCheck))


def corrupt_text(data, text):
    """Return the text with a random piece replaced by other characters."""
    start = data.draw(st.integers(0, len(text)))
    end = data.draw(st.integers(start, min(len(text), start + 20)))
    return text[:start] + data.draw(PIECES | st.text(max_size=4)) + text[end:]


def replace_random_json_value(data, text):
    """Return the JSON text with one random value replaced by an arbitrary value."""
    document = json.loads(text)
    path = data.draw(st.sampled_from(list_json_paths(document)))
    return json.dumps(replace_at_path(document, path, data.draw(VALUES)))


def list_json_paths(value, path=()):
    """Return the path to every value in a JSON document."""
    listed = enumerate(value) if isinstance(value, list) else ()
    inner = value.items() if isinstance(value, dict) else listed
    return [
        path,
        *(deeper for key, child in inner for deeper in list_json_paths(child, (*path, key))),
    ]


def replace_at_path(value, path, new):
    """Return a copy of the document with the value at the path replaced."""
    if not path:
        return new
    copy = value.copy()
    copy[path[0]] = replace_at_path(value[path[0]], path[1:], new)
    return copy


class ParserFuzzTests:
    """Tests that a parser either returns a value or raises `ParseError`, whatever its input.

    A test module subclasses this and sets `samples`.

    Attributes:
        samples: For each sample name, the parser and a real output that it accepts.
    """

    samples: ClassVar[Mapping[str, tuple[Callable[[str], object], str]]]

    def pytest_generate_tests(self, metafunc):
        """Parametrize each test with the samples, using only JSON samples for the JSON test."""
        json_only = metafunc.function is type(self).test_json_with_one_value_of_another_type
        prefixes = ("{", "[") if json_only else ""
        names = [n for n, (_, text) in self.samples.items() if text.lstrip().startswith(prefixes)]
        metafunc.parametrize("name", names)

    def _parse_or_reject(self, name, text):
        with suppress(ParseError):
            self.samples[name][0](text)

    @pytest.mark.thorough
    @quick
    @given(text=st.text(max_size=200) | st.lists(PIECES, max_size=40).map("".join))
    @example(text="600 x 99999999999999999999 regular file\n")
    def test_any_text(self, name, text):
        self._parse_or_reject(name, text)

    @pytest.mark.thorough
    @quick
    @given(data=st.data())
    def test_a_damaged_answer(self, name, data):
        self._parse_or_reject(name, corrupt_text(data, self.samples[name][1]))

    @pytest.mark.thorough
    @quick
    @given(data=st.data())
    def test_json_with_one_value_of_another_type(self, name, data):
        self._parse_or_reject(name, replace_random_json_value(data, self.samples[name][1]))
