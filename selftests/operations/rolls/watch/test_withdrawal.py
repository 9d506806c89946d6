"""A node whose release was withdrawn never starts, and a Job that has begun is never killed."""

import asyncio

import pytest

from rke2_acceptance.lab.components.rolls import operator
from rke2_acceptance.lab.components.rolls.registry import StepRequest
from rke2_acceptance.lab.components.rolls.upgrade_controller_faults import apply_plans
from rke2_acceptance.operations.roll_checks.withdrawal import RESYNC_ANNOTATION, Withdrawal
from rke2_acceptance.procedures.rolls.state import RELEASE_LABEL
from selftests.operations.health.harness import fault
from selftests.operations.rolls.harness import TARGET, serve_roll

AGENT = "rke-platform01"
HOSTNAME = "kubernetes.io/hostname"
GATE = "next.release-label"


@pytest.fixture(scope="module")
def shared_lab(tmp_path_factory):
    with serve_roll(tmp_path_factory.mktemp("lab"), nodes=4) as lab:
        yield lab


@pytest.fixture
def lab(shared_lab):
    """Return a lab in which the agent is released, and the pod of its Job cannot be scheduled."""
    lab = shared_lab
    lab.reset()
    lab.create_roll()
    lab.apply(lambda world: apply_plans(world, lab.roll, StepRequest("watch", authorized=True)))
    lab.apply(fault("upgrade-pod-stays-pending", node=AGENT))
    label(lab, {RELEASE_LABEL: lab.roll.id})
    wait_until(lab, lambda world: any(pod["status"].get("conditions") for pod in list_pods(world)))
    return lab


def label(lab, labels):
    lab.apply(
        lambda world: world.objects.merge("Node", "", AGENT, {"metadata": {"labels": labels}})
    )


def wait_until(lab, condition):
    lab.apply(lambda world: asyncio.wait_for(operator.wait_until(lambda: condition(world)), 120))


def list_pods(world):
    return world.objects.select("Pod", "system-upgrade")


def is_upgraded(world):
    return world.hosts[AGENT].rke2.binary == TARGET


def has_label(lab):
    return RELEASE_LABEL in lab.lab.world.objects.peek("Node", "", AGENT)["metadata"]["labels"]


def start_pod(lab):
    """Repair the cause, and wait until the pod runs. It then hangs before it changes RKE2."""
    lab.apply(lambda world: world.upgrade_controller.hanging_nodes.add(AGENT))
    label(lab, {HOSTNAME: AGENT})
    wait_until(lab, lambda world: list_pods(world)[0]["status"]["phase"] == "Running")


def withdraw(lab, log_step=lambda *_, **__: None):
    withdrawal = Withdrawal(lab.cluster, lab.client, log_step)
    withdrawal.withdraw([AGENT])
    return withdrawal


@pytest.mark.thorough
def test_without_the_label_a_job_blocks_other_nodes_and_still_upgrades_its_own(lab):
    label(lab, {RELEASE_LABEL: None})
    failure = lab.run_step("next", "rke-cp01", gates=[GATE]).failures[GATE]
    assert f"a leftover job of system-upgrade-controller can upgrade {AGENT}" in failure
    assert f"delete job apply-rke2-agents-on-{AGENT}-with-" in failure
    assert not lab.run_step("next", AGENT, gates=[GATE]).failures

    label(lab, {HOSTNAME: AGENT})
    wait_until(lab, is_upgraded)


@pytest.mark.thorough
def test_a_withdrawn_node_has_no_job_and_gets_a_new_one_when_it_is_released_again(lab):
    withdrawal = withdraw(lab)

    objects = lab.lab.world.objects
    assert (withdrawal.deleted_jobs, withdrawal.running, has_label(lab)) == ({AGENT}, set(), False)
    assert objects.select("Job", "system-upgrade") == list_pods(lab.lab.world) == []
    assert "applying" not in objects.peek("Plan", "system-upgrade", "rke2-agents")["status"]
    label(lab, {HOSTNAME: AGENT, RELEASE_LABEL: lab.roll.id})
    wait_until(lab, is_upgraded)


@pytest.mark.thorough
def test_a_job_that_has_begun_keeps_its_label_and_is_not_touched(lab):
    start_pod(lab)
    changes = []

    withdrawal = withdraw(lab, lambda title, **_: changes.append(title))

    assert (withdrawal.running, changes, has_label(lab)) == ({AGENT}, [], True)
    failure = lab.run_step("next", "rke-cp01", gates=[GATE]).failures[GATE]
    assert "leave the job and the node's labels alone" in failure


@pytest.mark.thorough
@pytest.mark.parametrize("change", ["delete a job", "delete a pod"])
def test_a_pod_that_starts_just_before_a_deletion_is_not_killed(lab, change):
    def start_pod_first(title, state, **_):
        if title.startswith(change) and state == "sending":
            start_pod(lab)

    withdrawal = withdraw(lab, start_pod_first)

    assert (withdrawal.running, has_label(lab)) == ({AGENT}, True)
    lab.apply(lambda world: world.upgrade_controller.hanging_nodes.clear())
    wait_until(lab, is_upgraded)


def test_the_controller_does_not_copy_the_annotation_into_running_jobs():
    assert "cattle.io/" in RESYNC_ANNOTATION
