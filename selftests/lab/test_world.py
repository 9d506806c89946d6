"""Tests that stopping, killing and disconnecting have the same effects as on real machines."""

import json
from dataclasses import replace

import pytest

from rke2_acceptance.lab.build import build_world
from rke2_acceptance.lab.model.actions import run_rke2_killall
from rke2_acceptance.lab.model.layout import Layout
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.model.world import KEEPALIVED_UNIT
from selftests.lab.live_world import get_condition
from selftests.lab.world import KUBECTL, SEED, ask, etcdctl, world_at


def vip_holders(world):
    return [host.name for host in world.list_vip_holders()]


def test_the_vip_follows_priority_and_health():
    assert vip_holders(world_at("0")) == []
    assert vip_holders(world_at("b")) == ["rke-cp01"]
    assert vip_holders(world_at("c")) == ["rke-cp01"]
    assert vip_holders(world_at("c", ("keepalived-stopped", "rke-cp01"))) == ["rke-cp02"]
    assert vip_holders(world_at("c", ("supervisor-down", "rke-cp01"))) == ["rke-cp02"]
    assert vip_holders(world_at("b", ("supervisor-down", "rke-cp01"))) == []
    assert vip_holders(world_at("c", ("host-down", "rke-cp01"))) == ["rke-cp02"]


def test_killall_raises_the_restart_counts_of_only_its_node():
    world = world_at("e")

    run_rke2_killall(world, world.hosts["rke-cp02"])

    counts = {
        pod["spec"]["nodeName"]: pod["status"]["containerStatuses"][0]["restartCount"]
        for pod in world.objects.select("Pod", labels={"k8s-app": "cilium"})
    }
    assert counts == {"rke-cp01": 0, "rke-cp02": 1, "rke-cp03": 0}


def test_sigkill_leaves_the_address_behind():
    world = world_at("c", ("keepalived-killed-9", "rke-cp01"))
    assert vip_holders(world) == ["rke-cp01", "rke-cp02"]
    assert world.hosts["rke-cp01"].units[KEEPALIVED_UNIT].result == "signal"
    assert ask(world, "wetopi-ops01", "ping -c 3 10.72.0.20").rc == 0


def test_a_weight_keeps_the_vip_on_a_dead_api():
    world = world_at("c", ("priority-chain", "rke-cp01"))
    assert vip_holders(world) == ["rke-cp01"]
    code = ask(world, "wetopi-ops01", "curl -sk -o /dev/null https://10.72.0.20:6443/readyz")
    assert code.rc == 7


def test_a_stopped_server_keeps_serving_the_api():
    """rke2#963: `KillMode=process`; only the supervisor and the kubelet end."""
    world = world_at("c", ("server-stopped", "rke-cp02"))
    code = "curl -sk -o /dev/null -w '%{http_code}' https://10.72.0.22:6443/readyz"
    assert ask(world, "wetopi-ops01", code).out == "401"
    assert ask(world, "wetopi-ops01", "nc -z -w 1 10.72.0.22 2379").rc == 0
    assert ask(world, "wetopi-ops01", "nc -z -w 1 10.72.0.22 9345").rc == 1
    health = etcdctl(world, "rke-cp01", "endpoint health --cluster -w json")
    assert all(row["health"] for row in json.loads(health.out))
    assert "error dialing backend" in etcdctl(world, "rke-cp02", "member list").err


def test_a_dead_member_makes_its_api_server_unready():
    world = world_at("c", ("etcd-member-down", "rke-cp03"))
    assert not world.is_api_ready(world.hosts["rke-cp03"])
    assert world.is_api_ready(world.hosts["rke-cp01"])
    assert "started" in etcdctl(world, "rke-cp01", "member list").out
    failing = ask(world, "rke-cp03", f"{KUBECTL} get nodes")
    assert (failing.rc, failing.out) == (1, "")


def test_without_quorum_nothing_is_ready():
    world = world_at("c", "etcd-quorum-lost")
    assert not any(world.is_api_ready(host) for host in world.control_planes)
    assert vip_holders(world) == []


