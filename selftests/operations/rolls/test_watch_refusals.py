"""What `watch` may withdraw, which node it checks next, and when it reports a broken rule."""

import json
import platform
from copy import deepcopy
from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from rke2_acceptance.cluster.queries.kube.pod_model import PodObject
from rke2_acceptance.cluster.queries.kube.workloads import Job
from rke2_acceptance.cluster.queries.requests import HttpResponse
from rke2_acceptance.cluster.transport.errors import (
    ChannelRefusedError,
    ResponseTimeoutError,
    TransportError,
)
from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError
from rke2_acceptance.drills.locks import DrillRefusedError
from rke2_acceptance.operations.roll_checks import pacing, watch, withdrawal
from rke2_acceptance.procedures.rolls.events import EventType
from selftests.operations.rolls.test_gate_refusals import (
    PROBLEM,
    answer_with,
    build_context,
    run_check,
)
from selftests.operations.rolls.test_skips import AGENTS, CLUSTER, SERVERS, skip
from selftests.procedures.rolls.test_rule_refusals import (
    A1,
    OLD,
    S1,
    S2,
    S3,
    TARGET,
    build_roll,
    failed,
    passed,
    reserved,
)
from selftests.procedures.rolls.test_store import NOW, build_event


def build_object(kind, name):
    item = MagicMock(spec=kind, uid=f"uid of {name}", namespace="upgrade", deleting=False)
    item.name = name
    item.metadata.resource_version = "7"
    item.path_of.return_value = name
    return item


JOB = build_object(Job, "job")
POD = build_object(PodObject, "pod")


def build_state(*, jobs=(), pods=(), has_begun=False, has_label=True, outdated_plans=()):
    """Return what the controller is doing on the agent."""
    node = SimpleNamespace(get_label=lambda _: "roll")
    activity = SimpleNamespace(unfinished_jobs=jobs, waiting_pods=pods, is_changing_node=has_begun)
    return SimpleNamespace(
        released={A1: node} if has_label else {},
        jobs={A1: activity},
        get_jobs=lambda _: activity,
        list_outdated_plans=lambda: outdated_plans,
    )


class Controller:
    """An API that shows these states in turn, and records the changes that it is sent."""

    def __init__(self, monkeypatch, *states, status=202, timeout=60.0):
        self.changes = []
        self.bodies = {}
        self.logged = []
        self.status = status
        remaining = iter(states)
        jobs = SimpleNamespace(state=lambda: next(remaining))
        monkeypatch.setattr(withdrawal, "UpgradeJobs", lambda *_: jobs)
        monkeypatch.setattr(withdrawal, "_POLL_SECONDS", 0)
        monkeypatch.setattr(withdrawal.Plans, "set_label", SimpleNamespace(refresh=self._set_label))
        cluster = replace(CLUSTER, limits=replace(CLUSTER.limits, kubectl=timeout))
        self.withdrawal = withdrawal.Withdrawal(cluster, self, self._log)

    def refresh(self, requests):
        (request,) = requests
        self._record(f"{request.method} {request.path}")
        self.bodies[request.path] = json.loads(request.body)
        return {request: HttpResponse(request, self.status, b"{}", NOW, 0)}

    def _set_label(self, _name, value):
        self._record(f"label {value}")

    def _record(self, change):
        assert self.logged.pop() == "sending"
        self.changes.append(change)

    def _log(self, _title, *, state, **_):
        self.logged.append(state)


def test_the_job_goes_first_then_its_waiting_pod_and_the_label_last(monkeypatch):
    states = [build_state(jobs=[JOB], pods=[POD]), build_state(pods=[POD]), build_state()]
    controller = Controller(monkeypatch, *states, build_state(has_label=False))
    controller.withdrawal.withdraw()
    assert controller.changes == ["DELETE job", "DELETE pod", "label None"]
    assert controller.bodies == {
        "job": {
            "preconditions": {"uid": JOB.uid, "resourceVersion": "7"},
            "propagationPolicy": "Orphan",
        },
        "pod": {"preconditions": {"uid": POD.uid, "resourceVersion": "7"}},
    }
    assert controller.withdrawal.deleted_jobs == {A1}


