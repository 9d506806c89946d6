"""Tests that configuration files are merged the way RKE2 merges them."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.components.nodes.rke2_config import (
    list_config_files_in_load_order,
    merge_rke2_configs,
)
from rke2_acceptance.components.nodes.setting_keys import find_intended_key
from rke2_acceptance.components.nodes.setting_values import reduce_settings
from selftests.components.nodes.config_text import parse_config

CONFIG_DIR = "/etc/rancher/rke2"


@pytest.mark.parametrize(
    ("written", "passed"),
    [
        ("0644", "420"),
        ("'0644'", "0644"),
        ("!!str 0644", "0644"),
        ("0x1F", "31"),
        ("1_000", "1000"),
        ("1.10", "1.1"),
        ("y", "true"),
        ("Off", "false"),
        ("~", ""),
        ("1:30", "1:30"),
        ("2026-13-45", "2026-13-45"),
        ("12e3456", "12e3456"),
    ],
)
def test_a_scalar_is_converted_as_go_converts_it(written, passed):
    assert parse_config(f"log: {written}") == reduce_settings({"log": [passed]})


@pytest.mark.parametrize(
    ("key", "intended"),
    [
        ("tls-sans", "tls-san"),
        ("TLS_SAN", "tls-san"),
        ("tlsSan", "tls-san"),
        ("--tls-san", "tls-san"),
        ("toekn", "token"),
        ("sever", "server"),
        ("kube-api-server-args", "kube-apiserver-arg"),
        ("tls-san", None),
        ("cluster-init", None),
        ("disable-helm-controller", None),
        ("flannel-backend", None),
        ("x", None),
    ],
)
def test_only_a_near_miss_is_taken_for_a_known_key(key, intended):
    assert find_intended_key(key) == intended


@pytest.mark.parametrize(
    ("key", "value"),
    [
        ("tls-san", "a1b2c3d4e5f60718293a4b5c6d7e8f90-123.elb.example.com,*.example.com,::1,k8s"),
        ("server", "https://[2001:db8::1]:9345/"),
        ("etcd-snapshot-schedule-cron", "CRON_TZ=Europe/Berlin 0 */12 * * MON-FRI"),
        ("etcd-snapshot-schedule-cron", "@every 1h30m"),
        ("etcd-arg", "listen-metrics-urls=http://127.0.0.1:2381,http://192.0.2.1:2381"),
        ("disable", "rke2-snapshot-validation-webhook"),
        ("audit-policy-file", "/etc/my policies/audit.yaml"),
        ("runtime-image", "registry.example.com:5000/rancher/rke2-runtime:v1.36.3-rke2r1"),
    ],
)
def test_a_value_of_the_expected_form_is_kept(key, value):
    assert reduce_settings({key: [value]}) == {key: (value,)}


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
        ("tls-san: a, b,\n", {"tls-san": ("a,b,",)}),
        ("tls-san: [a, 'b,c']\n", {"tls-san": ("a", "b,c")}),
        ("tls-san: 10\n", {"tls-san": ("10",)}),
        ("tls-san:\n", {"tls-san": ("",)}),
        ("d: /data\n", {"data-dir": ("/data",)}),
        ("cni+: x\n", {"cni": ("x",)}),
        ("cni: a\ncni: b\n", {"cni": ("b",)}),
    ],
)
def test_values(text, values):
    assert parse_config(text) == values


PARTS = st.lists(
    st.dictionaries(
        st.sampled_from(["cni", "cni+", "tls-san", "tls-san+"]),
        st.lists(st.sampled_from("abc"), max_size=3).map(tuple),
    ),
    max_size=5,
)


@pytest.mark.thorough
@given(parts=PARTS)
def test_the_last_plain_key_and_everything_appended_after_it_counts(parts):
    values = merge_rke2_configs(parts)
    pairs = [pair for part in parts for pair in part.items() if pair[0].startswith("cni")]
    plain = [number for number, (key, _) in enumerate(pairs) if key == "cni"]
    effective = pairs[plain[-1] :] if plain else pairs
    assert values.get("cni", ()) == tuple(item for _, value in effective for item in value)
