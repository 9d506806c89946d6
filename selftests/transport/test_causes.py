"""What is silent for one reason has one cause; many hosts are dialled in turn."""

import threading
import time
from dataclasses import replace

import pytest

from rke2_acceptance.queries.requests import ApiGet, CommandResult, HostCommand, KubeGet, TcpProbe
from rke2_acceptance.transport.ssh.bastion import HostRunner
from selftests.transport.conftest import BASTION
from selftests.transport.sockets import Relay
from selftests.transport.stand import VIP

NODES = ("rke-cp01", "rke-cp02")
LOST = {(BASTION, f"{BASTION} does not answer")}


def causes(client, requests):
    return {(each.reason.where, each.reason.cause) for each in client.send(requests).values()}


@pytest.mark.parametrize("refuses", [False, True])
def test_a_silent_node_is_the_cause_of_all_that_needs_it(site, refuses):
    site.bastion.forwards = {} if refuses else {("10.72.0.21", 22): None}
    requests = [HostCommand("rke-cp01", "exit 0", limit) for limit in (1, 5)]
    found = causes(site.client(connect=2), [*requests, ApiGet(VIP, "/readyz", 5)])
    assert found == {("rke-cp01", "rke-cp01 does not answer")}


def test_a_bastion_that_is_down_is_the_cause_of_everything(site):
    site.bastion.stop()
    requests = [HostCommand(host, "exit 0", 5) for host in (BASTION, *NODES)]
    requests += [ApiGet(VIP, "/readyz", 5), KubeGet("/version", 5), TcpProbe(VIP, 6443, 5)]
    assert causes(site.client(), requests) == LOST


@pytest.mark.parametrize("frozen", [False, True])
def test_a_bastion_lost_under_a_command_is_not_the_node_s_fault(site, frozen):
    relay = site.behind_relay(Relay(site.bastion.port))
    site.cp01.behaviours["break"] = relay.frozen.set if frozen else relay.cut_soon
    assert causes(site.client(connect=2), [HostCommand("rke-cp01", "break", 5)]) == LOST


def test_a_slow_command_is_not_a_silent_host(site):
    client = site.client()
    site.ask(client, "exit 0")
    assert causes(client, [HostCommand("rke-cp01", "hang", 0.5)]) == {("rke-cp01", "")}


def test_300_nodes_are_dialled_in_turn_each_with_its_whole_limit(site, monkeypatch):
    nodes = [replace(site.base.nodes[0], name=f"node{number}") for number in range(300)]
    site.base = replace(site.base, nodes=tuple(nodes))
    client = site.client()
    site.ask(client, "exit 0", "node0")
    connection = client.bastion.get_host("node0").connector.current_connection
    threads, left = set(), []

    def slowly(_host, deadline):
        threads.add(threading.current_thread())
        left.append(deadline.remaining)
        time.sleep(0.3)
        return connection

    monkeypatch.setattr(HostRunner, "_get_connection", slowly)
    answers = client.send([HostCommand(node.name, "exit 1", 10) for node in nodes])
    assert [type(each) for each in answers.values()] == [CommandResult] * 300
    assert len(threads) <= 48
    assert min(left) > 9
