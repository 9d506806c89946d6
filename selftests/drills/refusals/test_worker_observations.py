"""The worker drills say what they saw and what they did not test (W-1, W-2)."""

import json
from dataclasses import replace

import pytest

from rke2_acceptance.cluster.queries.context import NARROWER_CLAIM, WARNINGS
from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError
from rke2_acceptance.drills.locks import StopRequestedError
from selftests.components.joined import pod_object
from selftests.components.world import Reply
from selftests.drills.refusals.harness import (
    FAILED,
    FAILURE,
    FIRST_STEP_UNIT,
    run,
    runbook_cluster,
    with_limits,
)
from selftests.drills.refusals.test_workers import (
    DRAIN,
    REBOOT,
    REBOOTED,
    ROOT_MOUNT,
    THIRD,
    Workers,
    assert_not_started,
)
from selftests.drills.runbook_drills import build_drain, build_reboot

INHIBITED = "Call to Reboot failed: Operation denied due to active block inhibitor"
CSI_MOUNT = "/var/lib/kubelet/pods/1/volumes/kubernetes.io~csi/pvc-1/mount"


@pytest.fixture
def hosts():
    return Workers()


def run_drill(hosts, drill_class, **context_fields):
    context = replace(hosts.build_context(), **context_fields)
    run(drill_class(context, context.record_fact))


def test_a_drain_that_moves_a_pod_claims_rescheduling(hosts):
    run_drill(hosts, build_drain)
    assert NARROWER_CLAIM not in hosts.facts
    assert "not tested" not in str([hosts.facts, hosts.notes])


@pytest.mark.parametrize("has_job", [False, True])
def test_a_drain_that_needs_no_replacement_does_not_claim_rescheduling(hosts, has_job):
    if has_job:
        hosts.relay["metadata"]["ownerReferences"][0]["kind"] = "Job"
    else:
        hosts.relay["spec"]["nodeName"] = THIRD
    run_drill(hosts, build_drain)
    assert "rescheduling was not tested" in hosts.facts[NARROWER_CLAIM]
    assert "rescheduling was not tested, because" in hosts.facts["observed"][0]


def test_a_pod_whose_owner_never_recreates_it_is_not_evicted(hosts):
    hosts.relay["metadata"]["ownerReferences"][0].update(apiVersion="v1", kind="ConfigMap", uid="c")
    assert_not_started(hosts, hosts.build_drill(build_drain), InconclusiveError, "ConfigMap relay")


def test_an_operator_that_is_losing_a_pod_does_not_lose_another(hosts):
    (owner,) = hosts.relay["metadata"]["ownerReferences"]
    owner.update(apiVersion="example.com/v1", kind="Cluster", name="db", uid="db")
    other = pod_object("db-2", THIRD, {})
    other["metadata"] |= {"ownerReferences": [owner], "deletionTimestamp": "2026-01-01T00:00:00Z"}
    hosts.kubernetes.pods.append(other)
    assert_not_started(hosts, hosts.build_drill(build_drain), InconclusiveError, "1 of 2 replicas")
    del other["metadata"]["deletionTimestamp"]
    hosts.flags.clear()
    hosts.forget()
    run_drill(hosts, build_drain)
    assert DRAIN in hosts.changes


def add_pod(hosts, name, node=REBOOTED, kind="ReplicaSet", phase="Running"):
    pod = pod_object(name, node, {})
    owner = {"kind": kind, "name": "web", "uid": "web", "controller": True}
    pod["metadata"]["ownerReferences"] = [owner] if kind else []
    pod["metadata"]["namespace"] = "shop"
    pod["status"]["phase"] = phase
    hosts.kubernetes.pods.append(pod)
    return pod


@pytest.mark.parametrize(
    ("kind", "phase_after", "replacement", "warns"),
    [
        ("ReplicaSet", "Running", None, False),
        ("ReplicaSet", "Unknown", None, True),
        ("DaemonSet", "Pending", None, True),
        # A graceful shutdown leaves a failed pod, and its replacement may run on another node.
        ("ReplicaSet", "Failed", "Running", False),
        ("ReplicaSet", None, "Pending", True),
        # The workload was scaled down.
        ("ReplicaSet", None, None, False),
        ("Job", "Succeeded", None, False),
        ("", None, None, True),
    ],
)
def test_a_tenants_pod_that_is_neither_back_nor_replaced_gets_a_warning(
    hosts, kind, phase_after, replacement, warns
):
    pod = add_pod(hosts, "web-1", kind=kind)
    add_pod(hosts, "web-2", THIRD, kind)

    def change_pods():
        if phase_after:
            pod["status"]["phase"] = phase_after
        else:
            hosts.kubernetes.pods.remove(pod)
        if replacement:
            add_pod(hosts, "web-3", THIRD, kind, replacement)

    hosts.effects["log reboot: done"] = change_pods
    run_drill(hosts, build_reboot)
    assert ["shop/web-1" in text for text in hosts.facts.get(WARNINGS, [])] == [True] * warns


