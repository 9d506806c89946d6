"""Tests of `watch` without an authorization, which follows whoever performs the roll."""

import time

import pytest

from rke2_acceptance.drills.availability import continuous
from rke2_acceptance.lab.components.workers import power
from rke2_acceptance.lab.model import actions
from rke2_acceptance.lab.model.world import SERVER_UNIT
from rke2_acceptance.roll_checks.watch.servers import ServerMonitor
from rke2_acceptance.rolls.events import EventType
from selftests.health.harness import fault
from selftests.rolls.harness import TARGET, serve_roll
from selftests.session.suite import log_lines, suite

NODES = ["rke-cp01", "rke-cp02", "rke-cp03", "rke-platform01"]


def begin_watching(lab):
    end = lab.begin("upgrade_watch", workstation="watcher")
    lab.wait_until(lambda: lab.read_log("sample", "watcher"))
    return end


def stop_server(name):
    return lambda world: actions.run_rke2_killall(world, world.hosts[name])


def wait_until(condition):
    assert any(condition() or time.sleep(0.05) for _ in range(600))


@pytest.mark.thorough
def test_a_performer_that_does_not_wait_for_the_gates_raises_no_alarm(open_upgrade):
    lab = open_upgrade()
    end = begin_watching(lab)
    for name in NODES:
        lab.upgrade(name)
    lab.wait_until(lambda: lab.list_passed() == NODES)
    lab.take_snapshot()
    ended = end()
    assert ended.status == 0, ended.screen
    assert lab.read_roll().events[-1].type is EventType.COMPLETED
    assert lab.released == []
    samples = lab.read_log("sample", "watcher")
    assert {line["target"] for line in samples} == {"new", "reused"}
    assert [line["how"] for line in samples[-2:]] == ["stopped", "stopped"]


@pytest.mark.thorough
def test_a_playbook_that_runs_the_gates_itself_is_not_disturbed(open_upgrade):
    lab = open_upgrade()
    end = begin_watching(lab)
    for name in NODES:
        assert (ended := lab.run("upgrade_next", f"--node={name}")).status == 0, ended.screen
        lab.upgrade(name)
        assert (ended := lab.run("upgrade_node", f"--node={name}")).status == 0, ended.screen
    lab.take_snapshot()
    for ended in (lab.run("upgrade_after"), end()):
        assert ended.status == 0, ended.screen


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        (
            [stop_server("rke-cp02"), stop_server("rke-cp03")],
            "2 servers were down at once: rke-cp02, rke-cp03",
        ),
        pytest.param(
            [fault("node-upgraded", version=TARGET, node="rke-platform01")],
            "an agent went before a server: rke-platform01 changed before rke-cp01",
            marks=pytest.mark.thorough,
        ),
    ],
    ids=["two servers", "an agent first"],
)
def test_a_broken_rule_fails_the_watch_and_stops_the_roll(open_upgrade, changes, reason):
    lab = open_upgrade()
    end = begin_watching(lab)
    lab.apply(*changes)
    ended = end()
    assert (ended.status, reason in ended.text) == (1, True), ended.screen
    roll = lab.read_roll()
    assert (roll.events[-1].type, roll.before_passed_at) == (EventType.VIOLATION, None)


@pytest.mark.thorough
def test_maintenance_is_followed_too(tmp_path):
    lab = ("--lab", "--lab-nodes=4", f"--reports={tmp_path}")
    for step in (("maintenance_before", "--kind=reboot"), ("maintenance_watch",)):
        assert (ended := suite("-m", *step, *lab)).status == 0, ended.screen
    events = [event for line in log_lines(tmp_path) for event in line.get("roll_events", ())]
    assert [event["node"] for event in events if event["type"] == "node-passed"] == NODES


@pytest.mark.parametrize("example", [None, "load-balancer"], ids=["bastion", "no bastion"])
def test_reboots_of_the_way_in_are_neither_outages_nor_violations(tmp_path, monkeypatch, example):
    monkeypatch.setattr(continuous, "_REPEAT_SECONDS", 0.3)
    with serve_roll(tmp_path, example, nodes=4, sampler_request=5.0) as lab:
        lines = []
        sampler = continuous.ContinuousSampler(lab.client, lambda **line: lines.append(line))
        monitor = ServerMonitor(lab.cluster, lab.client.bastion)
        sampler.start()
        monitor.start()

        def get_states():
            return [line["to"] for line in lines if line["target"] == "new"]

        try:
            wait_until(lambda: get_states() == ["up", "up"])
            for _ in range(2):
                lines.clear()
                lab.apply(lambda world: power.schedule_reboot(world, world.front_door))
                wait_until(lambda: "blind" in get_states() and get_states()[-1] == "up")
                assert example or "down" not in get_states()
        finally:
            monitor.stop()
            sampler.stop()
        assert (monitor.overlap, sampler._sampler) == ({}, None)


def test_one_server_after_another_is_no_overlap(tmp_path):
    with serve_roll(tmp_path, nodes=4) as lab:
        monitor = ServerMonitor(lab.cluster, lab.client.bastion)
        for name in NODES[:3]:
            lab.apply(stop_server(name))
            monitor.observe()
            lab.apply(lambda world, n=name: actions.start_unit(world, world.hosts[n], SERVER_UNIT))
        assert (monitor.rounds, monitor.overlap) == (3, {})
        lab.apply(fault("host-down", host="rke-cp01"), fault("api-refused", node="rke-cp03"))
        monitor.observe()
        assert sorted(monitor.overlap) == ["rke-cp01", "rke-cp03"]
