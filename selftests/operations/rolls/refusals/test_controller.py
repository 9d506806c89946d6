"""system-upgrade-controller may change only the node whose turn it is."""

import json

import msgspec
import pytest

from rke2_acceptance.cluster.queries.kube.nodes import NodeList, parse_node
from rke2_acceptance.cluster.queries.kube.pod_model import PodObject
from rke2_acceptance.cluster.queries.kube.workloads import Job
from rke2_acceptance.operations.roll_checks import plans, upgrade_jobs
from rke2_acceptance.operations.roll_checks.job_follower import JobFollower
from rke2_acceptance.operations.roll_checks.plans import RELEASE_LABEL, Plan
from rke2_acceptance.operations.roll_checks.upgrade_jobs import ControllerState, NodeJobs
from selftests.components.texts import node_object
from selftests.operations.rolls.refusals.answers import assert_check
from selftests.operations.rolls.test_gate_refusals import build_context, run_check
from selftests.procedures.rolls.test_rule_refusals import S1, S2, TARGET, reserved

ROLL_ID = build_context().state.id
DONE_LABEL = "plan.upgrade.cattle.io/servers"
RELEASED = {RELEASE_LABEL: ROLL_ID}


def build_object(kind, name, *, namespace="system-upgrade", labels=(), **fields):
    metadata = {"name": name, "namespace": namespace, "uid": name, "labels": dict(labels)}
    return msgspec.convert({"metadata": metadata, **fields}, kind)


def build_plan(name="servers", spec=(), status=(), **metadata):
    selector = {"matchLabels": RELEASED}
    spec = {"version": TARGET, "concurrency": 1, "nodeSelector": selector} | dict(spec)
    status = {"latestVersion": TARGET.replace("+", "-"), "latestHash": "new"} | dict(status)
    return build_object(Plan, name, spec=spec, status=status, **metadata)


def build_node(name=S1, labels=()):
    node = node_object(name)
    node["metadata"]["labels"] = dict(labels)
    return parse_node(json.dumps(node))


def build_job(outcome=None):
    conditions = [{"type": outcome, "status": "True"}] if outcome else []
    return build_object(Job, "job", labels={DONE_LABEL: "new"}, status={"conditions": conditions})


def build_pod(phase):
    return build_object(PodObject, "pod", status={"phase": phase})


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        ({"version": TARGET}, True),
        ({"version": TARGET.replace("+", "-")}, True),
        ({"version": "", "upgrade": {"image": "rancher/rke2-upgrade"}}, True),
        ({"version": "", "channel": "https://update.rke2.io/v1-release/channels/stable"}, True),
        ({"version": "24.04", "upgrade": {"image": "ubuntu"}}, False),
    ],
)
def test_any_one_sign_marks_a_plan_that_upgrades_rke2(spec, expected):
    assert build_plan(spec=spec).upgrades_rke2 is expected


def test_any_one_sign_marks_a_plan_that_rancher_owns():
    assert build_plan(labels={"rancher-managed": "true"}).is_owned_by_rancher
    assert build_plan("rke2-master-plan", namespace="cattle-system").is_owned_by_rancher
    assert not build_plan().is_owned_by_rancher


def test_a_plan_without_a_hash_is_done_with_no_node():
    node = build_node(labels={DONE_LABEL: ""})
    assert not build_plan(status={"latestHash": ""}).is_done_with(node)


@pytest.mark.parametrize(
    ("node", "status", "expected"),
    [
        (build_node(), {}, ""),
        (build_node(S2), {}, f"{S1} is not registered"),
        (build_node(labels={DONE_LABEL: "disabled"}), {}, "no Plans for RKE2 would select"),
        (build_node(labels={DONE_LABEL: "new"}), {}, "as done"),
        (build_node(), {"latestHash": ""}, "has not picked up"),
    ],
)
def test_a_node_is_released_only_if_its_plan_would_upgrade_it(node, status, expected):
    answer = [build_plan(status=status)], NodeList((node,))
    assert_check(plans.check_one_plan_upgrades_node(build_context()), [answer], expected)


