"""Tests of `watch` without an authorization, which follows whoever performs the roll."""

import time
from datetime import UTC, datetime
from functools import partial
from unittest.mock import Mock

import pytest

from rke2_acceptance.cluster.queries.requests import TcpConnected, TcpProbe
from rke2_acceptance.cluster.transport.remote_client import RemoteClient
from rke2_acceptance.drills.availability import continuous
from rke2_acceptance.drills.availability.samples import ProbeResult, ResultKind
from rke2_acceptance.lab.components.nodes import power
from rke2_acceptance.lab.components.rolls import operator
from rke2_acceptance.lab.model import actions
from rke2_acceptance.lab.model.world import SERVER_UNIT
from rke2_acceptance.operations.roll_checks.watch import ServerMonitor
from rke2_acceptance.procedures.rolls.events import EventType
from selftests.operations.health.harness import fault, load_example
from selftests.operations.rolls.harness import serve_roll

REBOOT_SECONDS = 3600.0
NODES = ["rke-cp01", "rke-cp02", "rke-cp03", "rke-platform01"]


def begin_watching(lab, marker="upgrade_watch"):
    end = lab.begin(marker, workstation="watcher")
    lab.wait_until(lambda: lab.read_log("sample", "watcher"))
    return end


def stop_server(name):
    return lambda world: actions.run_rke2_killall(world, world.hosts[name])


def begin_long_reboot(world):
    """Take the host that the suite logs in to down, until the test fast-forwards to its boot."""
    world.delays.boot = REBOOT_SECONDS
    power.schedule_reboot(world, world.front_door)


def wait_until(condition):
    assert any(condition() or time.sleep(0.05) for _ in range(2400))


@pytest.mark.thorough
@pytest.mark.extended
def test_a_playbook_that_runs_the_gates_itself_is_not_disturbed(two_nodes):
    lab = two_nodes
    end = begin_watching(lab)
    for name in lab.names:
        assert (ended := lab.run("upgrade_next", f"--node={name}")).status == 0, ended.screen
        lab.upgrade(name)
        if name == lab.names[-1]:
            # The playbook then passes the node again while `watch` waits for the snapshot.
            lab.wait_until(lambda: lab.list_passed() == lab.names)
        assert (ended := lab.run("upgrade_node", f"--node={name}")).status == 0, ended.screen
    time.sleep(2)
    lab.take_snapshot()
    for ended in (lab.run("upgrade_after"), end()):
        assert ended.status == 0, ended.screen
    assert lab.released == []


@pytest.mark.thorough
@pytest.mark.extended
def test_a_performer_that_does_not_wait_for_the_gates_raises_no_alarm(open_roll):
    lab = open_roll()
    end = begin_watching(lab)
    for name in lab.names:
        lab.upgrade(name)
    lab.finish(end)
    samples = lab.read_log("sample", "watcher")
    assert {line["target"] for line in samples} == {"new", "reused"}
    assert [line["how"] for line in samples[-2:]] == ["stopped", "stopped"]


@pytest.mark.thorough
def test_the_node_that_breaks_dns_does_not_pass(two_nodes):
    lab = two_nodes
    lab.set_limits(roll_recovery=1)
    lab.apply(fault("charts-break-dns"))
    lab.upgrade(lab.names[0])
    ended = lab.run("upgrade_watch")
    failed = [line["gate"] for line in lab.read_log("gate") if line["verdict"] == "FAIL"]
    assert (ended.status, failed) == (1, ["next.addons"]), ended.screen
    assert lab.list_passed() == []


@pytest.mark.thorough
@pytest.mark.extended
def test_reboots_are_followed_even_if_the_host_that_keeps_the_roll_is_rebooted(open_roll):
    cluster = load_example("single-server")
    lab = open_roll("--accept=next.outage: announced", example=cluster, kind="reboot")
    end = begin_watching(lab, "maintenance_watch")
    # The lab's usual reboot would fit between two samples.
    lab.apply(lambda world: world.faults.boot_seconds.update({lab.names[0]: 4.0}))
    lab.apply(lambda world: operator.reboot_node(world, world.hosts[lab.names[0]]))
    lab.lab.client.clear_cache()
    lab.finish(end)
    assert "blind" in [line["to"] for line in lab.read_log("sample", "watcher")[:-2]]


@pytest.mark.thorough
def test_two_servers_that_are_down_at_once_fail_the_watch_and_stop_the_roll(open_roll):
    lab = open_roll()
    end = begin_watching(lab)
    lab.apply(stop_server("rke-cp02"), stop_server("rke-cp03"))
    ended = end()
    reason = "2 servers were down at once: rke-cp02, rke-cp03"
    assert (ended.status, reason in ended.text) == (1, True), ended.screen
    roll = lab.read_roll()
    assert (roll.events[-1].type, roll.before_passed_at) == (EventType.VIOLATION, None)


@pytest.mark.thorough
@pytest.mark.parametrize("example", [None, "load-balancer"], ids=["bastion", "no bastion"])
def test_reboots_of_the_way_in_are_neither_outages_nor_violations(tmp_path, monkeypatch, example):
    monkeypatch.setattr(continuous, "_REPEAT_SECONDS", 0.3)
    limits = {"sampler_request": 30.0, "sampler_interval": 0.5}
    with serve_roll(tmp_path, example, nodes=4, **limits) as lab:
        lines = []
        sampler = continuous.ContinuousSampler(lab.client, lambda **line: lines.append(line))
        monitor = ServerMonitor(lab.cluster, lab.client.bastion)
        sampler.start()
        monitor.start()

        def get_states():
            return [line["to"] for line in lines if line["target"] == "new"]

        try:
            wait_until(lambda: get_states()[-2:] == ["up", "up"])
            for _ in range(2):
                lines.clear()
                lab.apply(begin_long_reboot)
                wait_until(lambda: "blind" in get_states())
                lab.apply(lambda world: world.timeline.fast_forward(min_delay=REBOOT_SECONDS / 2))
                wait_until(lambda: get_states()[-1] == "up")
                assert example or "down" not in get_states(), lines
            # A watch may idle for hours, so it must keep neither samples nor evidence.
            assert (sampler._sampler._samples, lab.client.pop_evidence()) == ([], [])
        finally:
            monitor.stop()
            sampler.stop()
        assert (monitor.overlap, sampler._sampler) == ({}, None)


def test_a_login_that_ends_at_the_last_moment_is_no_outage():
    login_seconds = [0.99]

    def sample(timeout, needed):
        waited = login_seconds.pop() if login_seconds else 0
        return ProbeResult(ResultKind.OK if waited + needed <= timeout else ResultKind.TIMEOUT)

    api, control = Mock(sample=partial(sample, needed=0.1)), Mock(sample=partial(sample, needed=0))
    assert continuous._EndpointProbe([api], control).sample(1.0).kind is ResultKind.OK


@pytest.mark.thorough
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


def test_a_waiting_gate_keeps_only_the_first_and_the_latest_result_of_a_request():
    client = RemoteClient(cluster := load_example("edge"), Mock())
    polled, other = (TcpProbe(str(cluster.nodes[0].address), port, 1) for port in (1, 2))
    results = [
        TcpConnected(request, datetime(2026, 1, day, tzinfo=UTC), 0.0)
        for day, request in enumerate((polled, polled, other, polled, polled), 1)
    ]
    for result in results:
        client.record_evidence(result)
        client.drop_repeated_evidence()
    assert client.pop_evidence() == results[::2]
