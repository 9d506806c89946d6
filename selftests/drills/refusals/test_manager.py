"""The drill manager lets a drill start only if it is authorized and nothing else is going on."""

from dataclasses import replace
from datetime import timedelta
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from rke2_acceptance.cluster.transport.errors import TransportError
from rke2_acceptance.common.findings.verdicts import InconclusiveError, Verdict
from rke2_acceptance.drills.locks import DrillRefusedError, StopRequestedError
from rke2_acceptance.procedures.rolls.events import EventType
from rke2_acceptance.records.applylog.record import LineKind
from rke2_acceptance.records.applylog.state.log_state import LogState
from rke2_acceptance.session.changes import drills
from rke2_acceptance.session.changes.exposed_credentials import open_authorized_context
from rke2_acceptance.session.outcomes import NotRunError, RunInterruptedError
from selftests.components.world import Reply
from selftests.drills.refusals.harness import (
    FAILURE,
    NO_RESPONSE,
    PASSING_CHECKS,
    TARGET,
    Hosts,
    StopService,
    run,
    runbook_cluster,
    with_limits,
)
from selftests.operations.rolls.test_skips import CLUSTER as WITHOUT_BASTION
from selftests.procedures.rolls.test_store import build_event, build_opening
from selftests.procedures.rolls.test_store_refusals import CLOCK, format_event

GATE = SimpleNamespace(id="X.1")
with_and_without_bastion = pytest.mark.parametrize(
    "cluster", [runbook_cluster(), WITHOUT_BASTION], ids=["bastion", "no bastion"]
)


def build_manager(hosts, authorized_by="Ana"):
    hosts.clear_cache = hosts.forget
    hosts.bastion = Mock(tunnel_origin=hosts.cluster.admin_host)
    state = Mock(cluster=hosts.cluster, client=hosts, identity="ours", operator="Bea", mode="lab")
    state.ledger.run = "me"
    state.ledger.read.return_value = LogState()
    state.live.get_terminal_size.return_value.columns = 100
    state.graph.rules.explain_too_late.return_value = None
    signals = SimpleNamespace(received_signal=None)
    return drills.DrillManager(state, signals, authorized_by, frozenset({"X.1"}), 3600.0, tuple)


def admit(manager, gate=GATE):
    """Make the two calls that precede every drill."""
    manager.require_no_latch()
    manager.require_authorized(gate)


def assert_refused(manager, verdict, reason, gate=GATE):
    with pytest.raises(NotRunError, match=reason) as raised:
        admit(manager, gate)
    assert raised.value.verdict is verdict
    assert manager.run.client.events == []


def list_events(*events):
    lines = [f"{n:08}.json:{format_event(n, event)}" for n, event in enumerate(events, start=1)]
    return Reply("\n".join([*lines, CLOCK]))


def build_hosts_with_roll(cluster, reply):
    """Return hosts that give this reply when the roll is read.

    Without a bastion, the roll is on the last server and the admin host has no trace of it.
    """
    hosts = Hosts(cluster)
    keeper = cluster.admin_host if cluster.bastion else cluster.control_planes[-1].name
    hosts.intercept("/roll", reply, host=keeper)
    hosts.intercept("/roll", list_events())
    hosts.intercept("ls -1", Reply("roll\n" if cluster.bastion else ""))
    return hosts


@pytest.mark.parametrize("cluster", [runbook_cluster(), WITHOUT_BASTION])
def test_no_exposed_credential_is_deleted_while_a_roll_is_open(cluster):
    hosts = build_hosts_with_roll(cluster, list_events(build_opening(cluster)))
    run = SimpleNamespace(drills=build_manager(hosts))
    with (
        pytest.raises(InconclusiveError, match="no drill may run while the upgrade roll"),
        open_authorized_context(run, GATE),
    ):
        pytest.fail("the deletion was admitted")
    assert hosts.changes == []


def test_the_authorization_is_logged_and_anchored_once(hosts):
    manager = build_manager(hosts)
    admit(manager)
    admit(manager)
    (call,) = manager.run.write_log.call_args_list
    expected = {"name": "Ana", "scope": ["X.1"], "identity": "ours", "window": 3600.0}
    assert call.args == (LineKind.AUTHORIZATION,)
    assert call.kwargs.items() >= expected.items()
    manager.run.send_log_anchor.assert_called_once()


@pytest.mark.parametrize("name", [None, ""])
def test_a_drill_needs_an_authorization(hosts, name):
    manager = build_manager(hosts, name)
    assert_refused(manager, Verdict.UNAUTHORIZED, "a drill requires authorization")
    assert not manager.is_in_scope(GATE)


