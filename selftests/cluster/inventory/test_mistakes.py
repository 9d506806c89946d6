"""Tests that each mistake in `mistakes/*.yaml` gives exactly its errors, each with its location."""

from pathlib import Path

import pytest
import yaml

from rke2_acceptance.cluster.inventory.loader import load_inventory
from selftests.cluster.inventory.conftest import get_load_error

FILES = sorted((Path(__file__).parent / "mistakes").glob("*.yaml"))
MISTAKES = [
    pytest.param(text, row["by"], row["says"], id=f"{text} -> {row['by']}")
    for path in FILES
    for text, rows in yaml.safe_load(path.read_text(encoding="utf-8")).items()
    for row in rows
]
REQUIRED = {
    "": "name stop_method bastion nodes network keepalived worker_label control_plane_taint",
    "bastion.": "name address user lan_address known_hosts",
    "nodes[0].": "name address role vip_priority",
    "gateway.": "name address",
    "network.": "vip node_lan pods services tls_san",
    "keepalived.": "vrid interface advert_int script script_interval fall rise",
    "ceph.": "monitors ports gateway_interface pool storage_class",
    "tofu.": "host chdir plan nics bridge",
    "proxmox.ns1.": "address",
}
OPTIONAL = {
    "": "rehearsal versions gateway controller operations images commits names ceph tofu "
    "group_vars proxmox limits",
    "bastion.": "port key",
    "network.": "api_port supervisor_port",
    "tofu.": "program resource ip_config",
    "group_vars.": "file vip",
    "proxmox.ns1.": "port user",
    "limits.": "connect",
}


def _dotted(tables):
    return [table + key for table, keys in tables.items() for key in keys.split()]


def _without(text, dotted):
    """Return the inventory text with the given dotted key removed."""
    tree = yaml.safe_load(text)
    parent = tree
    *parents, last = dotted.replace("[0]", ".0").split(".")
    for part in parents:
        parent = parent[int(part)] if part.isdigit() else parent[part]
    del parent[last]
    return yaml.safe_dump(tree, sort_keys=False)


@pytest.mark.thorough
@pytest.mark.parametrize(("text", "replacement", "expected"), MISTAKES)
def test_mistake(text, replacement, expected, good, write):
    assert text in good
    error = get_load_error(path := write(good.replace(text, replacement, 1)))
    lines = expected if isinstance(expected, list) else [expected]
    assert str(error).split("\n") == [f"{path}:{line}" for line in lines]
    assert str(error).startswith(f"{error.file}:{error.line}: {error.key}")


@pytest.mark.thorough
@pytest.mark.parametrize("key", _dotted(REQUIRED))
def test_a_required_key_is_named_when_it_is_missing(key, good, write):
    assert f": {key}: required key is missing" in str(get_load_error(write(_without(good, key))))


@pytest.mark.parametrize("key", _dotted(OPTIONAL))
def test_an_optional_key_may_be_missing(key, good, write):
    load_inventory(write(_without(good, key)))


def test_a_missing_stop_method_names_both_choices_and_why_there_is_no_default(good, write):
    error = get_load_error(write(good.replace("stop_method: killall\n", "")))
    for part in ("`killall`", "`unit`", "no default", "etcd and the API running"):
        assert part in str(error)


def test_a_number_of_thousands_of_digits_is_refused_and_cut(good, write):
    error = get_load_error(write(good.replace("port: 2222", f"port: {'9' * 5000}")))
    assert (error.line, error.key) == (9, "bastion.port")
    assert len(str(error)) < 400


@pytest.mark.parametrize("secret", ["  password: hunter2", "  key: |\n    -----BEGIN\n    hunter2"])
def test_a_secret_in_the_wrong_place_is_not_repeated(secret, good, write):
    error = get_load_error(write(good.replace("  key: keys/id", secret)))
    assert "hunter2" not in str(error)
