"""Tests of the types, defaults and paths that a valid inventory loads into."""

import hashlib
from dataclasses import FrozenInstanceError
from ipaddress import IPv4Address, IPv4Network
from unittest.mock import ANY

import pytest

from rke2_acceptance.cluster.inventory.cluster import (
    Label,
    Limits,
    ProxmoxNode,
    Role,
    StopMethod,
    Taint,
    Vm,
)
from rke2_acceptance.cluster.inventory.loader import load_inventory


@pytest.mark.parametrize(("text", "expected"), [("FALSE", False), ("True", True)])
def test_a_boolean_may_have_capitals(good, write, text, expected):
    cluster = load_inventory(write(good.replace("rehearsal: true", f"rehearsal: {text}")))
    assert cluster.rehearsal is expected


def test_values_have_their_types(good, write):
    cluster = load_inventory(write(good))
    assert cluster.rehearsal is True
    assert cluster.stop_method is StopMethod.KILLALL
    assert cluster.versions == {"rke2": "v1.36.3+rke2r1"}
    assert cluster.network.vip == IPv4Address("10.72.0.20")
    assert cluster.network.vip_prefix == 23
    assert cluster.network.pods == IPv4Network("10.64.0.0/14")
    assert cluster.worker_label == Label("wetopi.io/role", "platform")
    assert cluster.control_plane_taint == Taint(
        "node-role.kubernetes.io/control-plane", "true", "NoSchedule"
    )
    assert [node.role for node in cluster.nodes] == [Role.CONTROL_PLANE] * 3 + [Role.WORKER]
    assert cluster.nodes[0].vm == Vm("ns1", 8011)
    assert cluster.nodes[1].vm is None
    assert cluster.limits == Limits(connect=3.0, sampler_interval=0.25, parallel_commands=4)
    assert isinstance(cluster.limits.connect, float)
    assert isinstance(cluster.limits.parallel_commands, int)
    with pytest.raises(FrozenInstanceError):
        cluster.name = "other"


def test_lookups(good, write):
    cluster = load_inventory(write(good))
    assert [node.name for node in cluster.control_planes] == ["cp01", "cp02", "cp03"]
    assert [node.name for node in cluster.workers] == ["worker01"]
    assert cluster.first_control_plane.name == "cp01"
    assert cluster.node("worker01").address == IPv4Address("10.72.0.41")
    with pytest.raises(KeyError, match="cp04"):
        cluster.node("cp04")


def test_each_vm_maps_to_its_proxmox_node(good, write):
    cluster = load_inventory(write(good))
    node = ProxmoxNode("ns1", "192.0.2.11", 2201, "root")
    assert cluster.proxmox == (node,)
    assert list(cluster.vms) == ["ops01", "cp01", "cp02", "cp03", "worker01", "natgw01"]
    proxmox_nodes = {name: cluster.find_proxmox_node(vm) for name, vm in cluster.vms.items()}
    assert {name for name, host in proxmox_nodes.items() if host == node} == {
        "ops01",
        "cp01",
        "natgw01",
    }
    assert {host for host in proxmox_nodes.values() if host != node} == {None}
    with_defaults = load_inventory(write(good.replace("    port: 2201\n    user: root\n", "")))
    assert with_defaults.proxmox == (ProxmoxNode("ns1", "192.0.2.11", 22, "ubuntu"),)


def test_defaults(good, write):
    text = good.replace("rehearsal: true\n", "").replace("  port: 2222\n", "")
    text = text.replace("  key: keys/id\n", "").replace("  api_port: 6443\n", "")
    text = text.replace("  supervisor_port: 9345\n", "")
    text = text[: text.index("limits:")]
    cluster = load_inventory(write(text))
    assert cluster.rehearsal is False
    assert cluster.bastion.port == 22
    assert cluster.bastion.key is None
    assert (cluster.network.api_port, cluster.network.supervisor_port) == (6443, 9345)
    assert cluster.limits == Limits()


def test_local_paths_are_relative_to_the_file_and_remote_ones_stay_text(
    good, write, tmp_path, monkeypatch
):
    monkeypatch.setenv("HOME", "/home/operator")
    monkeypatch.chdir("/")
    path = write(good.replace("known_hosts: known_hosts", "known_hosts: ~/.ssh/known_hosts"))
    cluster = load_inventory(path)
    assert str(cluster.bastion.known_hosts) == "/home/operator/.ssh/known_hosts"
    assert cluster.bastion.key == tmp_path / "keys" / "id"
    assert cluster.controller == {"infrastructure": tmp_path / ".." / "infrastructure"}
    assert cluster.operations == {"kubeconfig": "~/secrets/kubeconfig"}


def test_relative_and_home_directory_paths_load(good, write, tmp_path, monkeypatch):
    path = write(good)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.chdir(tmp_path)
    assert load_inventory(path.relative_to(tmp_path)).bastion.key == tmp_path / "keys" / "id"
    assert load_inventory(type(path)("~/inventory.yaml")).source == path


def test_the_digest_is_that_of_the_file(good, write):
    path = write(good)
    assert load_inventory(path).sha256 == hashlib.sha256(path.read_bytes()).hexdigest()


def test_windows_line_endings_are_accepted(good, write):
    assert load_inventory(write(good.replace("\n", "\r\n"))).name == "example"


@pytest.mark.parametrize("count", [1, 5])
def test_other_odd_numbers_of_control_planes_load(count, good, write):
    head, rest = good[: good.index("nodes:")], good[good.index("gateway:") :]
    nodes = "".join(
        f"  - {{name: cp{i}, address: 10.72.0.{30 + i}, role: control-plane, vip_priority: {i}}}\n"
        for i in range(1, count + 1)
    )
    san = ", ".join(["10.72.0.20", *(f"10.72.0.{30 + i}" for i in range(1, count + 1))])
    rest = rest.replace("10.72.0.20, 10.72.0.21, 10.72.0.22, 10.72.0.23", san)
    assert len(load_inventory(write(f"{head}nodes:\n{nodes}{rest}")).control_planes) == count


def test_a_label_may_have_an_empty_value(good, write):
    cluster = load_inventory(write(good.replace("wetopi.io/role=platform", "wetopi.io/role=")))
    assert cluster.worker_label == Label("wetopi.io/role", "")


@pytest.mark.parametrize(
    ("role", "names"),
    [(Role.CONTROL_PLANE, {"server", "control-plane"}), (Role.WORKER, {"agent", "worker"})],
)
def test_a_role_equals_each_name_that_an_inventory_may_give_it(role, names):
    for other in ("server", "control-plane", "agent", "worker", "master", "", None):
        assert (role == other, other == role) == (other in names,) * 2
        assert (role != other) == (other not in names)
    assert [other for other in Role if other == role] == [role]
    assert role == ANY
    assert hash(role) == hash(role.value)
