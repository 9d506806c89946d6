"""An agent that joins or is scaled down gets a grace period, and no other node does."""

import time
from dataclasses import replace
from datetime import timedelta

import msgspec
import pytest

from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode
from rke2_acceptance.cluster.queries.kube.workloads import Deployment
from rke2_acceptance.operations.discovery.discover import Discovery
from rke2_acceptance.operations.discovery.storage import remember
from rke2_acceptance.operations.health.scaling import list_autoscaled_nodes
from selftests.operations.health.cluster_changes import WORKER, condition, put
from selftests.operations.health.harness import fault, load_example

SERVER = "rke-cp02"
NOT_READY = fault("node-not-ready", node=WORKER)


def created(when, node=WORKER):
    return put("Node", node, {"creationTimestamp": when})


def tainted(key, value=""):
    return put(
        "Node", WORKER, spec={"taints": [{"key": key, "value": value, "effect": "NoSchedule"}]}
    )


UNINITIALIZED = tainted("node.cloudprovider.kubernetes.io/uninitialized", "true")
DISRUPTED = tainted("karpenter.sh/disrupted")
SILENT = put("Node", WORKER, status=condition("Ready", "Unknown", "now-1m"))
CASES = {
    "joining": ("PASS", NOT_READY, created("now-1m")),
    "never became Ready": ("FAIL", NOT_READY, created("now-20m")),
    "died after joining": ("FAIL", SILENT, created("now-5m")),
    "joining server": ("FAIL", fault("node-not-ready", node=SERVER), created("now-1m", SERVER)),
    "being initialized": ("PASS", UNINITIALIZED, created("now-1m")),
    "never initialized": ("FAIL", UNINITIALIZED, created("now-20m")),
    "out of service": ("FAIL", tainted("node.kubernetes.io/out-of-service")),
    "only a candidate": ("FAIL", tainted("DeletionCandidateOfClusterAutoscaler"), SILENT),
    "long dead": ("FAIL", DISRUPTED, put("Node", WORKER, status=condition("Ready", "Unknown"))),
    "full disk": ("FAIL", DISRUPTED, put("Node", WORKER, status=condition("DiskPressure", "True"))),
}


@pytest.mark.thorough
@pytest.mark.parametrize("name", CASES)
def test_situation(lab, name):
    verdict, *changes = CASES[name]
    result = lab.run("H16", *changes)
    assert result.findings
    assert result.verdict == verdict


@pytest.mark.thorough
@pytest.mark.parametrize(("age", "level"), [(60, "WARN"), (3600, "FAIL")])
def test_a_scale_down_is_timed_by_its_taint(lab, age, level):
    taint = tainted("ToBeDeletedByClusterAutoscaler", str(int(time.time()) - age))
    result = lab.run("H16", taint, SILENT, fault("node-cordoned", node=WORKER))
    assert set(result.levels.values()) == {level}


@pytest.mark.thorough
def test_a_taint_without_a_time_is_timed_from_the_first_run_that_saw_it(lab):
    assert lab.run("H16", DISRUPTED, ago=timedelta(minutes=20)).verdict == "PASS"
    assert lab.run("H16", DISRUPTED).verdict == "FAIL"


@pytest.mark.thorough
def test_a_host_that_is_being_removed_is_named_as_not_checked(lab):
    result = lab.run("H13", DISRUPTED, fault("host-down", host=WORKER))
    assert result.levels == {f"H13.unknown {WORKER}": "WARN"}
    assert "not checked" in result.text


def test_only_agents_that_a_controller_manages_count_as_autoscaled():
    metadata = {
        "server": {"labels": {"node-role.kubernetes.io/etcd": "true"}},
        "plain": {},
        "karpenter": {"labels": {"karpenter.sh/nodepool": "default"}},
        "pool": {"annotations": {"cluster.x-k8s.io/owner-kind": "MachineSet"}},
        "pinned": {"annotations": {"cluster-autoscaler.kubernetes.io/scale-down-disabled": "true"}},
    }
    nodes = [
        msgspec.convert({"metadata": {"name": name, **fields}}, RegisteredNode)
        for name, fields in metadata.items()
    ]
    autoscaler = msgspec.convert({"metadata": {"name": "aws-cluster-autoscaler"}}, Deployment)
    template = {"spec": {"containers": [{"image": "rancher/hardened-cluster-autoscaler:v1"}]}}
    dns_autoscaler = msgspec.convert({"metadata": {}, "spec": {"template": template}}, Deployment)
    assert list_autoscaled_nodes(nodes, [dns_autoscaler]) == {"karpenter", "pool"}
    assert list_autoscaled_nodes(nodes, [autoscaler]) == {"karpenter", "pool", "plain"}


def test_a_scale_down_warns_once_and_a_lost_node_keeps_failing(lab, tmp_path):
    cluster = load_example("load-balancer")
    reports = tmp_path / "reports"
    remember(Discovery(cluster, "1234abcd", autoscaled=frozenset({"agent-4"})), reports, ())
    smaller = Discovery(replace(cluster, nodes=cluster.nodes[:-2]), "1234abcd")

    result = lab.run("H37", discovered=True, vanished=remember(smaller, reports, ()).vanished)

    assert result.levels == {"H37.node-gone agent-3": "FAIL", "H37.scaled-down agent-4": "WARN"}
    assert remember(smaller, reports, ()).vanished == ("node agent-3",)
