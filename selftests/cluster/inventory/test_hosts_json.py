"""Tests of reading addresses from both formats of hosts.json, and of conflicting addresses."""

import hashlib
import json
import re
from ipaddress import IPv4Address

import pytest

from rke2_acceptance.cluster.inventory.document import InventoryError
from rke2_acceptance.cluster.inventory.loader import load_inventory
from selftests.cluster.inventory.conftest import get_load_error

JUMP = {"ansible_ssh_common_args": "-o ProxyJump=ubuntu@192.0.2.10"}
LOCAL = {"ansible_connection": "local", "ansible_become": False}
ADDRESSES = {
    "ops01": "192.0.2.10",
    "cp01": "10.72.0.21",
    "cp02": "10.72.0.22",
    "cp03": "10.72.0.23",
    "worker01": "10.72.0.41",
    "natgw01": "10.72.0.2",
}
GROUPS = {
    "operations": ["ops01"],
    "rke_control_plane": ["cp01", "cp02", "cp03"],
    "rke_platform": ["worker01"],
    "nat_gateway": ["natgw01"],
}


def hostvars(addresses):
    return {
        name: {"ansible_host": address, **(JUMP if name != "ops01" else {})}
        for name, address in addresses.items()
    }


def grouped(addresses):
    variables = hostvars(addresses)
    children = {
        group: {"hosts": {name: variables.pop(name) for name in names if name in variables}}
        for group, names in GROUPS.items()
    }
    children["others"] = {"hosts": variables}
    children["empty"] = {"hosts": None, "vars": {"ansible_user": "ubuntu"}}
    children["nothing"] = None
    return {"all": {"hosts": {"localhost": LOCAL}, "children": children}}


def nested(addresses):
    flat = grouped(addresses)["all"]
    cluster = {"children": flat["children"]}
    repeated = {"hosts": {name: {} for name in addresses}}
    return {"all": {"children": {"cluster": cluster, "again": repeated}}, "ungrouped": flat}


def dynamic(addresses):
    return {
        "_meta": {"hostvars": {**hostvars(addresses), "localhost": LOCAL, "elsewhere": LOCAL}},
        "all": {"children": ["ungrouped", *GROUPS]},
        **{group: {"hosts": names} for group, names in GROUPS.items()},
        "ungrouped": {"hosts": ["localhost"]},
    }


shapes = pytest.mark.parametrize("shape", [grouped, nested, dynamic])


@pytest.fixture
def bare(good):
    """Return the inventory without the addresses that hosts.json provides."""
    return re.sub(r"(?<! ns1:)\n +address: \S+", "", good)


@shapes
@pytest.mark.parametrize("indent", [None, 2, "\t"])
def test_hosts_json_provides_or_confirms_every_address(shape, indent, good, bare, write):
    hosts = write(json.dumps(shape(ADDRESSES), indent=indent), "hosts.json")
    for inventory in (bare, good):
        cluster = load_inventory(write(inventory), hosts_json=hosts)
        machines = (cluster.bastion, *cluster.nodes, cluster.gateway)
        assert {machine.name: str(machine.address) for machine in machines} == ADDRESSES
        assert cluster.bastion.lan_address == IPv4Address("10.72.0.10")
        assert cluster.nodes == load_inventory(write(good)).nodes


def test_the_key_is_relative_to_the_inventory_and_the_argument_overrides_it(bare, write):
    write(json.dumps(grouped(ADDRESSES)), "hosts.json")
    path = write(f"{bare}hosts_json: hosts.json\n")
    assert load_inventory(path).nodes[0].address == IPv4Address("10.72.0.21")
    other = write(json.dumps(grouped({**ADDRESSES, "worker01": "10.72.0.49"})), "other.json")
    assert load_inventory(path, hosts_json=other).nodes[3].address == IPv4Address("10.72.0.49")


def test_an_emoji_in_another_variable_does_no_harm(bare, write):
    groups = grouped(ADDRESSES) | {"notes": {"vars": {"motd": "\U0001f680", "path": "C:\\udead"}}}
    hosts = write(json.dumps(groups), "hosts.json")
    assert load_inventory(write(bare), hosts_json=hosts).bastion.address == "192.0.2.10"


def test_both_files_are_in_the_digest(bare, write):
    path, hosts = write(bare), write(json.dumps(grouped(ADDRESSES)), "hosts.json")
    both = hashlib.sha256(path.read_bytes() + hosts.read_bytes()).hexdigest()
    assert load_inventory(path, hosts_json=hosts).sha256 == both


def test_the_bastion_may_be_known_by_its_lan_address(good, write):
    hosts = write(json.dumps(grouped({**ADDRESSES, "ops01": "10.72.0.10"})), "hosts.json")
    assert load_inventory(write(good), hosts_json=hosts).bastion.address == "192.0.2.10"


