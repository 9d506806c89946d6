"""Workloads are compared with the baseline by the number of pods that they should have today."""

import json
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest

from rke2_acceptance.queries.requests import HttpResponse
from rke2_acceptance.rolls.checks.context import RollContext
from rke2_acceptance.rolls.checks.next_node import check_add_ons, check_workloads
from rke2_acceptance.rolls.events import RollKind
from rke2_acceptance.rolls.state import Roll
from selftests.health.harness import load_example

CLUSTER = load_example("single-server")


def evaluate(check, name, recorded, desired=None, **status):
    """Run a check on a cluster whose only object is this Deployment, or that has none."""
    metadata = {"namespace": "kube-system", "name": name, "generation": 2}
    deployment = {"metadata": metadata, "spec": {"replicas": desired}, "status": status}

    def respond(request):
        items = (
            [deployment] if request.path.endswith("/deployments") and desired is not None else []
        )
        body = json.dumps({"kind": "List", "items": items}).encode()
        return HttpResponse(request, 200, body, datetime.now(UTC), 0.0)

    client = SimpleNamespace(send=lambda requests: {item: respond(item) for item in requests})
    baseline = {"workloads": {f"Deployment kube-system/{name}": recorded} if recorded else {}}
    roll = Roll("test", RollKind.RESTART, None, {})
    return RollContext(CLUSTER, client, "next.test", state=roll, baseline=baseline).evaluate(check)


@pytest.mark.parametrize(
    ("recorded", "desired", "available", "passes"),
    [
        pytest.param([3, 3], 1, 1, True, id="scaled down"),
        pytest.param([3, 3], 0, 0, True, id="scaled to zero"),
        pytest.param([1, 1], 3, 2, False, id="scaled up and incomplete"),
        pytest.param([3, 2], 3, 2, True, id="as degraded as before"),
        pytest.param([3, 2], 3, 1, False, id="more degraded than before"),
        pytest.param([3, 3], None, 0, True, id="deleted"),
        pytest.param(None, 3, 0, True, id="new"),
    ],
)
def test_a_workload_must_not_get_worse(recorded, desired, available, passes):
    findings = evaluate(check_workloads, "web", recorded, desired, availableReplicas=available)
    assert [finding.where for finding in findings] == ([] if passes else ["kube-system/web"])


@pytest.mark.parametrize(
    "status", [{"unavailableReplicas": 1}, {"updatedReplicas": 1}, {"observedGeneration": 1}]
)
def test_an_add_on_must_finish_its_rollout_although_its_old_pods_are_available(status):
    assert evaluate(check_add_ons, "rke2-traefik", [2, 2], 2, availableReplicas=2) == ()
    (finding,) = evaluate(check_add_ons, "rke2-traefik", [2, 2], 2, availableReplicas=2, **status)
    assert "has not finished its rollout" in finding


def test_the_status_of_coredns_does_not_count_without_its_pods():
    (finding,) = evaluate(check_add_ons, "coredns", [2, 2], 2, availableReplicas=2)
    assert "has 0 of 2 pods available" in finding
