"""E.6: each pod of the pod network is Cilium's, under its own address."""

import pytest

from selftests.components.cilium.verdicts import expect
from selftests.components.deciding import decide
from selftests.components.installed import endpoint


def of(world, name="coredns-1"):
    return next(each for each in world.endpoints if each["metadata"]["name"] == name)


def moved(world, address, name="coredns-1"):
    """A pod with another address, and its endpoint with it."""
    pod = world.pod(name)
    pod["status"] |= {"podIP": address, "podIPs": [{"ip": address}]}
    world.endpoints = [each for each in world.endpoints if each["metadata"]["name"] != name]
    world.endpoints.append(endpoint(pod))
    return pod


def no_endpoint(world):
    world.endpoints.remove(of(world))


def other_address(world):
    addressing = of(world)["status"]["networking"]["addressing"]
    addressing[0]["ipv4"] = "10.64.0.99"


def other_owner(world):
    of(world)["metadata"]["ownerReferences"] = [{"kind": "Pod", "uid": "old"}]


def share_of_kubernetes_only(world):
    """Node.spec.podCIDR has it, Cilium's own share is another (cilium#33861)."""
    world.nodes["rke-cp01"]["spec"]["podCIDR"] = "10.64.0.0/24"
    world.ciliumnodes["rke-cp01"]["spec"]["ipam"]["podCIDRs"] = ["10.66.0.0/24"]


@pytest.mark.parametrize(
    ("change", "said"),
    [
        (no_endpoint, "has no CiliumEndpoint"),
        (lambda w: of(w)["metadata"].update(namespace="default"), "has no CiliumEndpoint"),
        (other_address, "has a CiliumEndpoint with `10.64.0.99`"),
        (lambda w: of(w)["status"].update(networking=None), "has a CiliumEndpoint with nothing"),
        (other_owner, "but that of an earlier pod of its name"),
        (lambda w: moved(w, "10.64.5.7"), "5.7, and the CiliumNode of its node has 10.64.0.0/24"),
        (share_of_kubernetes_only, "the CiliumNode of its node has 10.66.0.0/24"),
        (lambda w: w.ciliumnodes.pop("rke-cp01"), "the CiliumNode of its node has no podCIDR"),
        (lambda w: moved(w, "fd00::7"), "has no IPv4 address"),
    ],
)
def test_a_pod_that_cilium_does_not_have(world, change, said):
    change(world)
    decided = expect(world, "E.6", "FAIL", "`kube-system/coredns-1` on `rke-cp01`", said)
    assert "kube-system/coredns-1" in decided.facts["pod network"]["exceptions"]
    assert decided.waited == world.cluster.limits.cilium_status


@pytest.mark.parametrize("address", ["10.0.3.7", "10.68.0.7", "10.6.4.1", "192.168.1.1"])
def test_an_address_of_another_pool_is_not_waited_for(world, address):
    moved(world, address)
    world.ciliumnodes["rke-cp01"]["spec"]["ipam"]["podCIDRs"] = [f"{address}/32"]
    decided = expect(world, "E.6", "FAIL", "not in the cluster's pod network 10.64.0.0/14")
    assert decided.waited == 0.0


@pytest.mark.parametrize("address", ["10.64.0.1", "10.65.255.255", "10.67.255.254"])
def test_the_whole_pool_is_the_clusters(world, address):
    moved(world, address)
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
    ids=["ended", "leaving", "not started", "on the host"],
)
def test_pods_that_are_not_on_the_pod_network_now(world, change):
    no_endpoint(world)
    change(world.pod("coredns-1"))
    expect(world, "E.6", "PASS")


def test_an_old_api_tells_one_address(world):
    del world.pod("coredns-1")["status"]["podIPs"]
    expect(world, "E.6", "PASS")


def test_without_a_pod_nothing_is_shown(world):
    for name in ("coredns", "autoscaler", "metrics", "relay"):
        world.remove(name)
    expect(world, "E.6", "UNKNOWN", "not one pod runs on the pod network")


def test_many_exceptions_are_told_in_part_and_recorded_in_full(world):
    for number in range(20):
        world.copy("coredns-1", f"early-{number:02}")
    decided = decide(world, "E.6")
    assert "and 10 more pods" in decided.text
    assert len(decided.facts["pod network"]["exceptions"]) == 20


def test_an_endpoint_that_comes_a_moment_later_is_waited_for(world):
    late = of(world)
    world.endpoints.remove(late)
    world.later(10, lambda: world.endpoints.append(late))
    expect(world, "E.6", "PASS")
