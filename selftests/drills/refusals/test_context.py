"""A drill's context makes a change only if it is allowed and logged, and never guesses a result."""

import time
from contextlib import nullcontext
from dataclasses import replace
from unittest.mock import Mock

import pytest

from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError
from rke2_acceptance.drills.health import HealthChecks
from rke2_acceptance.drills.locks import DrillRefusedError, StopRequestedError
from rke2_acceptance.drills.step import Step, StepMode
from selftests.components.world import Reply, wetopi
from selftests.drills.refusals.harness import (
    FAILED,
    FAILURE,
    FINISHED,
    FIRST_STEP_UNIT,
    NO_RESPONSE,
    RUNNING,
    STOP,
    TARGET,
    TIMER,
    UNDO_SERVICE,
    WAITING,
    Hosts,
    raising,
    runbook_cluster,
    with_limits,
)

NODE = wetopi().node(TARGET)
STEP = Step("stop it", NODE, STOP, 1.0)


def expire_authorization(context):
    context.authorization = replace(context.authorization, window=0.0)


OBSTACLES = {
    "a signal": (
        lambda context: setattr(context.client, "signal", "SIGINT"),
        StopRequestedError,
        "interrupted by SIGINT",
    ),
    "a STOP file": (
        lambda context: context.client.flags.add("STOP"),
        StopRequestedError,
        "a colleague stopped the drills",
    ),
    "an expired authorization": (expire_authorization, InconclusiveError, "by Ana expired"),
    "an unreachable admin host": (
        lambda context: context.client.intercept("ls -1", NO_RESPONSE),
        InconclusiveError,
        "no response",
    ),
    "a full log": (
        lambda context: context.client.unlogged.update({"stop it", "arm the undo"}),
        InconclusiveError,
        "the apply log cannot be written",
    ),
}


@pytest.mark.parametrize("obstacle", OBSTACLES)
@pytest.mark.parametrize("action", ["change", "arm"])
def test_an_obstacle_prevents_the_change(hosts, context, drill, obstacle, action):
    create_obstacle, error, message = OBSTACLES[obstacle]
    context.require_change_allowed()
    create_obstacle(context)
    with pytest.raises(error, match=message):
        context.change(STEP) if action == "change" else context.arm(drill.undo())
    assert hosts.changes == []


@pytest.mark.parametrize("obstacle", OBSTACLES)
def test_no_obstacle_prevents_a_recovery(hosts, context, obstacle):
    OBSTACLES[obstacle][0](context)
    context.change(STEP, recovering=True)
    assert hosts.changes == [STOP]


@pytest.mark.parametrize("obstacle", OBSTACLES)
def test_an_obstacle_between_two_steps_prevents_the_second(hosts, context, obstacle):
    create_obstacle, error, message = OBSTACLES[obstacle]
    hosts.effects[STOP] = lambda: create_obstacle(context)
    with pytest.raises(error, match=message):
        context.change_all([STEP, replace(STEP, argv="second")])
    assert hosts.changes == [STOP]


def test_the_lock_is_not_taken_unless_that_can_be_logged(hosts, context):
    hosts.unlogged.add("take the lock")
    with pytest.raises(InconclusiveError, match="the apply log cannot be written"):
        context.lock()
    assert hosts.events == []


def test_a_step_counts_as_attempted_even_without_a_response(hosts, context):
    assert not context.was_attempted(STEP)
    hosts.intercept("", NO_RESPONSE, host=TARGET)
    with pytest.raises(InconclusiveError):
        context.change(STEP)
    assert context.was_attempted(STEP)


@pytest.mark.parametrize("reply", [NO_RESPONSE, FAILURE])
@pytest.mark.parametrize(
    ("mode", "state", "outcome", "message"),
    [
        (StepMode.BLOCKING, FINISHED, "done", None),
        (StepMode.BLOCKING, FAILED, "failed", "the step `stop it` failed on rke-cp02"),
        (StepMode.BLOCKING, RUNNING, "unknown", "it is unknown whether rke-cp02 finished"),
        (StepMode.BLOCKING, None, "not sent", "rke-cp02 did not run the step"),
        (StepMode.BACKGROUND, RUNNING, "done", None),
        (StepMode.BACKGROUND, None, "not sent", "rke-cp02 did not run the step"),
    ],
)
def test_after_an_error_the_unit_decides_and_the_fault_is_not_sent_again(
    hosts, context, *, reply, mode, state, outcome, message
):
    # This puts an outdated state of the unit into the cache.
    context.units.step_unit(NODE, FIRST_STEP_UNIT.removesuffix(".service"))
    hosts.intercept("systemd-run", reply)
    if state:
        hosts.units[TARGET, FIRST_STEP_UNIT] = state
    with pytest.raises(InconclusiveError, match=message) if message else nullcontext():
        context.change(replace(STEP, mode=mode))
    assert hosts.events == ["log stop it: sending", f"log stop it: {outcome}"]


