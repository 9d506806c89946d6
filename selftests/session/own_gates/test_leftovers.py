"""A drill does not pass while it has left a node cordoned or tainted, or keepalived stopped."""

from dataclasses import replace
from unittest.mock import Mock

import pytest

from rke2_acceptance.cluster.queries.results import Unknown
from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError
from rke2_acceptance.records.applylog.record import LineKind
from rke2_acceptance.records.applylog.state.awaited_nodes import find_leftovers
from rke2_acceptance.session.changes.leftovers import (
    CORDON,
    KEEPALIVED,
    TAINT,
    check_cordons_undone,
)
from selftests.session.own_gates.test_later_runs import LoggedServers
from selftests.session.own_gates.test_server_guard import AGENT, FIRST, SECOND

CORDONED = {(AGENT.name, CORDON): "2026-01-01T10:00:00Z"}
STOPPED = {(FIRST.name, KEEPALIVED): "inactive"}
TAINTED = {(AGENT.name, f"{TAINT}repair:NoExecute"): ""}
each_leftover = pytest.mark.parametrize(
    "leftover", [CORDONED, STOPPED, TAINTED], ids=[CORDON, KEEPALIVED, "taint"]
)


@pytest.fixture
def servers(monkeypatch):
    servers = LoggedServers()
    servers.install(monkeypatch)
    servers.begin_run()
    return servers


def finish(servers):
    servers.guard.wait_for_servers(Mock())


def fail_with(servers, leftover, message="has left"):
    servers.out_of_service = dict(leftover)
    with pytest.raises(CheckFailedError, match=message):
        finish(servers)


@pytest.mark.parametrize(
    ("leftover", "advice"),
    [(CORDONED, f"(?s)uncordon {AGENT.name}.*by hand first"), (STOPPED, "--no-block keepalived")],
)
def test_the_drill_fails_at_its_first_host_with_the_undo(servers, leftover, advice):
    servers.guard.has_later_host = True
    fail_with(servers, leftover, advice)


@each_leftover
def test_what_was_out_of_service_before_is_no_leftover(servers, leftover):
    servers.out_of_service = leftover
    servers.begin_run()
    finish(servers)
    assert servers.guard.warnings == []


@each_leftover
def test_the_last_drill_must_undo_what_an_earlier_one_has_left(servers, leftover):
    servers.guard.has_later_drill = True
    servers.out_of_service = leftover
    finish(servers)
    assert "a later drill of this run must undo that" in servers.guard.warnings[0]
    assert servers.guard.left_behind
    servers.begin_next_drill()
    servers.guard.has_later_host = True
    finish(servers)
    servers.guard.has_later_host = False
    fail_with(servers, leftover, "an earlier drill has left")
    servers.out_of_service = {}
    finish(servers)
    assert not servers.guard.left_behind


@each_leftover
def test_a_repeat_fails_until_the_leftover_is_undone(servers, leftover):
    fail_with(servers, leftover)
    for _ in range(2):
        servers.begin_run(is_repeat=True)
        fail_with(servers, leftover)
    servers.out_of_service = {}
    servers.begin_run(is_repeat=True)
    finish(servers)
    assert not find_leftovers(servers.lines)


@pytest.mark.parametrize(
    ("node", "effect", "leftover"),
    [(AGENT, "CORDON", CORDONED), (AGENT, "DRAIN", CORDONED), (FIRST, "STOP_KEEPALIVED", STOPPED)],
)
def test_the_repeat_of_a_killed_drill_fails_too(servers, node, effect, leftover):
    servers.send(node, effect)
    servers.out_of_service = leftover
    servers.begin_run(is_repeat=True)
    servers.guard.has_later_host = True
    servers.send(node, effect)
    fail_with(servers, leftover)


def test_a_leftover_is_logged_although_a_node_has_not_returned(servers):
    servers.out_of_service = CORDONED
    servers.lose(SECOND)
    assert find_leftovers(servers.lines) == CORDONED


def test_a_cordon_that_was_made_again_by_hand_may_last(servers):
    fail_with(servers, CORDONED)
    servers.out_of_service = dict.fromkeys(CORDONED, "2026-01-01T10:05:00Z")
    servers.begin_run(is_repeat=True)
    finish(servers)


def test_the_recovery_is_not_confirmed_while_the_cordon_remains(servers):
    def check():
        return check_cordons_undone(servers.guard.cluster, Mock(), find_leftovers(servers.lines))

    fail_with(servers, CORDONED)
    assert f"has left {AGENT.name} cordoned" in check()[0]
    servers.out_of_service = {}
    assert not check()
    servers.lines.append(Mock(kind=LineKind.LATCH, fields={"whole": True}))
    assert not find_leftovers(servers.lines)


@pytest.mark.parametrize("cause", ["timer", "start", "activating", None])
def test_the_suite_waits_only_for_what_may_yet_be_undone(servers, cause):
    guard = servers.guard
    limits = replace(guard.cluster.limits, peer_rejoin=60.0, vip_poll=0.001)
    guard.leftovers.cluster = replace(guard.cluster, limits=limits)
    guard.has_timer = cause == "timer"
    if cause == "start":
        servers.send(FIRST, "START_KEEPALIVED")
    servers.out_of_service = dict.fromkeys(STOPPED, cause if cause == "activating" else "inactive")
    if cause:
        guard.wait_for_servers(lambda *_: servers.out_of_service.clear())
    else:
        with pytest.raises(CheckFailedError):
            guard.wait_for_servers(lambda *_: servers.out_of_service.clear())


@each_leftover
def test_a_state_that_can_no_longer_be_read_is_inconclusive(servers, leftover):
    servers.out_of_service = dict.fromkeys(leftover, Unknown("no response"))
    with pytest.raises(InconclusiveError, match="could not be checked"):
        finish(servers)
    servers.stop(FIRST)


def test_a_deleted_server_needs_no_keepalived(servers):
    servers.deleted = {FIRST}
    servers.out_of_service = STOPPED
    finish(servers)


FORGETFUL_UNDO = """
from rke2_acceptance.api import CommandDrill, run_drill

phase("own", "An undo that forgets the cordon")
KUBECTL = "/var/lib/rancher/rke2/bin/kubectl --kubeconfig=/etc/rancher/rke2/rke2.yaml"

@pytest.mark.drill
@gate("own.1")
def test_cordon(cluster, drill_context, watch):
    drill = CommandDrill(
        drill_context,
        cluster.api_servers[0],
        fault_command=f"{KUBECTL} cordon agent-1 && touch /tmp/marker",
        undo_command="rm -f /tmp/marker",
        probe="test ! -e /tmp/marker",
    )
    run_drill(drill, watch)
"""


@pytest.mark.thorough
def test_a_command_drill_fails_for_a_cordon_that_its_undo_forgets(repository):
    repository.write(FORGETFUL_UNDO)
    output = repository.run("--gate=own.1", "--authorize=Ana", status=1)
    assert repository.verdicts == {"own.1": "FAIL"}
    assert "UNDO NOT CONFIRMED" in output
    assert "kubectl uncordon agent-1" in output
    repository.run("--clear-latch=Ana: uncordoned")