def test_no_authorization_is_suggested_once_it_is_too_late_for_the_drill(hosts):
    manager = build_manager(hosts, None)
    explain = manager.run.graph.rules.explain_too_late
    explain.return_value = "the workers have joined"
    assert_refused(manager, Verdict.BLOCKED, "the workers have joined")
    explain.assert_called_once_with(GATE, has_workers=manager.run.gate_statuses.has_workers)


def test_an_authorization_does_not_cover_another_gate(hosts):
    manager = build_manager(hosts)
    other = SimpleNamespace(id="X.2")
    admit(manager)
    assert_refused(manager, Verdict.UNAUTHORIZED, "authorized only X.1, not X.2", other)
    assert manager.is_in_scope(GATE)
    assert not manager.is_in_scope(other)


@pytest.mark.parametrize("identity", ["theirs", None])
def test_an_authorization_does_not_follow_the_run_to_another_cluster(hosts, identity):
    manager = build_manager(hosts)
    admit(manager)
    manager.run.identity = identity
    assert_refused(manager, Verdict.UNAUTHORIZED, "is for a different cluster")


@pytest.mark.parametrize(("error", "reason"), [(None, "no cluster yet"), ("no reply", "no reply")])
def test_an_unidentified_cluster_is_not_authorized(hosts, error, reason):
    manager = build_manager(hosts)
    manager.run.identity = None
    manager.run.identity_error = error
    assert_refused(manager, Verdict.UNAUTHORIZED, f"(?s)could not be identified.*{reason}")
    manager.run.write_log.assert_not_called()


def test_an_authorization_that_cannot_be_logged_is_not_valid_for_any_drill(hosts):
    manager = build_manager(hosts)
    manager.run.write_log.return_value = False
    for _ in range(2):
        assert_refused(manager, Verdict.UNAUTHORIZED, "cannot be written to the apply log")


@pytest.mark.parametrize(
    ("flag", "reason"), [("latch", "set the latch"), ("STOP", "a colleague stopped the drills")]
)
def test_a_flag_that_was_set_since_the_last_drill_blocks_the_next(hosts, flag, reason):
    manager = build_manager(hosts)
    admit(manager)
    hosts.flags.add(flag)
    assert_refused(manager, Verdict.BLOCKED, reason)


@pytest.mark.parametrize(
    ("reply", "reason"), [(NO_RESPONSE, "no response"), (FAILURE, "cannot be read")]
)
def test_flags_that_cannot_be_read_block_the_drill(hosts, reply, reason):
    hosts.intercept("ls -1", reply)
    assert_refused(build_manager(hosts), Verdict.BLOCKED, reason)


@with_and_without_bastion
@pytest.mark.parametrize(("kind", "command"), [("upgrade", "upgrade"), ("reboot", "maintenance")])
def test_an_open_roll_blocks_the_drill(cluster, kind, command):
    hosts = build_hosts_with_roll(cluster, list_events(build_opening(cluster, kind=kind)))
    reason = f"(?s)the {kind} roll `first` is open.* {command} status"
    assert_refused(build_manager(hosts), Verdict.BLOCKED, reason)


@with_and_without_bastion
@pytest.mark.parametrize(
    ("reply", "reason"),
    [
        (NO_RESPONSE, "cannot tell whether a roll is open"),
        (FAILURE, "cannot tell whether a roll is open"),
        (Reply(f"00000001.json:{{\n{CLOCK}"), "is damaged"),
    ],
)
def test_a_roll_that_cannot_be_read_blocks_the_drill(cluster, reply, reason):
    assert_refused(build_manager(build_hosts_with_roll(cluster, reply)), Verdict.BLOCKED, reason)


@with_and_without_bastion
def test_a_closed_roll_does_not_block_the_drill(cluster):
    listing = list_events(build_opening(cluster), build_event(EventType.COMPLETED))
    manager = build_manager(build_hosts_with_roll(cluster, listing))
    admit(manager)
    manager.run.write_log.assert_called_once()


def test_a_roll_that_was_opened_since_the_last_drill_blocks_the_next(hosts):
    manager = build_manager(hosts)
    admit(manager)
    hosts.flags.add("roll")
    hosts.intercept("/roll", list_events(build_opening(hosts.cluster)))
    assert_refused(manager, Verdict.BLOCKED, "is open")


@pytest.mark.parametrize("flag", ["latch", "STOP"])
def test_a_flag_also_blocks_the_cleanup_of_a_credential(hosts, flag):
    hosts.flags.add(flag)
    state = SimpleNamespace(drills=build_manager(hosts))
    with pytest.raises(InconclusiveError, match=flag), open_authorized_context(state, GATE):
        pass


