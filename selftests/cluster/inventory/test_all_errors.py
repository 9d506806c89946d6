"""Tests that all errors of an inventory are reported at once, and each mistake only once."""

import pytest

from rke2_acceptance.cluster.inventory.document import MAX_LISTED_ERRORS, InventoryError
from selftests.cluster.inventory.conftest import MINIMAL, SOURCE, list_errors, parse

MANY_MISTAKES = """\
name: My Cluster
parts: [keepalive]
nodes:
  - name: one
    role: server
    adress: 192.0.2.1
  - name: one
    role: master
    address: 192.0.2.2
    ssh: {port: 0, user: -l}
network:
  pods: 10.43.0.0/24
ssh: {via: three}
"""
SECOND_NODE = "  - {name: two, role: server, address: 192.0.2.2, %s}\n"


def test_all_errors_are_listed_in_the_order_of_the_file():
    assert [line.split(": ")[:2] for line in list_errors(MANY_MISTAKES)] == [
        ["1", "name"],
        ["2", "parts[0]"],
        ["6", "nodes[0].adress"],
        ["7", "nodes[1].name"],
        ["8", "nodes[1].role"],
        ["10", "nodes[1].ssh.port"],
        ["10", "nodes[1].ssh.user"],
        ["12", "network.pods"],
        ["13", "ssh.via"],
    ]


def test_the_attributes_describe_the_first_error():
    with pytest.raises(InventoryError) as caught:
        parse(MANY_MISTAKES)
    assert (caught.value.file, caught.value.line, caught.value.key) == (str(SOURCE), 1, "name")
    assert [error.line for error in caught.value.errors] == [1, 2, 6, 7, 8, 10, 10, 12, 13]


@pytest.mark.parametrize(
    ("count", "last_line"), [(60, "… and 10 more errors"), (600, "… and at least 450 more errors")]
)
def test_a_long_list_of_errors_is_cut(count, last_line):
    lines = list_errors(MINIMAL + "  - 1\n" * count)
    assert lines[MAX_LISTED_ERRORS:] == [last_line]


def test_a_forgotten_parts_key_is_one_error_that_names_the_remedy():
    (error,) = list_errors(MINIMAL.replace("parts: []\n", "") + "network: {cni: canal}")
    assert error.startswith("1: parts: required key is missing; add `parts: []`")


@pytest.mark.parametrize(
    ("addition", "expected"),
    [
        (SECOND_NODE % "ssh: -oProxyCommand=id", "nodes[1].ssh: found '-oProxyCommand=id'"),
        (SECOND_NODE % "ssh: {alias: 'a;b'}", "nodes[1].ssh.alias: found 'a;b'"),
        (SECOND_NODE % "ssh: {address: '$(id)'}", "nodes[1].ssh.address: found '$(id)'"),
        (SECOND_NODE % "ssh: {address: 'fe80::1%`id`'}", "expected an IP address or a DNS name"),
        (SECOND_NODE % "ssh: {via: two}", "nodes[1].ssh.via: found the loop two -> two"),
        (SECOND_NODE % "ssh: {via: one}" + "ssh: {via: two}", "found the loop one -> two -> one"),
        (SECOND_NODE % "etcd: false, api_server: false", "neither etcd nor an API server"),
        (SECOND_NODE % "other_addresses: [192.0.2.1]", "which is also nodes[0].address"),
        (SECOND_NODE % "rke2: {prefix: '/a b'}", "nodes[1].rke2.prefix: found '/a b'"),
        ("ssh: {via: three}", "ssh.via: found three, expected the name of a node"),
        ("ssh: {jump: [{user: a}]}", "ssh.jump[0].address: required key is missing"),
        ("ssh: {jump: 'gate:70000'}", "a port is a number from 1 to 65535"),
        ("ssh: {key: \u201cid\u201d}", "typographic quote or space (U+201C)"),
        ("ssh: {user: ec2\u2013user}", "found 'ec2\u2013user', expected a login name"),
        ("bastion: {name: gate}", "expected `address` or `alias`"),
        ("bastion: {name: gate, alias: a}\nadmin_node: one", "found together with `bastion`"),
        ("network: {pods: '2001:db8::/56'}", "expected one IPv4 network and at most one IPv6"),
        ("network: {pods: 10.43.0.0/24}", "overlaps network.services 10.43.0.0/16 (the default)"),
        ("network: {vip: 192.0.2.1}", "which is also nodes[0].address"),
        ("network: {vip: 10.0.0.9, node_lan: 10.1.0.0/24}", "expected the network of the nodes"),
    ],
)
def test_one_mistake_is_one_error(addition, expected):
    (error,) = list_errors(MINIMAL + addition)
    assert expected in error


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ("[]", "[kube-vip]", "network.vip: required key is missing"),
        ("[]", "[cilium, cilium-cli]", "found cilium-cli without operations.kubeconfig"),
        ("[]", "[hubble]", "found hubble without cilium"),
        ("[]", "[cilium]\nnetwork: {cni: canal}", "expected cilium because `parts` lists cilium"),
        ("[]", "none", "expected a list such as [a, b], or [] for none"),
        ("parts", "part", "the closest known key is `parts`"),
        ("server", "agent", "found no API server"),
        ("server", "server, api_server: false", "found no API server"),
        ("server", "srever", "expected server or agent"),
    ],
)
def test_one_replaced_word_is_one_error(old, new, expected):
    (error,) = list_errors(MINIMAL.replace(old, new))
    assert expected in error
