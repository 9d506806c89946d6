"""Tests of E.6, which checks that each pod has a matching CiliumEndpoint."""

import pytest

from rke2_acceptance.cluster.queries.context import NARROWER_CLAIM
from selftests.components.cilium.verdicts import expect
from selftests.components.gate_runner import run_gate
from selftests.components.installed import ENDPOINTS, endpoint
from selftests.components.world import Reply


def get_endpoint(world, name="coredns-1"):
    return next(item for item in world.endpoints if item["metadata"]["name"] == name)


def move_pod(world, address, name="coredns-1"):
    """Give a pod and its endpoint another address, and return the pod."""
    pod = world.pod(name)
    pod["status"] |= {"podIP": address, "podIPs": [{"ip": address}]}
    world.endpoints = [item for item in world.endpoints if item["metadata"]["name"] != name]
    world.endpoints.append(endpoint(pod))
    return pod


def remove_endpoint(world):
    world.endpoints.remove(get_endpoint(world))


def change_endpoint_address(world):
    addressing = get_endpoint(world)["status"]["networking"]["addressing"]
    addressing[0]["ipv4"] = "10.64.0.99"


def change_endpoint_owner(world):
    get_endpoint(world)["metadata"]["ownerReferences"] = [{"kind": "Pod", "uid": "old"}]


def use_different_cilium_cidr(world):
    """Put the pod's address in Node.spec.podCIDR but outside Cilium's CIDR (cilium#33861)."""
    world.nodes["rke-cp01"]["spec"]["podCIDR"] = "10.64.0.0/24"
    world.ciliumnodes["rke-cp01"]["spec"]["ipam"]["podCIDRs"] = ["10.66.0.0/24"]


@pytest.mark.parametrize(
    ("change", "message"),
    [
        (remove_endpoint, "has no CiliumEndpoint"),
        (
            lambda w: get_endpoint(w)["metadata"].update(namespace="default"),
            "has no CiliumEndpoint",
        ),
        (change_endpoint_address, "has a CiliumEndpoint with `10.64.0.99`"),
        (
            lambda w: get_endpoint(w)["status"].update(networking=None),
            "has a CiliumEndpoint with nothing",
        ),
        (change_endpoint_owner, "belongs to an earlier pod with the same name"),
        (
            lambda w: move_pod(w, "10.64.5.7"),
            "5.7, and the CiliumNode of its node has 10.64.0.0/24",
        ),
        (use_different_cilium_cidr, "the CiliumNode of its node has 10.66.0.0/24"),
        (lambda w: w.ciliumnodes.pop("rke-cp01"), "the CiliumNode of its node has no podCIDR"),
        (lambda w: move_pod(w, "fd00::7"), "has no IPv4 address"),
    ],
)
def test_a_pod_without_a_matching_endpoint_fails(world, change, message):
    change(world)
    outcome = expect(world, "E.6", "FAIL", "`kube-system/coredns-1` on `rke-cp01`", message)
    assert "kube-system/coredns-1" in outcome.facts["pod network"]["exceptions"]
    assert outcome.waited == world.cluster.limits.cilium_status


@pytest.mark.parametrize("address", ["10.0.3.7", "10.68.0.7", "10.6.4.1", "192.168.1.1"])
def test_an_address_of_another_pool_is_not_waited_for(world, address):
    move_pod(world, address)
    world.ciliumnodes["rke-cp01"]["spec"]["ipam"]["podCIDRs"] = [f"{address}/32"]
    outcome = expect(world, "E.6", "FAIL", "not in the cluster's pod network 10.64.0.0/14")
    assert outcome.waited == 0.0


@pytest.mark.parametrize("address", ["10.64.0.1", "10.65.255.255", "10.67.255.254"])
def test_any_address_in_the_pod_network_passes(world, address):
    move_pod(world, address)
    world.ciliumnodes["rke-cp01"]["spec"]["ipam"]["podCIDRs"].append(f"{address}/32")
    expect(world, "E.6", "PASS")


@pytest.mark.parametrize(
    "change",
    [
        lambda pod: pod["status"].update(phase="Succeeded"),
        lambda pod: pod["metadata"].update(deletionTimestamp="2026-11-30T12:00:00Z"),
        lambda pod: pod.update(status={"phase": "Pending"}),
        lambda pod: pod["spec"].update(hostNetwork=True),
    ],
    ids=["finished", "terminating", "not started", "on the host"],
)
def test_pods_outside_the_pod_network_are_ignored(world, change):
    remove_endpoint(world)
    change(world.pod("coredns-1"))
    expect(world, "E.6", "PASS")


def test_pod_ip_is_used_without_pod_ips(world):
    del world.pod("coredns-1")["status"]["podIPs"]
    expect(world, "E.6", "PASS")


def test_a_cluster_without_pods_is_inconclusive(world):
    for name in ("coredns", "autoscaler", "metrics", "relay"):
        world.remove(name)
    expect(world, "E.6", "UNKNOWN", "no pod runs on the pod network")


def test_many_failing_pods_are_truncated_but_all_recorded(world):
    for number in range(20):
        world.copy("coredns-1", f"early-{number:02}")
        address = f"10.64.3.{200 + number}"
        world.pod(f"early-{number:02}")["status"] |= {"podIP": address, "podIPs": [{"ip": address}]}
    outcome = run_gate(world, "E.6")
    assert "and 10 more pods" in outcome.text
    assert len(outcome.facts["pod network"]["exceptions"]) == 20


def test_an_endpoint_that_comes_a_moment_later_is_waited_for(world):
    late = get_endpoint(world)
    world.endpoints.remove(late)
    world.later(10, lambda: world.endpoints.append(late))
    expect(world, "E.6", "PASS")


@pytest.mark.parametrize("has_definition", [True, False])
def test_with_endpoints_disabled_only_the_addresses_are_checked(world, has_definition):
    world.endpoints.clear()
    if not has_definition:
        world.bodies = {ENDPOINTS: Reply("404 page not found", rc=404)}
    expect(world, "E.6", "FAIL" if has_definition else "UNKNOWN")

    world.config["disable-endpoint-crd"] = "true"
    facts = expect(world, "E.6", "PASS").facts
    assert "disabled" in facts["remarks"][0]
    assert "Cilium" not in facts[NARROWER_CLAIM] + facts["observed"]

    move_pod(world, "10.64.5.7")
    world.endpoints.clear()
    expect(world, "E.6", "FAIL", "10.64.5.7")


@pytest.mark.parametrize("gate", ["E.6", "D2.ciliumnodes"])
@pytest.mark.parametrize(("cidr", "verdict"), [("10.64.0.0/24", "PASS"), ("10.0.0.0/24", "FAIL")])
def test_the_ranges_of_multi_pool_mode_are_checked(world, gate, cidr, verdict):
    allocated = [{"pool": "default", "cidrs": [cidr]}]
    world.ciliumnodes["rke-cp01"]["spec"]["ipam"] = {"pools": {"allocated": allocated}}
    expect(world, gate, verdict)
