"""A repeat, or a procedure's second half, compares the nodes with their state before the first."""

from unittest.mock import Mock

import pytest

from rke2_acceptance.common.findings.verdicts import CheckFailedError
from rke2_acceptance.records.applylog.record import LineKind
from rke2_acceptance.records.applylog.state import awaited_nodes
from rke2_acceptance.session.changes import server_guard
from selftests.session.own_gates.test_server_guard import AGENT, FIRST, SECOND, THIRD, FakeServers


class LoggedServers(FakeServers):
    """Servers whose guard knows only what the log says about earlier runs."""

    def __init__(self):
        super().__init__()
        self.lines = []

    def begin_run(self, *, is_repeat=False):
        self.guard = server_guard.ServerGuard(self.guard.cluster, Mock(), Mock(), log=self._log)
        self.guard._check_obstacles = Mock()
        self.guard.measure_before_test()
        self.guard.is_repeat = is_repeat
        self.guard.awaited = awaited_nodes.find_awaited_parts(self.lines)
        self.guard.logged_leftovers = awaited_nodes.find_leftovers(self.lines)
        if is_repeat:
            self.guard.leftovers.resume(self.guard.logged_leftovers)
            self.guard.lost_earlier = awaited_nodes.find_lost_nodes(self.lines, "own.1")

    def lose(self, node):
        self.send(node, "RESTART")
        self.down.add(node)
        with pytest.raises(CheckFailedError):
            self.guard.wait_for_servers(Mock())

    def _log(self, **fields):
        self.lines.append(Mock(kind=LineKind.STEP, fields={"gate": "own.1", **fields}))


@pytest.fixture
def servers(monkeypatch):
    servers = LoggedServers()
    servers.install(monkeypatch)
    servers.begin_run()
    return servers


@pytest.mark.parametrize("node", [FIRST, AGENT], ids=["server", "agent"])
def test_a_repeat_that_skips_its_restart_fails_until_the_node_has_returned(servers, node):
    servers.lose(node)
    for _ in range(2):
        servers.begin_run(is_repeat=True)
        with pytest.raises(CheckFailedError, match=f"{node.name} did not return"):
            servers.guard.wait_for_servers(Mock())
    servers.down.clear()
    servers.begin_run(is_repeat=True)
    servers.guard.wait_for_servers(Mock())
    assert not awaited_nodes.find_awaited_parts(servers.lines)


def test_a_repeat_does_not_wait_for_a_node_that_was_stopped_on_purpose_or_deleted(servers):
    servers.stop(FIRST)
    servers.lose(AGENT)
    servers.deleted.add(AGENT)
    servers.begin_run(is_repeat=True)
    servers.guard.wait_for_servers(Mock())


def test_after_a_total_outage_the_servers_are_awaited_once_a_majority_is_started(servers):
    servers.stop(FIRST, SECOND, THIRD)
    servers.begin_run()
    servers.send(FIRST, "START")
    servers.guard.wait_for_servers(Mock())
    servers.guard.measure_before_test()
    servers.send(SECOND, "START")
    with pytest.raises(CheckFailedError, match=f"{FIRST.name} did not return"):
        servers.guard.wait_for_servers(Mock())
    servers.down = {THIRD}
    servers.guard.wait_for_servers(Mock())