@shapes
def test_a_missing_vm_is_rejected(shape, bare, write):
    rest = {name: address for name, address in ADDRESSES.items() if name != "cp02"}
    hosts = write(json.dumps(shape(rest)), "hosts.json")
    error = get_load_error(write(bare), hosts)
    assert error.key == "nodes[1]"
    assert f"'cp02' has no ansible_host in {hosts}, expected every VM" in str(error)


@shapes
def test_an_unknown_vm_is_rejected(shape, bare, write):
    hosts = write(json.dumps(shape({**ADDRESSES, "cp04": "10.72.0.24"}), indent=1), "hosts.json")
    error = get_load_error(write(bare), hosts)
    assert error.file == str(hosts)
    assert "10.72.0.24" in hosts.read_text().splitlines()[error.line - 1]
    assert "unknown VM 'cp04', expected only VMs of the inventory" in str(error)


@pytest.mark.parametrize(
    ("name", "line", "key"), [("cp02", 24, "nodes[1].address"), ("ops01", 8, "bastion.address")]
)
def test_an_address_that_differs_from_the_inventory_is_rejected(name, line, key, good, write):
    hosts = write(json.dumps(grouped({**ADDRESSES, name: "10.72.0.99"})), "hosts.json")
    error = get_load_error(write(good), hosts)
    assert (error.line, error.key) == (line, key)
    assert f"but {hosts}:1 says '10.72.0.99'; expected one address" in str(error)


def test_two_addresses_for_one_host_are_rejected(bare, write):
    tree = grouped(ADDRESSES)
    tree["all"]["hosts"]["cp01"] = {"ansible_host": "10.72.0.99"}
    error = get_load_error(write(bare), write(json.dumps(tree), "hosts.json"))
    assert error.key == "all.children.rke_control_plane.hosts.cp01.ansible_host"
    assert "line 1 says '10.72.0.99'; expected one address per host" in str(error)


def test_a_duplicate_address_is_reported_in_hosts_json(bare, write):
    hosts = write(json.dumps(grouped({**ADDRESSES, "cp02": "10.72.0.21"}), indent=1), "hosts.json")
    error = get_load_error(write(bare), hosts)
    assert error.file == str(hosts)
    assert "expected a different address for each" in str(error)


@pytest.mark.parametrize("address", ["{{ ip }}", "rke-cp02", 10, None, ["10.72.0.22"]])
def test_an_invalid_address_is_rejected(address, bare, write):
    tree = grouped(ADDRESSES)
    tree["all"]["children"]["rke_control_plane"]["hosts"]["cp02"]["ansible_host"] = address
    error = get_load_error(write(bare), write(json.dumps(tree), "hosts.json"))
    assert error.key == "all.children.rke_control_plane.hosts.cp02.ansible_host"
    assert re.search("expected an (IP|IPv4) address", str(error))


@pytest.mark.parametrize(
    ("content", "expected"),
    [
        ("", "is empty"),
        ("{", "is not valid YAML"),
        ("[]", "found a list, expected a table"),
        ("{}", "found no host with ansible_host, expected groups with `hosts`"),
        ('{"_meta": {}}', "found no host"),
        ('{"all": {"hosts": ["cp01"]}}', "all.hosts: found a list, expected a table"),
        ('{"all": {"children": ["a"]}}', "all.children: found a list, expected a table"),
        ('{"all": 1}', "all: found the number 1, expected a table"),
        ('{"all": {"hosts": {"cp01": "10.72.0.21"}}}', "all.hosts.cp01: found '10.72.0.21', exp"),
        ('{"all": {}, "all": {}}', "all: given twice, first in line 1"),
        ("[" * 999, "found more than 16 levels"),
    ],
)
def test_a_malformed_file_is_rejected(content, expected, bare, write):
    hosts = write(content, "hosts.json")
    error = get_load_error(write(bare), hosts)
    assert error.file == str(hosts)
    assert expected in str(error)


def test_a_missing_file_is_rejected(bare, write, tmp_path):
    error = get_load_error(write(bare), tmp_path / "none.json")
    assert str(error) == f"{tmp_path}/none.json: cannot be read: No such file or directory"


@pytest.mark.parametrize(
    ("top", "key"), [({"_meta": {"hostvars": {}}}, "ansible_host"), ({}, "ansible_ssh_host")]
)
def test_an_empty_meta_and_ansible_ssh_host_are_accepted(top, key, good, bare, write):
    tree = top | {"all": {"hosts": {name: {key: address} for name, address in ADDRESSES.items()}}}
    hosts = write(json.dumps(tree), "hosts.json")
    assert load_inventory(write(bare), hosts_json=hosts).nodes == load_inventory(write(good)).nodes


@pytest.mark.parametrize(
    "text", ["# Ours\n[servers]\nserver1\n", "server1 ansible_host=192.0.2.11\n"]
)
def test_an_ini_inventory_gets_the_command_that_converts_it(text, good, write):
    path = write(text, "hosts.ini")
    for arguments in ({"path": path}, {"path": write(good), "hosts_json": path}):
        with pytest.raises(InventoryError, match=r"`ansible-inventory -i \S+hosts.ini --list"):
            load_inventory(**arguments)