@pytest.mark.parametrize(
    ("name", "label", "jobs", "expected"),
    [
        (S1, ROLL_ID, NodeJobs((build_job(),)), ""),
        (S1, None, NodeJobs((build_job(),)), ""),
        (S1, "earlier", NodeJobs(), "left by an earlier roll"),
        (S2, ROLL_ID, NodeJobs(), "has the label"),
        (S2, None, NodeJobs((build_job("Complete"),)), ""),
        (S2, None, NodeJobs((build_job(),)), "a leftover job"),
        (S2, None, NodeJobs(pods=(build_pod("Pending"),)), "a leftover job"),
        (S2, None, NodeJobs(pods=(build_pod("Running"),)), f"is upgrading {S2}"),
    ],
)
def test_no_node_goes_while_the_controller_can_change_another(name, label, jobs, expected):
    released = {name: build_node(name, {RELEASE_LABEL: label})} if label else {}
    state = ControllerState((), released, {name: jobs})
    assert_check(upgrade_jobs.check_no_other_release(build_context()), [state], expected)


@pytest.mark.parametrize(
    ("outcome", "applying", "expected"),
    [
        (None, [], ""),
        ("Failed", [], "has failed, and no other can start"),
        ("Complete", [], "has completed, and no other can start"),
        (None, [S2], "has not updated the status"),
    ],
)
def test_a_node_is_released_only_if_the_controller_can_start_its_job(outcome, applying, expected):
    plan = build_plan(status={"applying": applying})
    state = ControllerState((plan,), {}, {S1: NodeJobs((build_job(outcome),))})
    assert_check(upgrade_jobs.check_controller_can_start_job(build_context()), [state], expected)


@pytest.mark.parametrize(
    ("selecting", "released", "expected"),
    [
        ((build_plan(),), {S1: build_node(labels=RELEASED | {DONE_LABEL: "new"})}, ""),
        ((build_plan(),), {}, "no Plan selects"),
        ((), {S1: build_node(labels=RELEASED)}, "no Plan selects"),
        ((build_plan(),), {S1: build_node(labels={DONE_LABEL: "new"})}, "no Plan selects"),
    ],
)
def test_a_node_that_no_plan_selects_any_more_is_not_finished(selecting, released, expected):
    check = JobFollower().check_job_finished(build_context(S1, reserved(S1)))
    assert_check(check, [ControllerState(selecting, released, {})], expected)


def test_a_plan_that_does_not_wait_for_the_roll_s_label_is_refused():
    answer = [build_plan(spec={"nodeSelector": {}})], NodeList((build_node(),))
    check = plans.check_one_plan_upgrades_node(build_context())
    assert_check(check, [answer], "does not wait for this roll's label")


@pytest.mark.parametrize(
    ("selector", "labels", "expected"),
    [
        ({}, {}, f"can start {S2} at any time"),
        ({}, {DONE_LABEL: "new"}, ""),
        ({"matchLabels": {"pool": "other"}}, {}, ""),
        ({"matchLabels": RELEASED}, RELEASED, ""),
    ],
)
def test_no_node_goes_while_a_plan_can_start_another_by_itself(selector, labels, expected):
    node = build_node(S2, labels)
    answer = [build_plan(spec={"nodeSelector": selector})], NodeList((node,))
    assert_check(plans.check_no_other_node_can_start(build_context()), [answer], expected)


def test_a_roll_with_the_drain_option_drains_every_node():
    context = build_context(None, drains=True, kind="reboot", target=None)
    assert run_check(plans.find_drained_nodes(context)).keys() == context.state.nodes.keys()


@pytest.mark.parametrize(
    "check", [plans.check_one_plan_upgrades_node, plans.check_no_other_node_can_start]
)
def test_an_invalid_plan_is_refused(check):
    condition = {"type": "Validated", "status": "False", "reason": "Error"}
    answer = [build_plan(status={"conditions": [condition]})], NodeList((build_node(),))
    assert_check(check(build_context()), [answer], "is invalid")
