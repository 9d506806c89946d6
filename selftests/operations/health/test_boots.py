"""A node's boot explains one restart of each of its containers, and no more."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest

from rke2_acceptance.cluster.queries.kube.pod_model import ContainerStatus
from rke2_acceptance.operations.health.boots import (
    Boots,
    list_planned_reboots,
    list_restore_periods,
)
from rke2_acceptance.operations.health.checks.pods import check_restarts
from rke2_acceptance.records.applylog.state.restores import AttemptSummary, LoggedRestore
from rke2_acceptance.records.applylog.state.rolls import LoggedRoll, RollHistory
from selftests.operations.health.cluster_changes import WORKER, container, pod
from selftests.operations.health.harness import merge
from selftests.operations.rolls.report.builders import build_roll

LOST = {"exitCode": 255, "reason": "Unknown"}
STOPPED = {"exitCode": 0, "reason": "Completed"}
CRASHED = {"exitCode": 1, "reason": "Error"}


def count_restarts(lab, boot_id, count, end=LOST, *, hours_ago=0, ended="now-5m", started="now-7d"):
    """Run H17 with a container that has this restart count, and return what it counts."""
    node = merge("Node", {"status": {"nodeInfo": {"bootID": boot_id}}}, name=WORKER)
    status = container(restarts=count, lastState={"terminated": end | {"finishedAt": ended}})
    web = pod("shop/web", status, metadata={"uid": "u"}, startTime=started)
    return lab.run("H17", node, web, ago=timedelta(hours=hours_ago)).value("container_restarts")


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("boot_id", "count", "end", "started", "expected"),
    [
        ("new", 1, LOST, "now-7d", 0),
        ("new", 1, STOPPED, "now-7d", 0),
        ("new", 5, CRASHED, "now-7d", 4),
        ("new", 5, LOST, "now-7d", 4),
        ("new", 1, CRASHED, "now-10m", 1),
        ("old", 1, LOST, "now-7d", 1),
    ],
)
def test_a_new_boot_id_explains_one_restart(lab, *, boot_id, count, end, started, expected):
    count_restarts(lab, "old", 0, hours_ago=1)
    for _ in range(2):
        assert count_restarts(lab, boot_id, count, end, started=started) == expected


@pytest.mark.parametrize(("end", "expected"), [(LOST, 0), (CRASHED, 1)])
def test_the_first_run_recognizes_a_boot_by_the_lost_container(lab, end, expected):
    assert count_restarts(lab, "new", 1, end, started="now-2h") == expected


@pytest.mark.thorough
def test_a_run_between_the_boot_and_the_restart_neither_warns_nor_hides_a_crash(lab):
    count_restarts(lab, "old", 0, hours_ago=3)
    count_restarts(lab, "new", 0, hours_ago=2)
    assert count_restarts(lab, "new", 1, hours_ago=1, ended="now-121m") == 0
    assert count_restarts(lab, "new", 2, CRASHED) == 1


@pytest.mark.thorough
def test_a_node_that_keeps_booting_is_not_excused(lab):
    counts = [count_restarts(lab, f"boot-{n}", n, hours_ago=6 - n) for n in range(6)]
    assert counts == [0, 0, 0, 0, 1, 2]


def test_every_reboot_by_a_roll_since_the_last_run_explains_a_restart():
    now = datetime.now(UTC)
    boots = Boots(planned=[now - timedelta(hours=hours) for hours in (9, 3, 2, 1)])
    last_run = now - timedelta(hours=4)
    assert boots.count_restarts(ContainerStatus(name="app"), last_run, is_new=False) == 3


@pytest.mark.parametrize(("kind", "expected"), [("reboot", ["rke-cp01"]), ("restart", [])])
def test_only_the_nodes_that_passed_a_reboot_roll_count_as_rebooted(kind, expected):
    roll = build_roll(("node-passed", "rke-cp01"), ("reserved", "rke-cp02"), kind=kind)
    logged = LoggedRoll(roll.id)
    for event in roll.events:
        logged.add_event(event)
    assert list(list_planned_reboots(RollHistory({roll.id: logged}))) == expected


@pytest.mark.parametrize(
    ("node", "count", "expected"), [("rke-cp01", 1, 0), ("rke-cp01", 3, 2), ("rke-cp02", 1, 1)]
)
def test_a_roll_explains_one_restart_of_a_static_pod_on_its_node(lab, node, count, expected):
    roll = build_roll(("node-passed", "rke-cp01"))
    progress = roll.nodes["rke-cp01"]
    progress.latest = replace(progress.latest, at=datetime.now(UTC))
    status = {"status": {"containerStatuses": [container("etcd", count)]}}
    restarted = merge("Pod", status, namespace="kube-system", name=f"etcd-{node}")
    lab.run("H17", ago=timedelta(hours=1))
    assert lab.run("H17", restarted, roll=roll).value("container_restarts") == expected


@pytest.mark.parametrize(
    ("name", "count", "expected"),
    [("kube-system/dns", 1, 0), ("kube-system/dns", 3, 2), ("shop/web", 1, 1)],
)
def test_a_restore_explains_one_restart_of_the_platforms_containers(lab, name, count, expected):
    began = datetime.now(UTC) - timedelta(hours=1)
    restore = LoggedRestore(AttemptSummary("one"), began, began, has_reset=True)
    status = container(restarts=count, lastState={"terminated": STOPPED | {"finishedAt": "now-5m"}})
    restarted = pod(name, status, metadata={"uid": "u"}, startTime="now-2h")
    parts = [lambda ctx: check_restarts(replace(ctx, restores=list_restore_periods([restore])))]
    assert lab.run("H17", restarted, parts=parts).value("container_restarts") == expected