@pytest.mark.parametrize(("failed_queries", "outcome"), [(1, "done"), (2, "unknown")])
def test_a_recovery_step_that_may_have_run_is_not_repeated(hosts, context, failed_queries, outcome):
    hosts.intercept("systemd-run", NO_RESPONSE, is_executed=True)
    hosts.intercept("systemctl show", NO_RESPONSE, times=failed_queries)
    with pytest.raises(InconclusiveError) if outcome == "unknown" else nullcontext():
        context.change(STEP, recovering=True)
    assert hosts.events == ["log stop it: sending", STOP, f"log stop it: {outcome}"]


def test_a_recovery_step_that_did_not_run_is_repeated(hosts, context):
    hosts.intercept("systemd-run", NO_RESPONSE, times=1)
    context.change(STEP, recovering=True)
    assert hosts.changes == [STOP]


def test_a_recovery_step_is_repeated_only_once(hosts, context):
    hosts.intercept("systemd-run", NO_RESPONSE, times=2)
    with pytest.raises(InconclusiveError, match="did not run the step"):
        context.change(STEP, recovering=True)
    assert hosts.changes == []


@pytest.mark.parametrize(
    ("reply", "outcome"),
    [
        (NO_RESPONSE, "sent"),
        (FAILURE, "sent"),
        (Reply(stderr="sudo: a password is required", rc=1), "not sent"),
    ],
)
def test_a_reboot_counts_as_sent_unless_sudo_refused_it(hosts, context, reply, outcome):
    hosts.intercept("systemd-run", reply)
    with pytest.raises(InconclusiveError) if outcome == "not sent" else nullcontext():
        context.change(replace(STEP, mode=StepMode.DISCONNECTING))
    assert hosts.events == ["log stop it: sending", f"log stop it: {outcome}"]


@pytest.mark.parametrize("mode", StepMode)
def test_only_a_blocking_step_is_awaited_and_released(hosts, context, mode):
    context.change(replace(STEP, mode=mode))
    is_blocking = mode is StepMode.BLOCKING
    assert ("--no-block" in hosts.commands(TARGET)[0]) is not is_blocking
    assert "--property=RemainAfterExit=yes" in hosts.commands(TARGET)[0]
    assert (hosts.units == {}) is is_blocking


def test_a_change_discards_the_cached_replies(hosts, context):
    assert context.units.leftovers(NODE) == ()
    context.change(replace(STEP, mode=StepMode.BACKGROUND))
    assert [unit.name for unit in context.units.leftovers(NODE)] == [FIRST_STEP_UNIT]


def test_a_finished_step_is_removed_from_its_node(hosts, context):
    other_unit = (TARGET, "rke2-drill-another-X-1-1.service")
    assert context.check_no_step_units(NODE) == ()
    hosts.units = {
        (TARGET, FIRST_STEP_UNIT): FINISHED,
        (TARGET, "rke2-drill-me-X-1-2.service"): FAILED,
        other_unit: RUNNING,
    }
    hosts.intercept("list-units", NO_RESPONSE, times=1)
    assert len(context.check_no_step_units(NODE)) == 2
    assert context.check_no_step_units(NODE, "activating") == ()
    context.remove_step_units(NODE)
    assert list(hosts.units) == [other_unit]


@pytest.mark.parametrize("active", ["activating", "deactivating"])
@pytest.mark.parametrize("timeout", [None, 0.0])
def test_a_running_step_may_finish_unless_the_drill_gives_it_no_time(active, timeout):
    hosts = Hosts(with_limits(runbook_cluster(), server_stop=600.0))
    context = hosts.build_context()
    context.show_progress = Mock(side_effect=lambda _text: hosts.units.clear())
    hosts.units[TARGET, FIRST_STEP_UNIT] = ("loaded", active, "start")
    context.remove_step_units(NODE, timeout)
    was_stopped = any("systemctl stop" in command for command in hosts.commands(TARGET))
    assert was_stopped is (timeout is not None)
    assert hosts.units == {}


