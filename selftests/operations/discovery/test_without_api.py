"""Nodes and members are read from etcd's data, and complete an outdated discovery."""

import json
from dataclasses import replace

from rke2_acceptance.cluster.inventory.access import Rke2Paths
from rke2_acceptance.components.backup.membership import Membership, read_database_membership
from rke2_acceptance.operations.discovery import storage
from rke2_acceptance.operations.discovery.nodes import UNKNOWN_MACHINE_ID
from rke2_acceptance.operations.discovery.without_api import _describe_unregistered_members
from selftests.components.backup.builder import build_snapshot, nest
from selftests.operations.health.harness import load_example


def encode_pair(number, key, value):
    return nest(number, nest(1, key) + nest(2, value))


def encode_member(number, name):
    member = {"id": number, "name": name, "peerURLs": [f"https://192.0.2.{number}:2380"]}
    return str(number).encode(), json.dumps(member).encode()


def test_a_database_without_a_hash_gives_its_nodes_and_members():
    metadata = nest(1, b"one") + encode_pair(11, b"node-role.kubernetes.io/etcd", b"true")
    metadata += encode_pair(11, b"long", b"x" * 200)
    status = encode_pair(5, b"InternalIP", b"192.0.2.1") + encode_pair(5, b"Hostname", b"one")
    status += nest(7, 1, b"a" * 32)
    database = build_snapshot(
        ("/registry/minions/one", b"k8s\0" + nest(2, nest(1, metadata) + nest(3, status))),
        ("/registry/minions/damaged", b"k8s\0\xff"),
        members=[encode_member(1, "one-0123abcd"), encode_member(2, "two-0123abcd")],
    )[:-32]
    membership = read_database_membership(lambda write: write(database))
    (node,) = membership.nodes
    assert node.runs_etcd
    assert node.addresses == ("192.0.2.1",)
    assert node.status.node_info.machine_id == "a" * 32

    (added,) = _describe_unregistered_members(membership.members, [node], Rke2Paths())
    assert (added.name, added.addresses) == ("two", ("192.0.2.2",))
    assert added.status.node_info.machine_id == UNKNOWN_MACHINE_ID
    assert read_database_membership(lambda write: write(database[:-5000])) == Membership()


def test_neither_an_old_discovery_nor_an_old_snapshot_hides_a_node():
    cluster = load_example("load-balancer")
    *shared, first, second = cluster.nodes
    drafted = replace(cluster, nodes=(*shared, first))
    assert storage.combine(drafted, cluster) is cluster
    assert storage.combine(drafted, replace(cluster, nodes=(*shared, second))) == cluster