def test_a_pod_that_was_not_ready_before_the_reboot_gets_no_warning(hosts):
    add_pod(hosts, "web-1", phase="Pending")
    run_drill(hosts, build_reboot)
    assert WARNINGS not in hosts.facts


def test_a_pod_that_starts_slowly_is_awaited():
    hosts = Workers(with_limits(runbook_cluster(), reboot_residue=600.0))
    status = add_pod(hosts, "web-1")["status"]
    hosts.effects["log reboot: done"] = lambda: status.update(phase="Pending")
    run_drill(
        hosts,
        build_reboot,
        show_progress=lambda text: "the pods of" in text and status.update(phase="Running"),
    )
    assert WARNINGS not in hosts.facts


@pytest.mark.parametrize(
    ("mount", "warns"),
    [
        (f"/dev/rbd0 {CSI_MOUNT} ext4 rw 0 0", True),
        (f"192.0.2.1:6789:/volumes/a {CSI_MOUNT} ceph rw 0 0", True),
        (f"/dev/sdb {CSI_MOUNT} ext4 rw 0 0", False),
    ],
)
def test_a_mounted_ceph_volume_gets_a_warning(hosts, mount, warns):
    hosts.say(REBOOTED, "cat /proc/mounts", Reply(f"{ROOT_MOUNT}{mount}\n{mount}\n"))
    run_drill(hosts, build_reboot)
    warnings = hosts.facts.get(WARNINGS, [])
    assert len(warnings) == warns
    assert all("1 Ceph volume" in text and f"kubectl drain {REBOOTED}" in text for text in warnings)


def test_the_reboot_can_be_cancelled_after_the_warning_about_ceph():
    hosts = Workers(with_limits(runbook_cluster(), authorization_countdown=600.0))
    hosts.say(REBOOTED, "cat /proc/mounts", Reply(f"{ROOT_MOUNT}/dev/rbd0 /mnt ext4 rw 0 0\n"))

    def interrupt_countdown(text):
        if "Ctrl-C cancels" in text and "log Ceph volumes: done" in hosts.events:
            hosts.signal = "SIGINT"

    with pytest.raises(StopRequestedError):
        run_drill(hosts, build_reboot, show_progress=interrupt_countdown)
    assert hosts.changes == []


def test_unreadable_mounts_do_not_stop_the_reboot(hosts):
    hosts.intercept("cat /proc/mounts", FAILURE)
    run_drill(hosts, build_reboot)
    assert f"X.1: the volumes on {REBOOTED} were not checked" in hosts.notes


def fail_reboot_command(system_state):
    hosts = Workers(with_limits(runbook_cluster(), reboot=600.0))
    hosts.effects[REBOOT] = lambda: hosts.units.update({(REBOOTED, FIRST_STEP_UNIT): FAILED})
    hosts.say(REBOOTED, "systemctl is-system-running", Reply(f"{system_state}\n", rc=1))
    entry = {"__REALTIME_TIMESTAMP": "1", "MESSAGE": INHIBITED, "_SYSTEMD_UNIT": FIRST_STEP_UNIT}
    hosts.intercept(f"journalctl -u {FIRST_STEP_UNIT}", Reply(json.dumps(entry)))
    return hosts


def test_a_refused_reboot_ends_the_drill_at_once_with_its_error():
    hosts = fail_reboot_command("degraded")

    def forbid_waiting(text):
        if "waiting until" in text:
            pytest.fail(text)

    with pytest.raises(CheckFailedError, match=f"was not rebooted.*{INHIBITED}"):
        run_drill(hosts, build_reboot, show_progress=forbid_waiting)
    assert hosts.units == {}
    assert hosts.events[-1] == "log recovery: done"


def test_a_reboot_command_that_the_shutdown_has_cut_off_is_no_refusal():
    hosts = fail_reboot_command("stopping")
    run_drill(
        hosts, build_reboot, show_progress=lambda text: "new boot id" in text and hosts.reboot()
    )
    assert hosts.changes == [REBOOT]


def test_a_reboot_whose_unit_did_not_start_quotes_the_error(hosts):
    hosts.intercept(REBOOT, FAILURE)
    drill = hosts.build_drill(build_reboot)
    assert_not_started(hosts, drill, InconclusiveError, "never told.*it did not work")
