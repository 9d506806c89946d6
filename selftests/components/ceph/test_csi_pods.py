"""Tests of F2.pods: which pods of the CSI driver must run, and on which nodes."""

import json
from contextlib import nullcontext

import pytest

from rke2_acceptance.cluster.inventory.cluster import Role
from rke2_acceptance.cluster.queries.kube.pods import parse_selected_pods
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.ceph.csi.logs import require_no_lost_logs
from rke2_acceptance.components.pods.system_components import check_csi_pods_running
from selftests.components.world import wetopi

CLUSTER = wetopi()
WORKERS = [node.name for node in CLUSTER.nodes if node.role is Role.WORKER]
PLUGIN, PROVISIONER = "nodeplugin", "provisioner"


def pod(name, component, node, **other):
    """Return a running driver pod. `other` is merged into its status or its metadata."""
    labels = {"app": "ceph-csi-rbd", "component": component}
    metadata = {"name": name, "namespace": "kube-system", "uid": name, "labels": labels}
    container = {"name": "csi-rbdplugin", "ready": other.pop("ready", True), "state": {}}
    status = {
        "phase": other.pop("phase", "Running"),
        "conditions": [{"type": "Ready", "status": "True"}],
        "containerStatuses": [container],
    }
    return {"metadata": metadata | other, "spec": {"nodeName": node}, "status": status}


def driver(**restarts):
    """Return driver pods with the given names and restart counts."""
    pods = [pod(name, PLUGIN, WORKERS[0]) for name in restarts]
    for item, count in zip(pods, restarts.values(), strict=True):
        item["status"]["containerStatuses"][0]["restartCount"] = count
        item["spec"]["containers"] = [{"name": "csi-rbdplugin"}]
    return parse_selected_pods(json.dumps({"kind": "PodList", "items": pods}))


@pytest.mark.parametrize(
    ("before", "after", "lost"),
    [
        ({"a": 3}, {"a": 4}, None),
        ({"a": 3}, {"a": 5}, "`a`"),
        ({"a": 3}, {"b": 0}, "replaced"),
        # A pod that was created during the test also keeps only its last two logs.
        ({"a": 0}, {"a": 0, "b": 1}, None),
        ({"a": 0}, {"a": 0, "b": 2}, "`b`"),
    ],
)
def test_lost_logs_are_reported(before, after, lost):
    with pytest.raises(InconclusiveError, match=lost) if lost else nullcontext():
        require_no_lost_logs(driver(**before), driver(**after))


HEALTHY = {
    **{f"plugin-{node}": pod(f"plugin-{node}", PLUGIN, node) for node in WORKERS},
    **{f"provisioner-{n}": pod(f"provisioner-{n}", PROVISIONER, WORKERS[n]) for n in range(3)},
}
FIRST = f"plugin-{WORKERS[0]}"


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({}, None),
        # The plugin may also run on servers.
        ({"x": pod("x", PLUGIN, "rke-cp01")}, None),
        ({"x": pod("x", "snapshot-controller", "rke-cp01")}, None),
        ({FIRST: None}, "no pod on rke-platform01"),
        ({"x": pod("x", PLUGIN, WORKERS[0])}, "2 pods on rke-platform01, expected one"),
        # There are as many pods as workers, but one worker has none.
        ({FIRST: pod("x", PLUGIN, WORKERS[1])}, "no pod on rke-platform01"),
        ({FIRST: pod(FIRST, PLUGIN, WORKERS[0], ready=False)}, "not Ready"),
        ({"x": pod("x", PLUGIN, "rke-platform09")}, "which is not in the inventory"),
        ({"x": pod("x", PLUGIN, "", phase="Pending")}, "bound to no node"),
        ({"x": pod("x", PLUGIN, "rke-cp01", ready=False)}, "`x` on rke-cp01 is Running, not Ready"),
        ({f"provisioner-{n}": None for n in range(3)}, "no pod in kube-system has the label compo"),
        ({"provisioner-2": pod("provisioner-2", PROVISIONER, "", phase="Pending")}, "is Pending"),
        ({f"provisioner-{n}": pod(f"provisioner-{n}", PROVISIONER, WORKERS[n], phase="Succeeded")
          for n in range(3)}, "is Succeeded"),
        ({"provisioner-2": pod("provisioner-2", PROVISIONER, WORKERS[2],
                               deletionTimestamp="2026-11-30T12:00:00Z")}, "is Terminating"),
        # The driver's other components must be ready too.
        ({"x": pod("x", "snapshot-controller", WORKERS[0], ready=False)}, "`x` on rke-platform01"),
        (dict.fromkeys(HEALTHY), "no pod in kube-system has the label"),
    ],
)  # fmt: skip
def test_the_drivers_pods(changes, message):
    items = [item for item in (HEALTHY | changes).values() if item]
    pods = parse_selected_pods(json.dumps({"kind": "PodList", "items": items}))
    text = "; ".join(check_csi_pods_running(pods, CLUSTER))
    assert (message in text) if message else not text, text