def test_a_step_that_cannot_be_removed_is_reported(hosts, context):
    hosts.units[TARGET, FIRST_STEP_UNIT] = RUNNING
    hosts.intercept("systemctl stop", FAILURE)
    with pytest.raises(CheckFailedError, match="still exists"):
        context.remove_step_units(NODE)


def test_a_unit_that_appeared_since_the_last_query_blocks_the_drill(hosts, context):
    context.require_no_leftover_units()
    hosts.units[TARGET, TIMER] = WAITING
    with pytest.raises(DrillRefusedError, match="left over from an earlier drill"):
        context.require_no_leftover_units()


def test_a_query_of_the_timer_survives_one_lost_connection(hosts, context, drill):
    hosts.intercept("systemctl show", NO_RESPONSE, times=1)
    context.arm(drill.undo())
    assert len(context.describe_timers()) == 1
    hosts.intercept("systemctl show", NO_RESPONSE, times=1)
    context.disarm(drill.undo())
    assert context.describe_timers() == []


def test_a_timer_that_has_fired_since_the_last_query_is_noticed(hosts, context, drill):
    context.arm(drill.undo())
    hosts.units.clear()
    with pytest.raises(InconclusiveError, match="the undo timer fired"):
        context.require_still_armed(drill.undo())


@pytest.mark.parametrize(("name", "state"), [(TIMER, WAITING), (UNDO_SERVICE, RUNNING)])
def test_an_undo_is_not_disarmed_while_one_of_its_units_exists(hosts, context, drill, name, state):
    hosts.units[TARGET, name] = state
    hosts.intercept("systemctl stop", FAILURE)
    with pytest.raises(InconclusiveError, match="still exists"):
        context.disarm(drill.undo())
    assert hosts.events == ["log disarm the undo: sending"]


def test_the_timer_stops_the_steps_before_it_undoes_them(drill):
    undo = replace(drill.undo(), after=89.5)
    script = 'stop "rke2-drill-me-X-1-*" || true && systemctl --no-block start example'
    assert undo.arm_request.host == TARGET
    assert script in undo.arm_request.command
    assert "--on-active=90s --timer-property=AccuracySec=1s" in undo.arm_request.command
    assert "Restart" not in undo.arm_request.command
    assert " stop " not in replace(undo, stops_steps=False).arm_request.command
    retrying = replace(undo, retry_interval=5.0).arm_request.command
    assert "--property=Restart=on-failure --property=RestartSec=5s" in retrying


def test_a_latch_that_cannot_be_set_is_logged_as_a_failure(hosts, context):
    hosts.intercept("/latch", NO_RESPONSE)
    context.latch("the undo failed")
    assert hosts.events == ["log latch: failed"]


def test_a_cluster_with_more_than_its_control_plane_is_refused(hosts):
    empty = HealthChecks(check_only_control_planes=lambda *_: ())
    hosts.build_context(checks=empty).require_only_control_planes()
    occupied = HealthChecks(check_only_control_planes=lambda *_: ("a worker has joined",))
    with pytest.raises(DrillRefusedError, match="a worker has joined"):
        hosts.build_context(checks=occupied).require_only_control_planes()
    with pytest.raises(InconclusiveError, match="no health check is configured"):
        hosts.build_context(checks=HealthChecks()).require_only_control_planes()


def test_a_requirement_must_be_known_to_be_met(context):
    with pytest.raises(CheckFailedError, match="the second"):
        context.require(tuple, lambda: ("the second",))
    with pytest.raises(InconclusiveError, match="unreachable"):
        context.require(tuple, raising(InconclusiveError("unreachable")))


def test_output_is_read_again_and_only_from_a_command_that_succeeded(hosts, context):
    request = context.units.command_on(TARGET, "date")
    hosts.say(TARGET, "date", Reply("first"), Reply("second", rc=1))
    assert context.read_stdout(request) == "first"
    with pytest.raises(InconclusiveError):
        context.read_stdout(request)


def test_a_retry_does_not_get_the_cached_failure(hosts, context):
    hosts.intercept("list-units", NO_RESPONSE, times=1)
    assert context.retry_once(lambda: context.units.leftovers(NODE)) == ()


