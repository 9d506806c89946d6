"""Tests that no two pods on the pod network may have the same address."""

from dataclasses import replace

import pytest

from rke2_acceptance.common.findings.causes import Cause
from rke2_acceptance.components.cilium.endpoints import (
    CiliumNode,
    PodNetwork,
    RunningPod,
    check_pods_have_endpoints,
    summarize_pod_network,
)
from selftests.components.installed import build_cilium_world

CLUSTER = build_cilium_world().cluster
NODE = CiliumNode("rke-cp01", (CLUSTER.network.pods,), "")


def build_pod(name, *addresses):
    return RunningPod(name, name, addresses, NODE.name, host_network=False, deleting=False)


def build_network(*pods):
    return PodNetwork(list(pods), {pod.name: pod for pod in pods}, {NODE.name: NODE})


@pytest.mark.parametrize(
    ("addresses", "shared"),
    [(("10.64.1.1", "fd00::2"), "10.64.1.1"), (("10.64.1.2", "fd00::1"), "fd00::1")],
)
def test_two_pods_with_one_address_are_reported(addresses, shared):
    network = build_network(build_pod("a", "10.64.1.1", "fd00::1"), build_pod("b", *addresses))
    (finding,) = check_pods_have_endpoints(network, CLUSTER)
    assert f"2 running pods have the address {shared}" in finding
    assert finding.shows == Cause.DUPLICATE_ADDRESS
    assert summarize_pod_network(network, CLUSTER)["exceptions"] == ["a", "b"]


@pytest.mark.parametrize("exemption", ["deleting", "host_network"])
def test_a_pod_that_is_being_deleted_or_on_the_host_network_may_share_an_address(exemption):
    other = replace(build_pod("b", "10.64.1.1"), **{exemption: True})
    network = build_network(build_pod("a", "10.64.1.1"), other)
    assert check_pods_have_endpoints(network, CLUSTER) == ()


def test_no_duplicate_address_is_cut_from_a_long_list():
    pods = [build_pod(f"pod-{number}", f"10.64.1.{number // 2}") for number in range(30)]
    findings = check_pods_have_endpoints(replace(build_network(*pods), endpoints={}), CLUSTER)
    assert [finding.shows for finding in findings[:15]] == [Cause.DUPLICATE_ADDRESS] * 15
    assert "and 20 more pods" in findings[-1]