def test_two_clusters_have_two_ids():
    world = world_at("c", ("etcd-two-clusters", ["rke-cp02", "rke-cp03"]))
    lists = {
        name: json.loads(etcdctl(world, name, "member list -w json").out)
        for name in ("rke-cp01", "rke-cp02", "rke-cp03")
    }
    ids = {name: member_list["header"]["cluster_id"] for name, member_list in lists.items()}
    assert ids["rke-cp01"] != ids["rke-cp02"] == ids["rke-cp03"]
    assert [len(lists[name]["members"]) for name in lists] == [1, 2, 2]


def test_a_split_brain_lists_three_started_members():
    world = world_at("c", ("etcd-split-brain", ["rke-cp02", "rke-cp03"]))
    listed = json.loads(etcdctl(world, "rke-cp02", "member list -w json").out)
    assert [bool(member["name"]) for member in listed["members"]] == [True] * 3
    assert all(world.is_api_ready(host) for host in world.control_planes)


def test_members_carry_ids_that_floats_cannot_hold():
    listed = json.loads(etcdctl(world_at("c"), "rke-cp01", "member list -w json").out)
    assert all(member["ID"] > 2**53 for member in listed["members"])


@pytest.mark.parametrize("phase", [phase.value for phase in Phase])
def test_each_phase_has_what_the_runbook_applied(phase):
    world = world_at(phase)
    target = Phase.from_name(phase)
    nodes = world.objects.select("Node")
    expected = 0 if target is Phase.ZERO else 1 if target is Phase.B else 3
    expected = 6 if target.has_reached(Phase.D) else expected
    assert len(nodes) == expected
    ready = [get_condition(node, "Ready")["status"] == "True" for node in nodes]
    assert ready == [target.has_reached(Phase.E)] * expected
    tainted = [
        any(taint["key"] == "node-role.kubernetes.io/control-plane" for taint in taints)
        for taints in (node["spec"].get("taints", []) for node in nodes)
    ]
    assert tainted.count(True) == (3 if target.has_reached(Phase.D) else 0)
    agents = world.objects.select("Pod", "kube-system", {"k8s-app": "cilium"})
    names = {pod["spec"]["nodeName"] for pod in agents}
    assert names == (
        {node["metadata"]["name"] for node in nodes} if target.has_reached(Phase.E) else set()
    )
    namespaces = {item["metadata"]["name"] for item in world.objects.select("Namespace")}
    assert ("argocd" in namespaces) == target.has_reached(Phase.G)


def test_identity_comes_from_the_seed():
    early, late = world_at("c"), world_at("g")
    assert early.pki.server_ca == late.pki.server_ca
    assert early.pki.issue_admin_certificate() == late.pki.issue_admin_certificate()
    for kind, namespace, name in (("Namespace", "", "kube-system"), ("Node", "", "rke-cp01")):
        first, second = (world.objects.get(kind, namespace, name) for world in (early, late))
        assert first["metadata"]["uid"] == second["metadata"]["uid"]


def test_a_hundred_nodes():
    world = world_at("g", nodes=100)
    result = ask(world, "rke-cp01", f"{KUBECTL} get nodes --no-headers")
    assert len(result.out.splitlines()) == 100
    addresses = [machine.address for machine in Layout.from_node_count(100).machines]
    assert len(set(addresses)) == len(addresses) == 102


def test_two_pods_that_draw_the_same_name_both_exist():
    value = bytes.fromhex("724621df41017c042e5778de2b13bf4d0e2092f239029a62715db9f9140b484c")
    seed = replace(SEED, value=value)
    assert (
        len({seed.derive_name_suffix(f"cilium rke-platform{n}", digits=5) for n in (13, 40)}) == 1
    )
    world = build_world(seed, Layout.from_node_count(43), Phase.G)
    pods = world.objects.iterate("Pod")
    assert sum(pod["metadata"]["labels"].get("k8s-app") == "cilium" for pod in pods) == 43


def test_too_many_or_too_few_nodes():
    for count in (2, 301):
        with pytest.raises(ValueError, match="3 to 300 nodes"):
            Layout.from_node_count(count)
