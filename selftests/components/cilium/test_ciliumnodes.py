"""Tests of D2.ciliumnodes, which checks that each node has its own valid pod CIDR."""

from ipaddress import ip_network

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from rke2_acceptance.components.cilium.endpoints import CiliumNode, check_ciliumnodes
from selftests.components.cilium.verdicts import expect
from selftests.components.gate_runner import run_gate
from selftests.components.joined import LIST_CILIUMNODES, NODES, build_joined_world
from selftests.components.world import Reply, wetopi

GATE = "D2.ciliumnodes"
NODE = "rke-platform02"
world = pytest.fixture(build_joined_world, name="world")


def with_cidrs(*cidrs):
    world = build_joined_world()
    world.ciliumnodes[NODE]["spec"]["ipam"]["podCIDRs"] = list(cidrs)
    return world


def test_a_healthy_cluster_passes_at_once_and_is_recorded():
    outcome = run_gate(build_joined_world(), GATE).expect("PASS", waited=0.0)
    assert outcome.facts["podCIDRs"][NODE] == ["10.64.4.0/24"]


@pytest.mark.parametrize(
    ("cidrs", "verdict", "message"),
    [
        (["10.64.0.0/14"], "FAIL", "overlaps"),
        (["10.67.255.0/24"], "PASS", ""),
        (["10.65.0.0/24", "10.66.0.0/24"], "PASS", ""),
        (["fd00::/64", "10.65.0.0/24"], "PASS", ""),
        (["10.0.3.0/24"], "FAIL", "Cilium's podCIDR 10.0.3.0/24 is not inside 10.64.0.0/14"),
        (["10.68.0.0/24"], "FAIL", "not inside"),
        (["10.63.255.0/24"], "FAIL", "not inside"),
        (["10.64.0.0/13"], "FAIL", "not inside"),
        (["10.65.0.0/24", "10.0.3.0/24"], "FAIL", "not inside"),
        (["fd00::/64"], "FAIL", "no IPv4 podCIDR"),
        ([], "FAIL", "no IPv4 podCIDR"),
        (["10.64.0.0/24"], "FAIL", "10.64.0.0/24 of rke-platform02 overlaps 10.64.0.0/24 of rke-"),
        (["10.64.0.128/25"], "FAIL", "overlaps 10.64.0.0/24 of rke-cp01"),
        (["10.64.0.0/23"], "FAIL", "overlaps 10.64.0.0/23 of rke-platform02"),
        (["10.65.0.0/24", "10.65.0.0/24"], "FAIL", "overlaps"),
        (["10.65.0.1/24"], "UNKNOWN", "not a network"),
        (["10.65.0.0/33"], "UNKNOWN", "not a network"),
        ([1], "UNKNOWN", ""),
    ],
)
def test_networks(cidrs, verdict, message):
    expect(with_cidrs(*cidrs), GATE, verdict, message)


def test_a_permanent_problem_is_not_waited_for():
    assert run_gate(with_cidrs("10.0.3.0/24"), GATE).waited == 0
    assert run_gate(with_cidrs(), GATE).waited == 300


def test_the_pod_cidr_of_the_node_object_is_ignored():
    world = with_cidrs("10.0.3.0/24")
    world.nodes[NODE]["spec"]["podCIDRs"] = ["10.64.4.0/24"]
    expect(world, GATE, "FAIL")


def test_names_must_match_the_inventory(world):
    world.ciliumnodes["stray"] = world.ciliumnodes.pop(NODE)
    world.ciliumnodes["stray"]["metadata"]["name"] = "stray"
    expect(world, GATE, "FAIL", f"{NODE} has no CiliumNode", "`stray`")
    world.ciliumnodes.clear()
    expect(world, GATE, "FAIL")


def test_the_operators_error_is_reported(world):
    world.ciliumnodes[NODE]["status"]["ipam"]["operator-status"] = {
        "error": "allocator full\x1b[31m"
    }
    outcome = expect(
        world, GATE, "FAIL", f"{NODE}: the operator could not allocate a podCIDR (`allocator full"
    )
    assert outcome.is_printable()


def test_a_late_allocation_is_waited_for(world):

    def allocate(world, now):
        cidrs = ["10.66.0.0/24"] if now >= 60 else []
        world.ciliumnodes[NODE]["spec"]["ipam"]["podCIDRs"] = cidrs

    world.happens = allocate
    run_gate(world, GATE).expect("PASS", waited=60)


@pytest.mark.parametrize(
    "body",
    [
        Reply(silent="no answer within 20 s"),
        Reply('{"kind":"Status","reason":"NotFound","message":"page not found"}', rc=404),
        Reply('{"kind":"CiliumNodeList"}'),
        Reply('{"kind":"NodeList","items":[{"spec":{}}]}'),
    ],
)
def test_an_invalid_list_is_inconclusive(world, body):
    world.bodies = {LIST_CILIUMNODES: body}
    expect(world, GATE, "UNKNOWN")


NETWORKS = st.builds(
    lambda second, third, prefix: ip_network(f"10.{second}.{third}.0/{prefix}", strict=False),
    st.integers(64, 65),
    st.integers(0, 3),
    st.integers(20, 24),
)


@pytest.mark.thorough
@settings(max_examples=200, deadline=None)
@given(st.lists(NETWORKS, min_size=6, max_size=6))
def test_any_two_that_overlap_are_found(networks):
    cilium_nodes = {
        name: CiliumNode(name, (network,)) for name, network in zip(NODES, networks, strict=True)
    }
    overlap = any(
        first.overlaps(other) for index, first in enumerate(networks) for other in networks[:index]
    )
    assert bool(check_ciliumnodes(cilium_nodes, wetopi())) == overlap
