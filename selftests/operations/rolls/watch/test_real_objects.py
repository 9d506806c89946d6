"""What the suite concludes from objects of the real system-upgrade-controller v0.20.1."""

import json
from datetime import UTC, datetime
from pathlib import Path
from types import SimpleNamespace

import pytest
import yaml

from rke2_acceptance.cluster.queries.findings import PermanentFinding
from rke2_acceptance.cluster.queries.kube.model import parse_object
from rke2_acceptance.cluster.queries.kube.nodes import parse_node
from rke2_acceptance.cluster.queries.kube.pod_model import PodObject
from rke2_acceptance.cluster.queries.kube.workloads import Job
from rke2_acceptance.cluster.queries.query import run_query
from rke2_acceptance.cluster.queries.requests import HttpResponse
from rke2_acceptance.operations.roll_checks.context import RollContext
from rke2_acceptance.operations.roll_checks.job_follower import JobFollower
from rke2_acceptance.operations.roll_checks.plans import Plan, check_plan_is_valid
from rke2_acceptance.operations.roll_checks.upgrade_jobs import ControllerState, NodeJobs
from rke2_acceptance.procedures.rolls.events import RollKind
from rke2_acceptance.procedures.rolls.state import Roll
from selftests.operations.health.harness import load_example

CAPTURES = Path(__file__).with_name("captures")
DRAIN_LOG = "error when evicting pods/web: Cannot evict pod as it would violate the pod's budget.\n"


def read(name):
    document = yaml.safe_load((CAPTURES / f"{name}.yaml").read_text())
    return document["items"][0] if "items" in document else document


def parse(name, kind):
    return parse_object(json.dumps(read(name)), kind)


def build_node(name, plan):
    """Return a node that the Plan selects."""
    selector = plan["spec"]["nodeSelector"]
    labels = {"kubernetes.io/hostname": name, **selector["matchLabels"]}
    for expression in selector["matchExpressions"]:
        if expression["operator"] == "Exists":
            labels[expression["key"]] = "true"
    return {
        "kind": "Node",
        "metadata": {"name": name, "uid": "1", "labels": labels},
        "status": {"nodeInfo": {"kubeletVersion": "v1.34.0+rke2r1"}},
    }


def follow(follower, name, plan, jobs=(), pods=()):
    """Return what the follower finds if the API has these objects."""
    lists = {"plans": [plan], "nodes": [build_node(name, plan)], "jobs": jobs, "pods": pods}

    def respond(request):
        resource = request.path.partition("?")[0].rpartition("/")[2]
        page = {"kind": "List", "items": lists.get(resource)}
        body = DRAIN_LOG if resource == "log" else json.dumps(page)
        return HttpResponse(request, 200, body.encode(), datetime.now(UTC), 0.0)

    client = SimpleNamespace(send=lambda requests: {item: respond(item) for item in requests})
    roll = Roll("test", RollKind.UPGRADE, plan["spec"]["version"], {})
    node = SimpleNamespace(name=name)
    context = RollContext(load_example("edge"), client, "", state=roll, current_node=node)
    (finding,) = run_query(client, follower.check_job_finished(context))
    return finding


@pytest.mark.parametrize(
    ("pod", "is_changing"),
    [("pod-unschedulable", False), ("pod-draining", True), ("pod-failed", True)],
)
def test_a_job_has_begun_once_a_container_has_run_even_if_its_pod_is_pending(pod, is_changing):
    jobs = NodeJobs((parse("job-retrying", Job),), (parse(pod, PodObject),))
    assert (jobs.is_active, jobs.is_changing_node) == (True, is_changing)


def test_a_job_whose_pod_was_lost_in_the_restart_of_rke2_is_still_changing_its_node():
    pod = parse("pod-lost-in-restart", PodObject)
    document = read("job-retrying")
    document["metadata"]["uid"] = pod.controller.uid
    assert NodeJobs((parse_object(json.dumps(document), Job),), (pod,)).is_changing_node


def test_a_failed_job_and_its_pods_change_nothing_any_more():
    jobs = NodeJobs((parse("job-deadline-exceeded", Job),), (parse("pod-failed", PodObject),))
    assert not jobs.is_active


def test_only_the_invalid_plan_is_invalid_and_only_the_waiting_one_waits():
    plans = {path.stem: parse(path.stem, Plan) for path in CAPTURES.glob("plan-*.yaml")}
    assert [name for name in plans if check_plan_is_valid(plans[name])] == ["plan-invalid"]
    assert [name for name in plans if plans[name].waits_for_window] == ["plan-outside-window"]
    assert "cannot specify both" in check_plan_is_valid(plans["plan-invalid"])[0]


def test_a_plan_that_names_a_node_without_the_label_is_outdated():
    plan = parse("plan-stale-applying", Plan)
    node = parse_node(json.dumps(build_node("rke-cp01", read("plan-stale-applying"))))
    assert ControllerState((plan,), {}, {}).list_outdated_plans() == [plan]
    assert ControllerState((plan,), {node.name: node}, {}).list_outdated_plans() == []


@pytest.mark.parametrize(
    ("plan", "cause"),
    [("plan-invalid", "is invalid: spec.drain"), ("plan-outside-window", "window of Plan")],
)
def test_a_plan_that_starts_no_job_ends_the_wait_at_once(plan, cause):
    follower = JobFollower()
    finding = follow(follower, "rke-platform01", read(plan))
    assert isinstance(finding, PermanentFinding)
    assert cause in finding
    assert not follower.has_seen_job


def test_the_cause_outlives_a_pod_that_the_deadline_deletes():
    follower = JobFollower()
    plan = read("plan-job-failed")
    failed_job = read("job-deadline-exceeded")
    running_job = failed_job | {"status": {"active": 1}}
    finding = follow(follower, "rke-platform02", plan, [running_job], [read("pod-draining")])
    assert not isinstance(finding, PermanentFinding)

    finding = follow(follower, "rke-platform02", plan, [failed_job])

    assert isinstance(finding, PermanentFinding)
    assert finding.details == (
        "DeadlineExceeded: Job was active longer than specified deadline",
        "its container `drain` had not finished",
        f"log: {DRAIN_LOG.strip()}",
    )
    assert " logs " not in finding.hint
