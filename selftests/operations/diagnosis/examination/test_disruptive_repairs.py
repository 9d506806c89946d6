"""A repair that deletes a pod or a release is printed only if it was measured to be safe."""

import pytest

from rke2_acceptance.cluster.queries.findings import Finding
from rke2_acceptance.operations.diagnosis.examination import object_reader
from rke2_acceptance.operations.diagnosis.examination.chains import ObjectExaminer
from selftests.operations.diagnosis.examination import test_objects
from selftests.operations.diagnosis.examination.test_objects import (
    NO_PERMISSION,
    NODE,
    RUNNING,
    SYSTEM,
    crashing,
    event,
    log,
    pod,
    waiting,
)
from selftests.operations.health.harness import merge

run_health = test_objects.run_health


def fail_sandbox(error):
    return [
        pod("app", waiting("ContainerCreating")),
        event("Pod", "app", "FailedCreatePodSandBox", error),
    ]


def fail_installer(status):
    name = "helm-install-app"
    return [
        pod(name, status, owner="Job"),
        merge("Pod", {"spec": {"restartPolicy": "OnFailure"}}, namespace=SYSTEM, name=name),
        log(f"app={name}", "Error: UPGRADE FAILED: cannot re-use a name that is still in use"),
    ]


BAD_TOKEN = "error getting ClusterInformation: connection is unauthorized: Unauthorized"
NO_ADDRESS = "failed to allocate for range 0: no IP addresses available in range set: {0}.1-{0}.254"
OWN_RANGE = merge("Node", {"spec": {"podCIDRs": ["10.42.9.0/24"]}}, name=NODE)
SMALL_RANGE = merge("Node", {"spec": {"podCIDRs": ["10.42.9.0/30"]}}, name=NODE)
CNI_ROLLOUT = merge(
    "DaemonSet", {"status": {"updatedNumberScheduled": 1}}, namespace=SYSTEM, name="rke2-canal"
)
DISRUPTIVE_REPAIRS = {
    "an idle installer": (fail_installer(crashing()), True),
    "a working installer": (fail_installer(RUNNING), False),
    "a CNI's token": (fail_sandbox(BAD_TOKEN), True),
    "a CNI that is being updated": ([*fail_sandbox(BAD_TOKEN), CNI_ROLLOUT], False),
    "leaked addresses": ([*fail_sandbox(NO_ADDRESS.format("10.42.9")), OWN_RANGE], True),
    "a range that pods fill": ([*fail_sandbox(NO_ADDRESS.format("10.42.9")), SMALL_RANGE], False),
    "another network's range": ([*fail_sandbox(NO_ADDRESS.format("192.0.2")), OWN_RANGE], False),
}


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("changes", "is_safe"), DISRUPTIVE_REPAIRS.values(), ids=DISRUPTIVE_REPAIRS
)
def test_a_disruptive_repair_needs_its_measurements(lab, changes, is_safe):
    repairs = []

    def examine(ctx):
        reader = object_reader.ObjectReader(ctx)
        name = next(name for name in reader.pods if name.endswith(("/app", "-app")))
        (explanation,) = ObjectExaminer(reader).explain([Finding("failed", where=name)])
        repairs.extend(explanation.fix)

    lab._run({"H17": examine}, changes, example="load-balancer")
    assert len(repairs) == 2
    assert ("is not shown" not in repairs[1]) is is_safe


@pytest.mark.thorough
@pytest.mark.parametrize(
    "changes",
    [
        [*fail_sandbox(BAD_TOKEN), CNI_ROLLOUT],
        fail_sandbox(f"connection is unauthorized: {NO_PERMISSION}"),
    ],
)
def test_the_cnis_pod_is_not_deleted_if_that_is_risky_or_useless(run_health, changes):
    (card,), _ = run_health(*changes, checks=["H17"])
    assert "delete pod" not in card
    assert "Restart" not in card