def test_a_withdrawal_waits_until_the_controller_has_noticed_it(monkeypatch):
    outdated = build_state(has_label=False, outdated_plans=[build_object(Job, "plan")])
    states = [outdated, outdated, build_state(jobs=[JOB]), build_state(has_label=False)]
    controller = Controller(monkeypatch, *states)
    controller.withdrawal.withdraw([A1])
    assert controller.changes == ["PATCH plan", "DELETE job"]


def test_no_other_node_is_withdrawn(monkeypatch):
    controller = Controller(monkeypatch, build_state())
    controller.withdrawal.withdraw([S1])
    assert controller.changes == []


def test_a_job_that_starts_just_before_its_deletion_is_left_alone(monkeypatch):
    states = [build_state(jobs=[JOB]), build_state(jobs=[JOB], has_begun=True)]
    controller = Controller(monkeypatch, *states, status=409)
    controller.withdrawal.withdraw([A1])
    assert controller.changes == ["DELETE job"]
    assert (controller.withdrawal.running, controller.withdrawal.deleted_jobs) == ({A1}, set())


def test_a_job_that_starts_as_the_label_is_removed_gets_the_label_back(monkeypatch):
    started = build_state(jobs=[JOB], has_begun=True, has_label=False)
    controller = Controller(monkeypatch, build_state(), started)
    controller.withdrawal.withdraw([A1])
    assert controller.changes == ["label None", "label roll"]


@pytest.mark.parametrize(("status", "timeout"), [(202, 0.0), (403, 60.0)])
def test_the_label_stays_if_the_job_does_not_go_away(monkeypatch, status, timeout):
    controller = Controller(monkeypatch, build_state(jobs=[JOB]), status=status, timeout=timeout)
    with pytest.raises(InconclusiveError):
        controller.withdrawal.withdraw([A1])
    assert controller.changes == ["DELETE job"]


@pytest.mark.parametrize(
    ("events", "changed", "at_target", "expected"),
    [
        ([], [], [], None),
        ([], [S2], [], S2),
        ([], [A1], [], None),
        (passed(*SERVERS), [A1], [], A1),
        (failed(S2), [], [], S2),
        (reserved(S2), [], [], None),
        (reserved(S2), [], [S1, S2], S2),
        ([], [], [S1], None),
        ([], [S2], [S1], S1),
        ([], [], [*SERVERS, *AGENTS], S1),
    ],
)
def test_a_node_is_checked_only_after_its_change_and_after_the_servers(
    events, changed, at_target, expected
):
    tracker = watch.ProgressTracker(set(changed), set(at_target))
    assert tracker.find_node_to_check(build_context(None, events)) == expected


@pytest.mark.parametrize(
    ("events", "polls", "expected"),
    [
        ([], [{S3}, {S3}], [A1]),
        ([], [{S3}], []),
        ([], [{S3}, set()], []),
        ([], [{AGENTS[1]}, {AGENTS[1]}], []),
        ([skip(A1)], [{S3}, {S3}], []),
        ([build_event(EventType.VIOLATION, agents=[A1])], [{S3}, {S3}], []),
    ],
)
def test_an_agent_that_goes_before_a_server_is_reported_once_two_polls_show_it(
    monkeypatch, events, polls, expected
):
    tracker = watch.ProgressTracker({S1, A1})
    for unchanged in polls:
        monkeypatch.setattr(watch, "run_query", lambda *_, unchanged=unchanged: unchanged)
        tracker.observe(build_context(None, events))
    assert tracker.early_agents == expected


def test_only_a_violation_counts_as_a_report_and_the_first_finding_is_kept(monkeypatch):
    context = build_context(None, [build_event(EventType.BEFORE_PASSED, agents=[A1])])
    tracker = watch.ProgressTracker({A1})
    for unchanged in ({S2, S3}, {S2, S3}, {S3}):
        monkeypatch.setattr(watch, "run_query", lambda *_, unchanged=unchanged: unchanged)
        tracker.observe(context)
    assert tracker.early_agents == [A1]
    assert tracker.late_servers == [S2, S3]


