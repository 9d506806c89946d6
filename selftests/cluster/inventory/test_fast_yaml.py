"""libyaml reads a document exactly as PyYAML's own parser does, or leaves it to that parser."""

import random
from pathlib import Path

import pytest
import yaml

from rke2_acceptance.cluster.inventory.document import (
    MAX_DEPTH,
    _RestrictedLoader,
    compose_ordinary_yaml,
    load_yaml,
)

SAMPLE = """\
# A comment may say anything: & * ! é
name: lab  # and so on
nodes:
- {name: a, address: 192.0.2.1, port: 22}
- name: 'b'
  tags: [x, "y z", ~, true]
network:
  pods: 2001:db8::/56
"""
ROUNDS = 1000
PIECES = [*":-,[]{}#'\"?|>&*!%@`~<=\\\t\n \x85\u2028\ufeff", ": ", "- ", "\n  ", "\n---\n", "\n..."]


def describe(node):
    if isinstance(node, yaml.ScalarNode):
        content = node.value, node.style or None
    elif isinstance(node, yaml.SequenceNode):
        content = [describe(item) for item in node.value]
    else:
        content = [(describe(key), describe(value)) for key, value in node.value]
    return node.tag, node.start_mark.line, content


def is_read_by_libyaml(text):
    """Return whether libyaml reads the text, and assert that both parsers then agree."""
    node = compose_ordinary_yaml(text, MAX_DEPTH)
    if node is not None:
        assert describe(node) == describe(_RestrictedLoader(text, "f").get_single_node()), text
    return node is not None


def test_the_example_inventories_are_read_by_libyaml():
    examples = (Path(__file__).parents[3] / "inventories" / "examples").glob("*.yaml")
    assert {is_read_by_libyaml(path.read_text("utf-8")) for path in examples} == {True}


@pytest.mark.thorough
def test_both_parsers_agree_on_damaged_documents():
    generator, accepted = random.Random(0), 0
    for _ in range(ROUNDS):
        text = SAMPLE
        for _ in range(generator.randint(1, 3)):
            start = generator.randrange(len(text))
            text = text[:start] + generator.choice(PIECES) + text[start + generator.randrange(3) :]
        accepted += is_read_by_libyaml(text)
    assert accepted > ROUNDS / 10


def test_deep_nesting_does_not_reach_the_composer_of_libyaml():
    assert compose_ordinary_yaml("[" * 100_000 + "]" * 100_000, MAX_DEPTH) is None


@pytest.mark.parametrize("text", [SAMPLE, "a: [1, null, no]", "a: &x 1\nb: *x", "a:\nb: 1", ""])
def test_values_are_those_of_safe_load(text):
    assert load_yaml(text.encode()) == yaml.safe_load(text)
