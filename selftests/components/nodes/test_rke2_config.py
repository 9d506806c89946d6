"""Tests that configuration files are merged the way RKE2 merges them."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.components.nodes.rke2_config import (
    list_config_files_in_load_order,
    merge_rke2_configs,
    parse_rke2_config,
)
from rke2_acceptance.queries.results import ParseError

CONFIG_DIR = "/etc/rancher/rke2"


@pytest.mark.parametrize("value", ["!!bool maybe", "!!int ''", "!!timestamp soon", "2026-13-45"])
def test_a_value_that_yaml_cannot_convert_is_a_parse_error(value):
    with pytest.raises(ParseError, match="not YAML"):
        parse_rke2_config(f"tls-san: {value}\n")


def test_config_files_are_listed_in_load_order():
    paths = [
        f"{CONFIG_DIR}/rke2.yaml",
        f"{CONFIG_DIR}/config.yaml.d/b.yml",
        f"{CONFIG_DIR}/config.yaml.d/a.YAML",
        f"{CONFIG_DIR}/config.yaml.d/c.yamlx",
        f"{CONFIG_DIR}/other/config.yaml",
        f"{CONFIG_DIR}/config.yaml",
    ]
    assert list_config_files_in_load_order(paths) == (
        f"{CONFIG_DIR}/config.yaml",
        f"{CONFIG_DIR}/config.yaml.d/a.YAML",
        f"{CONFIG_DIR}/config.yaml.d/b.yml",
    )


@pytest.mark.parametrize(
    ("text", "values"),
    [
        ("", {}),
        ("# nothing\n", {}),
        ("token: x\nother: [1]\n", {}),
        ("tls-san: a, b,\n", {"tls-san": ("a", "b")}),
        ("tls-san: [a, 'b,c']\n", {"tls-san": ("a", "b", "c")}),
        ("tls-san: 10\n", {"tls-san": ("10",)}),
        ("tls-san:\n", {"tls-san": ()}),
        ("server: https://a,b\n", {"server": ("https://a,b",)}),
        ("cni+: x\n", {"cni+": ("x",)}),
        ("cni: a\ncni: b\n", {"cni": ("b",)}),
    ],
)
def test_values(text, values):
    assert parse_rke2_config(text) == values


PARTS = st.lists(
    st.dictionaries(
        st.sampled_from(["cni", "cni+", "tls-san", "tls-san+"]),
        st.lists(st.sampled_from("abc"), max_size=3).map(tuple),
    ),
    max_size=5,
)


@given(parts=PARTS)
def test_the_last_plain_key_and_everything_appended_after_it_counts(parts):
    values = merge_rke2_configs(parts)
    pairs = [pair for part in parts for pair in part.items() if pair[0].startswith("cni")]
    plain = [number for number, (key, _) in enumerate(pairs) if key == "cni"]
    effective = pairs[plain[-1] :] if plain else pairs
    assert values.get("cni", ()) == tuple(item for _, value in effective for item in value)
