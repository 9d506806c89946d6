"""Tests that any file either loads or raises an `InventoryError` with printable lines."""

import json
import string

import pytest
import yaml
from hypothesis import HealthCheck, example, given, settings
from hypothesis import strategies as st

from rke2_acceptance.cluster.inventory.loader import InventoryError, load_inventory

RELAXED = settings(
    deadline=None,
    max_examples=60,
    suppress_health_check=[HealthCheck.function_scoped_fixture, HealthCheck.too_slow],
)
YAMLISH = st.text(
    string.printable + "\t\0\x1b\ufeff\u202e\ud7ff é-:?!&*|>%@`{}[]#\"'", max_size=200
)
SCALARS = (
    st.none()
    | st.booleans()
    | st.integers()
    | st.floats()
    | st.text(max_size=20)
    | st.sampled_from(["0755", "yes", "10.72.0.20", "10.0.0.0/8", "1e999", ".nan", "a/../b", "~x"])
)
TREES = st.recursive(
    SCALARS,
    lambda inner: (
        st.lists(inner, max_size=3) | st.dictionaries(st.text(max_size=8), inner, max_size=3)
    ),
    max_leaves=8,
)


def loads(path, hosts=None):
    """Return whether the inventory loads, and assert that each error is one printable line."""
    try:
        return bool(load_inventory(path, hosts_json=hosts))
    except InventoryError as error:
        lines = str(error).split("\n")
    assert all(line.isprintable() for line in lines)
    assert all(line.startswith((str(path), str(hosts), "… and ")) for line in lines)
    return False


def iterate_key_paths(tree, at=()):
    """Yield the key path of every value in a tree."""
    yield at
    if isinstance(tree, dict | list):
        for key, child in tree.items() if isinstance(tree, dict) else enumerate(tree):
            yield from iterate_key_paths(child, (*at, key))


def replace_value(tree, at, value):
    """Return a copy of a tree in which the value at the key path `at` is replaced."""
    if not at:
        return value
    tree = tree.copy()
    tree[at[0]] = replace_value(tree[at[0]], at[1:], value)
    return tree


@pytest.fixture
def path(tmp_path):
    return tmp_path / "inventory.yaml"


@given(content=st.binary(max_size=300))
@RELAXED
def test_bytes(content, path):
    path.write_bytes(content)
    assert not loads(path)


@pytest.mark.thorough
@given(content=YAMLISH)
@example(content='"\\UFFFFFFFF"')
@example(content="? ? ? ?")
@example(content="%TAG ! tag:x,2000:\n--- !a b")
@example(content="a: 'b\n\n  c")
@example(content="!!binary x")
@example(content="- !<x> y")
@RELAXED
def test_text(content, path):
    path.write_text(content, encoding="utf-8")
    assert not loads(path)


@pytest.mark.thorough
@given(tree=TREES)
@RELAXED
def test_trees(tree, path):
    path.write_text(yaml.safe_dump(tree, allow_unicode=True), encoding="utf-8")
    assert not loads(path)


@pytest.mark.thorough
@given(data=st.data())
@RELAXED
def test_one_value_replaced(data, path, good):
    tree = yaml.safe_load(good)
    at = data.draw(st.sampled_from(list(iterate_key_paths(tree))))
    broken = replace_value(tree, at, data.draw(TREES))
    path.write_text(yaml.safe_dump(broken, sort_keys=False), encoding="utf-8")
    loads(path)


@pytest.mark.thorough
@given(data=st.data())
@RELAXED
def test_text_spliced_in(data, path, good):
    begin = data.draw(st.integers(0, len(good)))
    end = data.draw(st.integers(begin, min(len(good), begin + 20)))
    path.write_text(good[:begin] + data.draw(YAMLISH) + good[end:], encoding="utf-8")
    loads(path)


@pytest.mark.thorough
@given(tree=TREES)
@RELAXED
def test_hosts_json(tree, path, good):
    path.write_text(good, encoding="utf-8")
    hosts = path.with_name("hosts.json")
    hosts.write_text(json.dumps({"all": {"children": {"a": {"hosts": tree}}}}), encoding="utf-8")
    assert not loads(path, hosts)


@pytest.mark.thorough
@given(data=st.data())
@RELAXED
def test_valid_variations_load(data, path, good):
    tree = dict(data.draw(st.permutations(list(yaml.safe_load(good).items()))))
    tree["name"] = name = data.draw(st.from_regex(r"[a-z0-9][a-z0-9.-]{0,30}", fullmatch=True))
    tree["bastion"]["port"] = port = data.draw(st.integers(1, 65535))
    tree["limits"]["connect"] = connect = round(data.draw(st.floats(0.001, 10**6)), 3)
    priorities = data.draw(st.lists(st.integers(1, 254), min_size=3, max_size=3, unique=True))
    for node, priority in zip(tree["nodes"], priorities, strict=False):
        node["vip_priority"] = priority
    indent, flow = data.draw(st.integers(2, 6)), data.draw(st.sampled_from([True, None]))
    text = yaml.safe_dump(tree, sort_keys=False, indent=indent, default_flow_style=flow)
    path.write_text(f"# comment\n{text}", encoding="utf-8")
    cluster = load_inventory(path)
    assert (cluster.name, cluster.bastion.port, cluster.limits.connect) == (name, port, connect)
    assert [node.vip_priority for node in cluster.control_planes] == priorities