def test_the_operator_can_cancel_the_countdown_on_a_real_cluster(monkeypatch):
    monkeypatch.setattr(drills.Terminal, "is_interactive", True)
    hosts = Hosts(with_limits(runbook_cluster(), authorization_countdown=3600.0))
    manager = build_manager(hosts)
    manager.run.mode = "real"
    manager.run.live.show_progress.side_effect = KeyboardInterrupt
    with pytest.raises(RunInterruptedError, match="nothing was changed"):
        admit(manager)
    assert "is a real cluster" in manager.run.live.print_notice.call_args_list[0].args[0]


def expire_authorization(manager):
    given = manager._authorization.at - timedelta(hours=1)
    manager._authorization = replace(manager._authorization, at=given)


def receive_signal(manager):
    manager.signal_handler.received_signal = "SIGTERM"


def fill_log(manager):
    manager.run.log_step.return_value = False


@pytest.mark.parametrize(
    ("obstruct", "reason"),
    [
        (expire_authorization, "the authorization by Ana expired"),
        (receive_signal, "interrupted by SIGTERM"),
        (fill_log, "the apply log cannot be written"),
    ],
)
def test_the_context_of_a_later_drill_knows_what_forbids_a_change(hosts, obstruct, reason):
    manager = build_manager(hosts)
    admit(manager)
    obstruct(manager)
    admit(manager)
    context = manager.create_context("X.1")
    with pytest.raises(InconclusiveError, match=reason):
        context.change_all(StopService(context).steps)
    assert hosts.changes == []


def test_the_context_knows_which_hosts_are_reached_through_a_node(hosts):
    manager = build_manager(hosts)
    hosts.bastion.list_hosts_behind.return_value = ["rke-cp03"]
    admit(manager)
    drill = StopService(manager.create_context("X.1"))
    drill.context.checks = PASSING_CHECKS
    drill.steps = [replace(drill.steps[0], argv="systemctl reboot")]
    with pytest.raises(DrillRefusedError, match=f"reaches rke-cp03 through {TARGET}"):
        run(drill)
    assert hosts.changes == []


def prepare_watch(hosts, monkeypatch, tmp_path, target, origin):
    """Return the monitor of a drill whose tunnels start at `origin`."""
    monkeypatch.setattr(drills, "Sampler", Mock())
    manager = build_manager(hosts)
    manager.run.current = None
    manager.run.ledger.folder = tmp_path
    hosts.bastion.tunnel_origin = origin
    hosts.move_tunnels_from = Mock(side_effect=TransportError("no other host responds"))
    hosts.get_api_ssl_context = Mock()
    admit(manager)
    manager.create_context("X.1").target = SimpleNamespace(name=target)
    return manager.create_watch("X.1")


def test_a_drill_is_refused_if_its_probes_depend_on_its_target(hosts, monkeypatch, tmp_path):
    watch = prepare_watch(hosts, monkeypatch, tmp_path, TARGET, TARGET)
    with pytest.raises(DrillRefusedError, match=f"the probes depend on {TARGET}"):
        watch.create_sampler(Mock(), Mock())
    hosts.move_tunnels_from.assert_called_once_with(TARGET)
    drills.Sampler.from_cluster.assert_not_called()


@pytest.mark.parametrize(
    ("target", "origin"),
    [(TARGET, "rke-cp03"), (runbook_cluster().admin_host, runbook_cluster().admin_host)],
)
def test_probes_stay_on_a_host_that_the_drill_leaves_up(
    hosts, monkeypatch, tmp_path, target, origin
):
    prepare_watch(hosts, monkeypatch, tmp_path, target, origin).create_sampler(Mock(), Mock())
    hosts.move_tunnels_from.assert_not_called()


def test_a_signal_ends_the_copy_of_a_snapshot(hosts, monkeypatch):
    def create_copier(_transport, *, on_progress, **_):
        return SimpleNamespace(copy=lambda _: on_progress(1, 2, 0.0))

    monkeypatch.setattr(drills, "FileCopier", create_copier)
    manager = build_manager(hosts)
    hosts.record_evidence = Mock()
    receive_signal(manager)
    with pytest.raises(StopRequestedError, match="only partly copied"):
        manager.copy_file(source=TARGET, path="/a", size=2, target="b", folder="/c", name="d")


def test_the_lock_of_another_run_is_not_released(hosts):
    manager = build_manager(hosts)
    hosts.flags.add("lock")
    assert manager.release_lock() is None
    manager.locks.locked = True
    assert "no longer holds the lock" in manager.release_lock()
    assert [request for request in hosts.sent if "rm " in request.command] == []


@pytest.mark.parametrize(("window", "seconds"), [("90s", 90), ("45m", 2700), ("2h", 7200)])
def test_each_unit_of_the_authorization_window_has_its_length(window, seconds):
    assert drills.parse_window_seconds(window) == seconds
