"""`after` compares the cluster with the target and with the baseline."""

import json
from copy import deepcopy

import pytest

from rke2_acceptance.procedures.rolls.state import RELEASE_LABEL
from selftests.operations.health.harness import delete, fault, merge
from selftests.operations.rolls.node.steps import (
    AGENT,
    SECOND,
    assert_passed,
    assert_stopped,
    pass_nodes,
    upgraded,
)

CLAIM = {"namespace": "default", "name": "data"}
BOUND = {"spec": {"volumeName": "pv-1"}, "status": {"phase": "Bound"}}
HASH = {"rke2.io/encryption-config-hash": "start-0"}
FAULTS = {
    "old agent": (upgraded(AGENT, "v1.36.3+rke2r1"), "after.versions", AGENT),
    "cordoned": (fault("node-cordoned", node=AGENT), "after.nodes", "kubectl uncordon"),
    "chart": (fault("chart-fails"), "after.charts", "logs job/helm-install-rke2-traefik"),
    "no chart job": (
        delete("Job", namespace="kube-system", name="helm-install-rke2-coredns"),
        "after.charts",
        "helm-install-rke2-coredns has not succeeded",
    ),
    "workload": (fault("workload-stays-down"), "after.workloads", "rke2-snapshot-controller"),
    "claim": (
        merge("PersistentVolumeClaim", {"status": {"phase": "Lost"}}, **CLAIM),
        "after.volumes",
        "default/data is Lost",
    ),
    "label": (fault("label-lost", node=AGENT), "after.labels", f"kubectl label node {AGENT}"),
    "taint": (fault("cp-taint-missing"), "after.labels", f"kubectl taint node {SECOND}"),
    "hash": (
        merge("Node", {"metadata": {"annotations": HASH}}, name=SECOND),
        "after.encryption",
        "hashes do not match",
    ),
}


@pytest.mark.thorough
@pytest.mark.parametrize(("change", "gate", "cause"), FAULTS.values(), ids=FAULTS)
def test_a_fault_keeps_the_roll_open(lab, change, gate, cause):
    claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": dict(CLAIM)}
    lab.apply(lambda world: world.objects.put(claim | deepcopy(BOUND)))
    lab.open_roll()
    pass_nodes(lab, *lab.roll.nodes)
    lab.apply(change)
    assert_stopped(lab.run_step("after", gates=[gate]), gate, cause)


def test_labels_that_change_by_design_are_ignored(lab):
    def label(value):
        labels = dict.fromkeys((RELEASE_LABEL, "plan.upgrade.cattle.io/agents"), value)
        return merge("Node", {"metadata": {"labels": labels}}, name=AGENT)

    lab.apply(label("old"))
    lab.open_roll()
    lab.apply(label("new"), fault("node-cordoned", node=AGENT))
    assert_passed(lab.run_step("after", gates=["after.labels"]))


@pytest.mark.thorough
def test_a_label_may_move_to_another_node_but_not_vanish(lab):
    def label(name, value):
        return merge("Node", {"metadata": {"labels": {"example.com/egress": value}}}, name=name)

    lab.apply(label(AGENT, "active"))
    lab.open_roll()
    lab.apply(label(AGENT, None))
    assert_stopped(lab.run_step("after", gates=["after.labels"]), "after.labels", "egress=active")
    lab.apply(label(SECOND, "active"))
    assert_passed(lab.run_step("after", gates=["after.labels"]))


@pytest.mark.thorough
def test_the_baseline_is_small_and_is_kept_when_the_roll_is_resumed(lab):
    lab.open_roll()
    recorded = json.dumps(lab.baseline)
    assert len(recorded) < 8000
    assert "node-args" not in recorded
    lab.apply(upgraded(), fault("node-cordoned", node=AGENT))
    result = lab.run_step("before", gates=["before.baseline"])
    assert (result.saved, json.dumps(lab.baseline)) == ({}, recorded)