def test_an_upgrade_has_changed_the_nodes_whose_kubelet_has_another_version(monkeypatch):
    before = {S1: OLD, S2: TARGET, S3: OLD, A1: OLD}
    now = {S1: TARGET, S2: TARGET, S3: OLD, A1: "v1.37.0+rke2r1", "unknown": TARGET}
    nodes = [SimpleNamespace(name=name, kubelet=version) for name, version in now.items()]
    listing = SimpleNamespace(subquery=lambda: answer_with(SimpleNamespace(nodes=nodes)))
    monkeypatch.setattr(watch.Nodes, "via_api", listing)
    context = replace(build_context(None, facts={"versions": before}), client=MagicMock())
    tracker = watch.ProgressTracker()
    tracker.observe(context)
    tracker.observe(context)
    assert tracker.changed == {S1, A1}
    assert tracker.at_target == {S1, S2}
    assert tracker.late_servers == [S3]


def test_a_node_that_does_not_answer_during_maintenance_is_neither_changed_nor_late(monkeypatch):
    def check_node_changed(context):
        yield None
        if context.node.name == S2:
            raise InconclusiveError("no answer")
        return () if context.node.name in {S1, A1} else PROBLEM

    monkeypatch.setattr(watch, "check_node_changed", check_node_changed)
    context = replace(build_context(None, kind="restart", target=None), client=MagicMock())
    tracker = watch.ProgressTracker()
    tracker.observe(context)
    tracker.observe(context)
    assert tracker.changed == {S1, A1}
    assert tracker.late_servers == [S3]


def test_assuming_that_a_node_has_passed_does_not_change_the_roll():
    roll = build_roll([])
    before = deepcopy(roll)
    assert watch.assume_passed(roll, S1, [S2]).reserved_nodes == [S2]
    assert roll == before


class Ports:
    """A transport on which other servers' ports are closed in each round of probes.

    In a round that is None, two servers seem to be down because the way to them is lost.
    """

    tunnel_origin = "bastion"

    def __init__(self, rounds, reason):
        self._rounds = iter(rounds)
        self._reason = reason
        self._down = ()

    def allow_reconnect(self, _hosts):
        self._down = next(self._rounds)

    def connect_tunnel_origin(self):
        pass

    def open_tunnel(self, address, _port, _timeout):
        down = [S1, S2] if self._down is None else self._down
        if any(address == str(CLUSTER.node(name).address) for name in down):
            raise ChannelRefusedError(self._reason)
        return SimpleNamespace(close=lambda: None)

    def round_trip(self, _timeout):
        if self._down is None:
            raise TransportError("the bastion is gone")


@pytest.mark.parametrize(
    ("rounds", "reason", "skipped", "expected"),
    [
        ([[S1, S2], [S1, S2]], "Connection refused", [], {S1, S2}),
        ([SERVERS, SERVERS], "Connection refused", [], {*SERVERS}),
        ([[S1, S2], [S1, S2]], "No route to host", [], {S1, S2}),
        ([SERVERS], "No route to host", [], set()),
        ([[S1]], "Connection refused", [], set()),
        ([[S1, S2], [S2, S3]], "Connection refused", [], set()),
        ([[S1, S2], None], "Connection refused", [], set()),
        ([[S1, S2]], "Connection refused", [S2], set()),
    ],
)
def test_two_servers_are_down_at_once_only_if_two_rounds_show_it(rounds, reason, skipped, expected):
    monitor = watch.ServerMonitor(CLUSTER, Ports([[], *rounds], reason))
    monitor.skipped = skipped
    monitor.observe()
    monitor.observe()
    assert monitor.overlap.keys() == expected


@pytest.mark.parametrize(
    ("name", "is_ready", "is_cordoned", "expected"),
    [
        (S2, True, False, []),
        (S2, False, False, [S2]),
        (S2, True, True, [S2]),
        (S3, True, True, []),
        (S1, False, True, []),
    ],
)
def test_only_a_remaining_node_is_excused_as_changing(name, is_ready, is_cordoned, expected):
    node = SimpleNamespace(name=name, is_ready=is_ready, unschedulable=is_cordoned)
    context = build_context(None, passed(S1), facts={"cordoned": [S3]})
    assert run_check(watch.query_changing_nodes(context), SimpleNamespace(nodes=[node])) == expected


