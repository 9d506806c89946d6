"""An agent with its own `label` belongs to another pool than the platform's workers."""

from dataclasses import replace
from types import SimpleNamespace

import msgspec
import pytest
import yaml

from rke2_acceptance.cluster.inventory import drill_targets
from rke2_acceptance.cluster.inventory.cluster import Label
from rke2_acceptance.cluster.inventory.loader import InventoryError, parse_inventory
from rke2_acceptance.cluster.inventory.schema.writer import to_inventory_dict
from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode
from rke2_acceptance.cluster.queries.kube.workloads import DaemonSet
from rke2_acceptance.components.pods.system_components import list_csi_plugin_nodes
from rke2_acceptance.components.workers.drain_drill import WorkerDrain
from rke2_acceptance.drills.sandbox.sandbox import check_pods_on_platform_workers
from rke2_acceptance.operations.disruption import agents
from selftests.components.gate_runner import run_gate
from selftests.components.joined import build_joined_world
from selftests.components.world import wetopi

AGENT = "rke-platform01"
ROLE = "wetopi.io/role"
GPU = Label("example.com/pool", "gpu")
OWN_TAINT = {"key": "nvidia.com/gpu", "effect": "NoSchedule"}
NOT_READY = {"key": "node.kubernetes.io/not-ready", "effect": "NoSchedule"}


def with_pool(*names, **changes):
    cluster = wetopi()
    nodes = [replace(node, label=GPU) if node.name in names else node for node in cluster.nodes]
    return replace(cluster, nodes=tuple(nodes), **changes)


def build_world(labels, taints=(), **changes):
    world = build_joined_world()
    world.cluster = with_pool(AGENT, **changes)
    node = world.nodes[AGENT]
    del node["metadata"]["labels"][ROLE]
    node["metadata"]["labels"] |= labels
    node["spec"]["taints"] = list(taints)
    return world


def load(labels):
    """Return the runbook's site with a fourth agent, and with these labels by node name."""
    tree = to_inventory_dict(wetopi())
    tree["nodes"].append({"name": "gpu-1", "role": "agent", "address": "10.72.0.51"})
    for node in tree["nodes"]:
        if node["name"] in labels:
            node["label"] = labels[node["name"]]
    return parse_inventory(yaml.safe_dump(tree), wetopi().source)


def test_the_label_is_read_and_written():
    cluster = load({"gpu-1": "example.com/pool=gpu"})
    assert [node.label for node in cluster.workers] == [None, None, None, GPU]
    assert to_inventory_dict(cluster)["nodes"][-1]["label"] == "example.com/pool=gpu"


@pytest.mark.parametrize(
    ("labels", "message"),
    [
        ({"rke-cp01": "a=b"}, "expected on agents only"),
        ({"gpu-1": f"{ROLE}=platform"}, "the same label as `worker_label`"),
        ({"gpu-1": "gpu"}, "expected a label as key=value"),
        ({"gpu-1": "a=b", AGENT: "a=b"}, "expected at least 3 platform workers"),
    ],
)
def test_a_wrong_label_is_refused(labels, message):
    with pytest.raises(InventoryError, match=message):
        load(labels)


@pytest.mark.parametrize("gate", ["D.2", "D2.labels"])
@pytest.mark.parametrize(
    ("labels", "verdict", "text"),
    [
        ({GPU.key: "gpu"}, "PASS", ""),
        ({GPU.key: "gpu", ROLE: "batch"}, "PASS", ""),
        ({}, "FAIL", "example.com/pool is None, expected 'gpu'"),
        ({GPU.key: "gpu", ROLE: "platform"}, "FAIL", "only on workers without a `label`"),
    ],
)
def test_the_agent_has_its_own_label_and_not_the_workers(gate, labels, verdict, text):
    run_gate(build_world(labels), gate).expect(verdict, text)


@pytest.mark.parametrize(
    ("gate", "settings"), [("D.2", {}), ("D2.labels", {}), ("D2.labels", {"worker_label": None})]
)
@pytest.mark.parametrize(
    ("label", "text"),
    [
        (Label("kubernetes.io/os", "linux"), "is also on a platform worker"),
        (Label("kubernetes.io/hostname", AGENT), "names no pool"),
    ],
)
def test_a_label_that_it_has_anyway_does_not_excuse_a_lost_one(gate, settings, label, text):
    world = build_world({}, **settings)
    nodes = (replace(node, label=node.label and label) for node in world.cluster.nodes)
    world.cluster = replace(world.cluster, nodes=tuple(nodes))
    for name, node in world.nodes.items():
        node["metadata"]["labels"] |= {"kubernetes.io/os": "linux", "kubernetes.io/hostname": name}
    run_gate(world, gate).expect("FAIL", text)


