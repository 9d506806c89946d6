"""Tests of inventories for clusters that were not set up with the built-in runbook."""

import codecs
import re
from dataclasses import replace
from ipaddress import IPv6Network, ip_address, ip_network
from pathlib import Path

import pytest

from rke2_acceptance.cluster.inventory.access import Endpoint, Login, Rke2Paths
from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.cluster.inventory.parts import Cni, Part
from rke2_acceptance.common.workstation.installation import EXAMPLES_DIR
from selftests.cluster.inventory.conftest import EXAMPLES, MINIMAL, parse

DOCUMENTATION_NETWORKS = ("192.0.2.0/24", "198.51.100.0/24", "203.0.113.0/24", "10.42.0.0/15")


def load_example(name):
    return load_inventory(EXAMPLES_DIR / f"{name}.yaml")


def test_a_minimal_inventory_gets_the_defaults_of_rke2():
    cluster = parse(MINIMAL)
    network, (node,) = cluster.network, cluster.nodes
    assert (str(network.pods), str(network.services)) == ("10.42.0.0/16", "10.43.0.0/16")
    assert (network.cni, network.endpoint, network.vip) == (Cni.CANAL, None, None)
    assert (node.login, node.paths) == (Login(address="192.0.2.1", port=22), None)
    assert (cluster.admin_host, cluster.api_endpoint) == ("one", Endpoint("192.0.2.1", 6443))
    assert cluster.stop_method is None
    assert {"dns_check", "netpol_web"} <= set(cluster.images)
    assert {part for part in Part if cluster.has(part)} == {
        Part.ETCD,
        Part.KUBE_PROXY,
        Part.METRICS_SERVER,
        Part.NETWORK_POLICY,
    }


@pytest.mark.parametrize("path", EXAMPLES, ids=lambda path: path.stem)
def test_an_example_loads_and_has_only_documentation_addresses(path):
    assert load_inventory(path).name == path.stem
    for address in re.findall(r"\d+\.\d+\.\d+\.\d+", path.read_text("utf-8")):
        assert any(ip_address(address) in ip_network(net) for net in DOCUMENTATION_NETWORKS)


def test_split_roles_and_a_node_as_bastion():
    cluster = load_example("split-roles")
    assert [node.name for node in cluster.etcd_nodes] == ["etcd-1", "etcd-2", "etcd-3"]
    assert [node.name for node in cluster.api_servers] == ["api-1", "api-2"]
    assert cluster.admin_host == "api-1"
    assert cluster.node("api-1").login == Login(None, "203.0.113.21", 22, "ec2-user")
    assert cluster.node("agent-1").login.via == "api-1"
    assert cluster.node("agent-1").paths == Rke2Paths("/opt/rke2", "/data/rke2")


def test_dual_stack_with_keepalived_needs_no_table_and_no_priorities():
    cluster = load_example("dual-stack")
    assert cluster.has(Part.KEEPALIVED)
    assert cluster.keepalived is None
    assert cluster.api_endpoint == Endpoint("192.0.2.100")
    assert cluster.network.pods_v6 == IPv6Network("2001:db8:42::/56")
    assert cluster.nodes[2].login == Login(None, "node3.example.com", 2022, "rocky")
    assert list(map(str, cluster.nodes[0].ip_addresses)) == ["192.0.2.101", "2001:db8:1::101"]


def test_a_host_with_an_alias_takes_no_shared_credentials():
    cluster = load_example("edge")
    assert cluster.bastion.login == Login(alias="edge-gateway")
    assert cluster.nodes[0].login == Login(None, "203.0.113.11", 22, "ops", via="edge-gateway")


def test_jump_hosts_keep_their_order_and_accept_the_form_of_proxy_jump():
    cluster = parse(f"{MINIMAL}ssh: {{user: a, key: id, jump: [b@outer:2200, {{address: in}}]}}")
    assert cluster.jump_hosts == (
        Login(alias="outer", port=2200, user="b"),
        Login(None, "in", 22, "a", Path("/site/id")),
    )


@pytest.mark.parametrize(
    ("ssh", "needs_sudo"),
    [("{user: root}", False), ("{user: root, sudo: true}", True), ("{user: user@corp}", True)],
)
def test_root_needs_no_sudo_unless_the_inventory_says_so(ssh, needs_sudo):
    assert parse(f"{MINIMAL}ssh: {ssh}").nodes[0].login.sudo is needs_sudo


@pytest.mark.parametrize(
    ("text", "endpoint"),
    [
        ("k8s.example.com", Endpoint("k8s.example.com", 6443)),
        ("https://k8s.example.com:443/", Endpoint("k8s.example.com", 443)),
        ("[2001:db8::1]:8443", Endpoint("2001:db8::1", 8443)),
        ("2001:db8::1", Endpoint("2001:db8::1", 6443)),
    ],
)
def test_the_forms_of_an_endpoint(text, endpoint):
    assert parse(f"{MINIMAL}network: {{endpoint: '{text}'}}").network.endpoint == endpoint


def test_a_list_of_ranges_means_the_same_as_the_comma_form():
    as_list = parse(f"{MINIMAL}network: {{pods: ['2001:db8::/56', 10.0.0.0/16]}}")
    with_comma = parse(f"{MINIMAL}network:\n  pods: 10.0.0.0/16,2001:db8::/56")
    assert as_list.network == with_comma.network


def test_cilium_as_network_plugin_and_as_part_imply_each_other():
    assert parse(f"{MINIMAL}network: {{cni: cilium}}").has(Part.CILIUM)
    assert parse(MINIMAL.replace("[]", "[cilium]")).network.cni is Cni.CILIUM


def test_two_etcd_members_and_a_long_name_are_accepted():
    name = ".".join(["n" * 60] * 4)
    cluster = parse(f"{MINIMAL}  - {{name: {name}, role: control-plane, address: '2001:db8::2'}}")
    assert [node.name for node in cluster.etcd_nodes] == ["one", name]


@pytest.mark.parametrize(
    "encode",
    [
        lambda text: codecs.BOM_UTF8 + text.encode(),
        lambda text: text.replace("\n", "\r\n").encode(),
        lambda text: text.replace("\n", "\r").encode(),
        lambda text: text.replace("\n", "\r\n").encode("utf-16"),
        lambda text: codecs.BOM_UTF16_BE + text.encode("utf-16-be"),
        lambda text: text.replace(": ", ":\t").replace("\n", "\t\n").encode(),
    ],
    ids=["bom", "crlf", "cr", "utf-16", "utf-16-be", "tabs-between-words"],
)
def test_the_way_a_file_was_saved_does_not_change_its_meaning(encode, good, write):
    expected = load_inventory(write(good))
    assert replace(load_inventory(write(encode(good))), sha256=expected.sha256) == expected