class HeldLock:
    """A lock that another run holds until it is taken over."""

    def __init__(self, holder):
        self.holder = holder
        self.owner = {"run": "mine"}

    def lock(self):
        raise DrillRefusedError("another run holds the lock")

    def read_lock_owner(self):
        return self.holder

    def take_over(self, _run):
        self.holder = self.owner


@pytest.mark.parametrize(
    ("changes", "is_alive", "is_taken_over"),
    [
        ({}, False, True),
        ({}, True, False),
        ({"roll": "another"}, False, False),
        ({"host": "elsewhere"}, False, False),
        ({"log_inode": 0}, False, False),
        ({"log": None}, False, False),
    ],
)
def test_watch_takes_the_lock_only_from_a_run_of_its_roll_that_is_known_to_be_dead(
    monkeypatch, tmp_path, changes, is_alive, is_taken_over
):
    monkeypatch.setattr(pacing, "may_run_be_alive", lambda *_: is_alive)
    place = {"host": platform.node(), "log": str(tmp_path), "log_inode": tmp_path.stat().st_ino}
    locks = HeldLock({"run": "other", "roll": "first"} | place | changes)
    if is_taken_over:
        assert "took over" in pacing.lock_for_roll(locks, "first", tmp_path)
        pacing.require_own_lock(locks)
        return
    with pytest.raises(DrillRefusedError):
        pacing.lock_for_roll(locks, "first", tmp_path)
    with pytest.raises(CheckFailedError, match="releases nothing"):
        pacing.require_own_lock(locks)
    assert locks.locked is False
    assert locks.owner.items() >= {"roll": "first", "log_inode": place["log_inode"]}.items()


def watch_ports(cluster=CLUSTER):
    """Return a monitor, its transport, and a dict of the error for each (server, port)."""
    errors = {}
    names = {str(node.address): node.name for node in cluster.nodes}

    def open_tunnel(address, port, _timeout):
        if error := errors.get((names[address], port)):
            raise error
        return SimpleNamespace(close=lambda: None)

    transport = MagicMock(tunnel_origin="bastion", open_tunnel=open_tunnel)
    return watch.ServerMonitor(cluster, transport), transport, errors


def close_port(port, *names):
    return {(name, port): ChannelRefusedError("Connection refused") for name in names}


@pytest.mark.parametrize("port", [6443, 2379, 9345])
def test_a_server_is_down_if_any_one_of_its_ports_is_closed(port):
    monitor, _, errors = watch_ports()
    errors.update(close_port(port, S1, S2))
    monitor.observe()
    assert monitor.overlap == dict.fromkeys([S1, S2], f"port {port}: connection refused")
    assert monitor.rounds == 2


def test_a_port_that_was_never_open_from_this_origin_proves_nothing():
    monitor, transport, errors = watch_ports()
    monitor.observe()
    transport.tunnel_origin = "another"
    errors.update(close_port(2379, S1, S2, S3))
    monitor.observe()
    assert monitor.overlap == {}


def test_a_server_without_etcd_is_not_down_because_that_port_is_closed():
    nodes = (replace(node, has_etcd=False) if node.name == S2 else node for node in CLUSTER.nodes)
    monitor, _, errors = watch_ports(replace(CLUSTER, nodes=tuple(nodes)))
    errors.update(close_port(2379, S1, S2))
    monitor.observe()
    assert monitor.overlap == {}


def test_the_first_overlap_is_kept():
    monitor, _, errors = watch_ports()
    for names in ([S1, S2], [S3]):
        errors.update(close_port(6443, *names))
        monitor.observe()
    assert monitor.overlap.keys() == {S1, S2}


def test_a_round_does_not_count_if_its_origin_changed_meanwhile():
    monitor, transport, errors = watch_ports()
    errors.update(close_port(6443, S1, S2))
    transport.round_trip = lambda _: setattr(transport, "tunnel_origin", "another")
    monitor.observe()
    assert (monitor.overlap, monitor.rounds) == ({}, 0)


@pytest.mark.parametrize(("cause", "expected"), [("", {S1, S2}), ("bastion", set())])
def test_a_timeout_counts_unless_the_connection_caused_it(cause, expected):
    monitor, _, errors = watch_ports()
    for name in (S1, S2):
        errors[name, 6443] = ResponseTimeoutError("no response", cause=cause)
    monitor.observe()
    assert monitor.overlap.keys() == expected