@pytest.mark.parametrize(("labels", "verdict"), [({GPU.key: "gpu"}, "PASS"), ({}, "FAIL")])
def test_the_label_is_checked_without_a_worker_label(labels, verdict):
    run_gate(build_world(labels, worker_label=None), "D2.labels").expect(verdict)


def test_a_platform_worker_still_needs_its_label_and_no_taint():
    world = build_world({GPU.key: "gpu"})
    del world.nodes["rke-platform02"]["metadata"]["labels"][ROLE]
    world.nodes["rke-platform02"]["spec"]["taints"] = [OWN_TAINT]
    run_gate(world, "D.2").expect("FAIL", "rke-platform02")
    run_gate(world, "D.6", "rke-platform02").expect("FAIL", "nvidia.com/gpu")


@pytest.mark.parametrize(
    ("key", "verdict"),
    [
        ("node-role.kubernetes.io/gpu", "PASS"),
        ("node.kubernetes.io/unschedulable", "FAIL"),
        ("node.kubernetes.io/disk-pressure", "FAIL"),
        ("node.cloudprovider.kubernetes.io/uninitialized", "FAIL"),
        ("node.cilium.io/agent-not-ready", "FAIL"),
    ],
)
def test_only_the_taints_of_kubernetes_and_cilium_stop(key, verdict):
    world = build_world({}, [OWN_TAINT, {"key": key, "effect": "NoSchedule"}])
    assert OWN_TAINT["key"] not in run_gate(world, "D.6", AGENT).expect(verdict).text


def test_the_drills_never_choose_it_or_count_it_as_room():
    cluster = with_pool(AGENT)
    others = list(cluster.workers[1:])
    drain = SimpleNamespace(context=SimpleNamespace(cluster=cluster))
    assert list(WorkerDrain.list_candidates(drain)) == others
    assert drill_targets.list_rebootable_agents(cluster) == others
    assert "nowhere to go" in drill_targets.find_drain_refusal(with_pool(AGENT, "rke-platform02"))
    only_pools = with_pool(*(node.name for node in cluster.workers))
    assert "own `label`" in drill_targets.find_drain_refusal(only_pools)
    assert "own `label`" in drill_targets.find_reboot_refusal(only_pools)


@pytest.mark.parametrize(("pool", "is_refused"), [([AGENT], True), ([], False)])
def test_the_last_platform_worker_is_the_last_agent(monkeypatch, pool, is_refused):
    def read_agents(_ctx, _disruption):
        yield from ()
        return {AGENT, "rke-platform02"}, {"rke-platform03": "rke-platform03 is cordoned"}

    monkeypatch.setattr(agents, "_read_agents", read_agents)
    cluster = with_pool(*pool)
    disruption = SimpleNamespace(node=cluster.node("rke-platform02"))
    with pytest.raises(StopIteration) as end:
        next(agents.check_not_last_agent(SimpleNamespace(cluster=cluster), disruption))
    assert bool(end.value.value) is is_refused


@pytest.mark.parametrize("has_selector", [True, False])
def test_only_a_pod_without_the_workers_selector_may_land_there(has_selector):
    cluster = with_pool(AGENT)
    pod = SimpleNamespace(
        node=AGENT,
        requested_node_labels=(cluster.worker_label,) if has_selector else (),
        accepted_by_kubelet=True,
        status_reason="",
    )
    assert bool(check_pods_on_platform_workers({"check": pod}, cluster)) is has_selector


@pytest.mark.parametrize(
    ("taints", "spec", "is_needed"),
    [
        ([OWN_TAINT], {}, False),
        ([OWN_TAINT], {"tolerations": [{"key": "nvidia.com/gpu", "operator": "Exists"}]}, True),
        ([OWN_TAINT | {"effect": "PreferNoSchedule"}], {}, True),
        ([NOT_READY], {}, True),
        ([], {}, True),
        ([], {"nodeSelector": {ROLE: "platform"}}, True),
        (
            [OWN_TAINT],
            {"tolerations": [{"operator": "Exists"}], "nodeSelector": {ROLE: "a"}},
            False,
        ),
    ],
)
def test_it_needs_a_node_plugin_only_where_the_daemonset_goes(taints, spec, is_needed):
    cluster = with_pool(AGENT)
    labels = {"app": "ceph-csi-rbd", "component": "nodeplugin"}
    daemonset = {
        "metadata": {"name": "ceph-csi-rbd-nodeplugin", "namespace": "kube-system"},
        "spec": {"template": {"metadata": {"labels": labels}, "spec": spec}},
    }
    nodes = [
        {"metadata": {"name": node.name}, "spec": {"taints": taints}} for node in cluster.workers
    ]
    needing = list_csi_plugin_nodes(
        cluster,
        lambda: [msgspec.convert(daemonset, DaemonSet)],
        lambda: msgspec.convert(nodes, list[RegisteredNode]),
    )
    assert tuple(needing) == cluster.workers[0 if is_needed else 1 :]