@pytest.mark.parametrize(("age", "calls"), [(None, 1), (7200.0, 1), (0.0, 0)])
def test_a_precondition_is_verified_again_unless_it_is_recent(hosts, context, age, calls):
    verify = Mock()
    last_verified = None if age is None else time.monotonic() - age
    context.reverify_if_stale("it", verify, last_verified=last_verified, max_age=3600.0)
    assert verify.call_count == calls
    assert hosts.events == ["log prove it again: done"] * calls


@pytest.mark.parametrize(("error", "calls"), [(CheckFailedError, 1), (InconclusiveError, 2)])
def test_a_precondition_that_cannot_be_verified_again_ends_the_drill(hosts, context, error, calls):
    verify = Mock(side_effect=error("it is gone"))
    with pytest.raises(error, match="it is gone"):
        context.reverify_if_stale("it", verify, last_verified=None, max_age=3600.0)
    assert verify.call_count == calls
    assert hosts.events == ["log prove it again: failed"]


def wait_for_second_sample(context):
    context.wait_until_passes(Mock(side_effect=[("not yet",), ()]), "it passes", within=600.0)


def test_a_signal_interrupts_waits_except_during_a_recovery(hosts, context):
    hosts.signal = "SIGTERM"
    with context.recovering(600.0):
        wait_for_second_sample(context)
        context.pause(0.001, "watching")
    with pytest.raises(StopRequestedError, match="interrupted by SIGTERM"):
        wait_for_second_sample(context)
    with pytest.raises(StopRequestedError, match="interrupted by SIGTERM"):
        context.pause(10.0, "watching")


def test_no_wait_outlasts_the_time_for_the_recovery(context):
    with context.recovering(0.0), pytest.raises(CheckFailedError, match="not yet"):
        wait_for_second_sample(context)


def test_a_wait_does_not_pass_on_a_cached_reply(hosts, context):
    assert context.units.leftovers(NODE) == ()
    hosts.units[TARGET, TIMER] = WAITING
    with pytest.raises(CheckFailedError, match=TIMER):
        context.wait_and_report(
            lambda: tuple(map(str, context.units.leftovers(NODE))), "none is left", within=0.0
        )


def test_only_a_recovery_waits_long_for_an_unreachable_node(hosts, context):
    hosts.intercept("keepalived", NO_RESPONSE, times=2)
    with pytest.raises(InconclusiveError, match="no response"):
        context.wait_until_reachable(NODE)
    with context.recovering(600.0):
        context.wait_until_reachable(NODE)


@pytest.mark.parametrize("error", [CheckFailedError("it failed"), KeyboardInterrupt()])
def test_a_block_is_undone_after_any_error_and_only_then(context, error):
    undo = Mock()
    with context.undo_on_error(undo, "it fails"):
        pass
    undo.assert_not_called()
    with pytest.raises(type(error)), context.undo_on_error(undo, "it fails"):
        raise error
    undo.assert_called_once_with(error)


@pytest.mark.parametrize("obstacle", OBSTACLES)
def test_no_obstacle_prevents_the_second_attempt_of_a_recovery_step(hosts, context, obstacle):
    OBSTACLES[obstacle][0](context)
    hosts.intercept("systemd-run", NO_RESPONSE, times=1)
    context.change(STEP, recovering=True)
    assert hosts.changes == [STOP]


@pytest.mark.parametrize(
    ("active", "sub"), [("inactive", "waiting"), ("active", "running"), ("active", "elapsed")]
)
def test_both_states_of_a_timer_must_show_that_it_is_armed(hosts, context, drill, active, sub):
    context.arm(drill.undo())
    hosts.units[TARGET, TIMER] = ("loaded", active, sub)
    with pytest.raises(InconclusiveError, match="the undo timer fired"):
        context.require_still_armed(drill.undo())


def test_the_unit_of_a_step_keeps_its_result(hosts, context):
    context.change(STEP)
    (command,) = (request.command for request in hosts.sent if "systemd-run" in request.command)
    assert {"--property=Type=oneshot", "--property=RemainAfterExit=yes"} <= {*command.split()}


def test_the_timer_fires_on_time(drill):
    drill.undo_after = 89.5
    options = drill.undo().arm_request.command.split()
    assert {"--on-active=90s", "--timer-property=AccuracySec=1s"} <= {*options}
