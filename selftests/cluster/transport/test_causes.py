"""Tests that failures with one reason share a cause, and that many hosts are queued."""

import threading
import time
from collections import Counter
from dataclasses import replace
from unittest.mock import Mock

import pytest

from rke2_acceptance.cluster.queries.requests import (
    ApiGet,
    CommandResult,
    HostCommand,
    KubeGet,
    TcpProbe,
)
from rke2_acceptance.cluster.transport.ssh.runner import HostRunner
from selftests.cluster.transport.conftest import BASTION
from selftests.cluster.transport.kube_api import VIP
from selftests.cluster.transport.sockets import Relay

NODES = ("rke-cp01", "rke-cp02")
BASTION_UNREACHABLE = {(BASTION, f"{BASTION} is unreachable")}


def causes(client, requests):
    return {(result.reason.where, result.reason.cause) for result in client.send(requests).values()}


@pytest.mark.thorough
@pytest.mark.parametrize("refuses", [False, True])
def test_an_unreachable_node_is_the_cause_of_dependent_failures(site, refuses):
    site.bastion.forwards = {} if refuses else {("10.72.0.21", 22): None}
    requests = [HostCommand("rke-cp01", "exit 0", limit) for limit in (1, 5)]
    observed_causes = causes(site.client(connect=2), [*requests, ApiGet(VIP, "/readyz", 5)])
    assert observed_causes == {("rke-cp01", "rke-cp01 is unreachable")}


def test_a_bastion_that_is_down_is_the_cause_of_everything(site):
    site.bastion.stop()
    requests = [HostCommand(host, "exit 0", 5) for host in (BASTION, *NODES)]
    requests += [ApiGet(VIP, "/readyz", 5), KubeGet("/version", 5), TcpProbe(VIP, 6443, 5)]
    assert causes(site.client(), requests) == BASTION_UNREACHABLE


@pytest.mark.thorough
@pytest.mark.parametrize("frozen", [False, True])
def test_a_bastion_lost_during_a_command_is_not_blamed_on_the_node(site, frozen):
    relay = site.behind_relay(Relay(site.bastion.port))
    site.cp01.behaviours["break"] = relay.frozen.set if frozen else relay.cut_soon
    assert (
        causes(site.client(connect=2), [HostCommand("rke-cp01", "break", 5)]) == BASTION_UNREACHABLE
    )


@pytest.mark.thorough
def test_a_slow_command_is_not_an_unreachable_host(site):
    client = site.client()
    site.run_command(client, "exit 0")
    assert causes(client, [HostCommand("rke-cp01", "hang", 0.5)]) == {("rke-cp01", "")}


@pytest.mark.thorough
def test_300_queued_nodes_each_get_their_full_timeout(site, monkeypatch):
    nodes = [replace(site.base.nodes[0], name=f"node{number}") for number in range(300)]
    site.base = replace(site.base, nodes=tuple(nodes))
    client = site.client()
    site.run_command(client, "exit 0", "node0")
    connection = client.bastion.get_host("node0").connector.current_connection
    # Each thread has a clock of its own, which advances only while that thread connects.
    clocks = Counter()
    remaining_times = []
    clock = Mock(monotonic=lambda: clocks[threading.current_thread()])
    monkeypatch.setattr("rke2_acceptance.cluster.queries.deadline.time", clock)

    def slowly(_host, deadline):
        remaining_times.append(deadline.remaining)
        clocks[threading.current_thread()] += 1
        time.sleep(0.3)
        return connection

    monkeypatch.setattr(HostRunner, "get_connection", slowly)
    results = client.send([HostCommand(node.name, "exit 1", 10) for node in nodes])
    assert [type(result) for result in results.values()] == [CommandResult] * 300
    assert len(clocks) <= 48
    assert min(remaining_times) >= 10
