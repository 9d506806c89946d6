"""The engine injects a fault only after every precondition, and always tries to recover from it."""

from dataclasses import replace
from unittest.mock import Mock

import pytest

from rke2_acceptance.cluster.queries.findings import Finding, Level
from rke2_acceptance.cluster.queries.kube.nodes import Nodes
from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError
from rke2_acceptance.drills.availability.monitor import AvailabilityMonitor
from rke2_acceptance.drills.availability.samples import ProbeResult, ResultKind, SampleTarget
from rke2_acceptance.drills.health import HealthChecks
from rke2_acceptance.drills.locks import DrillRefusedError, StopRequestedError
from rke2_acceptance.drills.node_return import CNI_POD, NodeState
from rke2_acceptance.drills.recovery import UndoFailedError
from selftests.components.world import Reply
from selftests.drills.refusals.harness import (
    BOOT_ID,
    ELAPSED,
    FAILED,
    FAILURE,
    FIRST_STEP_UNIT,
    NO_RESPONSE,
    PASSING_CHECKS,
    RUNNING,
    START,
    STOP,
    TARGET,
    TIMER,
    WAITING,
    Hosts,
    Monitor,
    StopService,
    StopServiceWithoutUndo,
    other_cluster,
    raising,
    run,
    runbook_cluster,
    with_limits,
)
from selftests.drills.refusals.test_context import OBSTACLES
from selftests.drills.test_sampler import fake_probes, running

WHOLE_DRILL = ["arm", STOP, START, "disarm"]
ERRORS = [CheckFailedError, InconclusiveError, ZeroDivisionError, KeyboardInterrupt]


def test_every_change_is_logged_first_and_the_undo_is_armed_throughout(hosts, drill):
    run(drill)
    assert hosts.events == [
        *("log take the lock: sending", "lock", "log take the lock: done"),
        *("log health before: done", "log begin: ready"),
        *("log arm the undo: sending", "arm", "log arm the undo: done"),
        *("log stop it: sending", STOP, "log stop it: done", "log the fault is proved: done"),
        *("log start it: sending", START, "log start it: done", "log waited"),
        *("log disarm the undo: sending", "disarm", "log disarm the undo: done"),
        *("log health after: done", "log recovery: done"),
    ]
    assert hosts.units == {}


def test_nothing_is_checked_or_changed_while_another_run_holds_the_lock(hosts, drill):
    hosts.flags.add("lock")
    with pytest.raises(DrillRefusedError, match="holds the drill lock"):
        run(drill)
    assert hosts.events == ["log take the lock: sending"]
    assert {request.host for request in hosts.sent} == {hosts.cluster.admin_host}


@pytest.mark.parametrize("host", ["rke-cp01", "rke-cp03", "rke-platform01"])
@pytest.mark.parametrize("name", ["rke2-undo-old-C-6.timer", "rke2-drill-old-C-6-1.service"])
def test_a_unit_of_an_earlier_drill_blocks_the_drill(hosts, context, host, name):
    class DrillWithWorker(StopService):
        other_nodes = (hosts.cluster.node("rke-platform01"),)

    hosts.units[host, name] = WAITING
    with pytest.raises(DrillRefusedError, match=f"{name}.*left over"):
        run(DrillWithWorker(context))
    assert hosts.changes == []
    assert hosts.commands(host) == [
        "systemctl list-units --all --plain --no-legend 'rke2-undo-*' 'rke2-drill-*'"
    ]


@pytest.mark.parametrize("command", ["list-units", "hostname", "machine-id"])
@pytest.mark.parametrize("reply", [NO_RESPONSE, Reply(rc=1)])
def test_a_precondition_that_cannot_be_queried_prevents_the_drill(hosts, drill, command, reply):
    hosts.intercept(command, reply, host=TARGET)
    with pytest.raises(InconclusiveError):
        run(drill)
    assert hosts.changes == []


def test_a_cluster_that_became_unhealthy_since_the_last_query_prevents_the_drill(hosts):
    def check_health(_cluster, _client):
        return tuple(hosts.send([request])[request].text.splitlines())

    context = hosts.build_context(checks=replace(PASSING_CHECKS, check_health=check_health))
    request = context.units.command_on(TARGET, "problems")
    hosts.say(TARGET, "problems", Reply(""), Reply("etcd is down"))
    assert StopService(context).check_health() == ()
    with pytest.raises(CheckFailedError, match="unhealthy before the drill, so it was not started"):
        run(StopService(context))
    assert hosts.changes == []
    assert hosts.events[-1] == "log health before: failed"


def test_a_drill_without_a_health_check_is_not_started(hosts):
    with pytest.raises(InconclusiveError, match="no health check is configured"):
        run(StopService(hosts.build_context(checks=HealthChecks())))
    assert hosts.changes == []


@pytest.mark.parametrize("method", ["check_health", "prepare", "undo", "fault_steps"])
@pytest.mark.parametrize("error", [CheckFailedError, InconclusiveError, DrillRefusedError])
def test_an_error_in_the_preparation_prevents_the_drill(hosts, drill, method, error):
    setattr(drill, method, raising(error("not now")))
    with pytest.raises(error, match="not now"):
        run(drill)
    assert hosts.changes == []


@pytest.mark.parametrize(
    ("cluster", "registered_node", "is_started"),
    [
        (other_cluster(), Mock(boot_id=BOOT_ID), True),
        (other_cluster(), Mock(boot_id="another boot"), False),
        (other_cluster(), None, False),
        (runbook_cluster(), Mock(boot_id=BOOT_ID), False),
    ],
)
def test_a_machine_with_another_hostname_must_be_proved_to_be_the_node(
    monkeypatch, cluster, registered_node, is_started
):
    monkeypatch.setattr(Nodes, "node_object", lambda _self, _node: registered_node)
    hosts = Hosts(cluster)
    hosts.say(TARGET, "hostname", Reply("database\n"))
    if is_started:
        run(StopService(hosts.build_context()))
    else:
        with pytest.raises(CheckFailedError, match="the machine's hostname is `database`"):
            run(StopService(hosts.build_context()))
    assert hosts.changes == (WHOLE_DRILL if is_started else [])


def test_a_hostname_that_only_starts_with_the_node_s_name_is_another_one(hosts, drill):
    hosts.say(TARGET, "hostname", Reply(f"{TARGET}0\n"))
    with pytest.raises(CheckFailedError, match="the machine's hostname is"):
        run(drill)
    assert hosts.changes == []


def test_the_api_must_be_stable_for_as_long_as_the_inventory_says():
    hosts = Hosts(with_limits(runbook_cluster(), sampler_baseline=17.0))
    monitor = Monitor()
    monitor.require_stable_baseline = Mock()
    run(StopService(hosts.build_context()), monitor)
    monitor.require_stable_baseline.assert_called_once_with(17.0)


def test_every_step_of_the_fault_and_of_the_recovery_is_made_in_order(hosts, drill):
    (stop,) = drill.fault_steps()
    (start,) = drill.recovery_steps()
    drill.steps = [stop, replace(stop, argv="touch marker")]
    drill.recovery_steps = lambda: [replace(start, argv="rm marker"), start]
    run(drill)
    assert hosts.changes == ["arm", STOP, "touch marker", "rm marker", START, "disarm"]


def test_a_failed_undo_sets_the_latch_even_if_that_cannot_be_logged(hosts, drill):
    hosts.unlogged.add("latch")
    drill.wait_for_recovery = raising(CheckFailedError("it is not back"))
    with pytest.raises(UndoFailedError):
        run(drill)
    assert "latch" in hosts.flags


def test_an_unstable_api_prevents_the_drill(hosts, drill):
    with pytest.raises(InconclusiveError, match="the API is unstable"):
        run(drill, Monitor(baseline_error=InconclusiveError("the API is unstable")))
    assert hosts.events[-1] == "log begin: ready"


def test_the_target_and_a_deviation_are_recorded_before_the_fault(hosts, context):
    class DeviatingDrill(StopService):
        deviation = "it uses another command"

    with pytest.raises(InconclusiveError):
        run(DeviatingDrill(context), Monitor(baseline_error=InconclusiveError()))
    assert context.target.name == TARGET
    assert hosts.notes == ["it uses another command"]


@pytest.mark.parametrize("reply", [Reply(), FAILURE, NO_RESPONSE])
def test_no_fault_is_injected_unless_the_timer_exists(hosts, drill, reply):
    hosts.intercept("--on-active", reply)
    with pytest.raises(InconclusiveError, match="the undo timer is not armed"):
        run(drill)
    assert hosts.changes == []


def test_the_error_of_a_timer_that_cannot_be_armed_is_quoted(hosts, drill):
    hosts.intercept("--on-active", Reply(stderr="sudo: systemd-run: command not found", rc=1))
    with pytest.raises(InconclusiveError, match="systemd-run: command not found"):
        run(drill)


def test_a_timer_that_is_not_waiting_is_removed_and_nothing_else_is_done(hosts, drill):
    hosts.effects["arm"] = lambda: hosts.units.update({(TARGET, TIMER): ELAPSED})
    with pytest.raises(InconclusiveError, match="the undo timer is not armed"):
        run(drill)
    assert hosts.changes == ["arm", "disarm"]


def test_a_timer_that_cannot_be_queried_does_not_count_as_armed(hosts, drill):
    hosts.intercept("systemctl show", NO_RESPONSE, times=2)
    with pytest.raises(InconclusiveError, match="no response"):
        run(drill)
    assert hosts.changes == ["arm", "disarm"]


@pytest.mark.parametrize("method", ["confirm_fault", "check_during_fault"])
@pytest.mark.parametrize("error", ERRORS)
def test_the_fault_is_undone_after_any_error(hosts, drill, method, error):
    drill.claims_fault = True
    setattr(drill, method, raising(error()))
    with pytest.raises(error):
        run(drill)
    assert hosts.changes == WHOLE_DRILL


def test_a_fault_that_was_not_confirmed_makes_the_drill_inconclusive(hosts, drill):
    drill.confirm_fault = raising(CheckFailedError("it still runs"))
    with pytest.raises(InconclusiveError, match="the fault was not confirmed"):
        run(drill)
    assert hosts.changes == WHOLE_DRILL


def test_a_signal_prevents_the_next_step_but_not_the_recovery(hosts, drill):
    drill.steps.append(replace(drill.steps[0], argv="second"))
    drill.undo_after = 600.0
    drill.wait_for_recovery = lambda: drill.context.pause(0.001, "recovering")
    hosts.effects[STOP] = lambda: setattr(hosts, "signal", "SIGINT")
    with pytest.raises(StopRequestedError):
        run(drill)
    assert hosts.changes == WHOLE_DRILL


@pytest.mark.parametrize("error", ERRORS)
def test_an_interrupted_step_is_ended_before_the_recovery_starts(hosts, drill, error):
    def interrupt():
        hosts.units[TARGET, FIRST_STEP_UNIT] = RUNNING
        raise error

    hosts.effects[STOP] = interrupt
    with pytest.raises(error):
        run(drill)
    assert hosts.changes == ["arm", STOP, "abort the step", START, "disarm"]


def test_the_recovery_runs_even_if_the_interrupted_step_cannot_be_ended(hosts, drill):
    hosts.effects[STOP] = lambda: hosts.units.update({(TARGET, FIRST_STEP_UNIT): FAILED})
    hosts.intercept(STOP, FAILURE, is_executed=True)
    hosts.intercept("reset-failed", FAILURE)
    with pytest.raises(UndoFailedError, match="before that: the step `stop it` failed"):
        run(drill)
    assert hosts.changes == ["arm", STOP, START, "latch"]


def test_no_unit_of_a_step_outlives_the_drill(hosts, drill):
    hosts.intercept(f"stop {FIRST_STEP_UNIT}", NO_RESPONSE)
    run(drill)
    assert hosts.units == {}


def test_a_drill_that_the_timer_repaired_does_not_pass(hosts, drill):
    hosts.effects["log the fault is proved: done"] = hosts.units.clear
    with pytest.raises(InconclusiveError, match="the undo timer fired"):
        run(drill)


def test_a_warning_does_not_hide_that_the_timer_fired(hosts, drill):
    drill.check_during_fault = lambda: (Finding("it was slow", level=Level.WARN),)
    hosts.effects["log the fault is proved: done"] = hosts.units.clear
    with pytest.raises(InconclusiveError, match="the undo timer fired"):
        run(drill)


def test_a_failure_during_the_fault_counts_even_if_the_timer_fired(hosts, drill):
    drill.check_during_fault = lambda: ("the API is down",)
    hosts.effects["log the fault is proved: done"] = hosts.units.clear
    with pytest.raises(CheckFailedError, match="the API is down"):
        run(drill)
    assert hosts.changes == ["arm", STOP, START]


def test_an_outage_that_is_not_allowed_fails_the_drill(hosts, drill):
    with pytest.raises(CheckFailedError, match="no outage is allowed"):
        run(drill, Monitor("..xxxx.."))
    assert hosts.changes == WHOLE_DRILL


@pytest.mark.parametrize(
    ("error", "confirmed"),
    [(CheckFailedError, True), (InconclusiveError, False), (ZeroDivisionError, False)],
)
def test_a_node_that_has_not_recovered_keeps_its_timer_and_sets_the_latch(
    hosts, drill, error, confirmed
):
    drill.wait_for_recovery = raising(error("it is still down"))
    with pytest.raises(UndoFailedError, match="starts example by itself") as raised:
        run(drill)
    assert raised.value.confirmed is confirmed
    assert f"on {TARGET}: sudo {START}" in str(raised.value)
    assert hosts.changes == ["arm", STOP, START, "latch"]
    assert hosts.events[-3:] == ["log recovery: failed", "latch", "log latch: done"]


def test_a_failed_recovery_step_keeps_the_timer_and_sets_the_latch(hosts, drill):
    hosts.intercept(f"-- {START}", FAILURE)
    with pytest.raises(UndoFailedError, match="did not run the step `start it`"):
        run(drill)
    assert hosts.changes == ["arm", STOP, "latch"]
    assert "log waited" not in hosts.events


def test_a_timer_that_cannot_be_removed_sets_the_latch(hosts, drill):
    hosts.intercept(f"stop {TIMER}", FAILURE)
    with pytest.raises(UndoFailedError, match="the undo timer or a step's unit may still exist"):
        run(drill)
    assert hosts.changes == ["arm", STOP, START, "latch"]


def test_a_cluster_that_is_unhealthy_afterwards_sets_the_latch(hosts, drill):
    drill.check_health = Mock(side_effect=[(), ("etcd is down",)])
    with pytest.raises(UndoFailedError, match="unhealthy after the drill") as raised:
        run(drill)
    assert "may still exist" not in str(raised.value)
    assert hosts.changes == [*WHOLE_DRILL, "latch"]


@pytest.mark.parametrize(
    "event", ["log start it: sending", "log waited", "log disarm the undo: done"]
)
def test_the_recovery_waits_for_a_node_that_is_unreachable_for_a_while(hosts, drill, event):
    drill.undo_after = 600.0
    hosts.effects[event] = lambda: hosts.intercept("", NO_RESPONSE, times=9, host=TARGET)
    run(drill)
    assert hosts.changes == WHOLE_DRILL


def test_an_inconclusive_health_check_after_the_drill_is_repeated(hosts, drill):
    drill.check_health = Mock(side_effect=[(), InconclusiveError("no response"), ()])
    run(drill)
    assert hosts.changes == WHOLE_DRILL


def test_a_recovery_that_cannot_be_logged_is_shown_in_a_note(hosts, drill):
    hosts.unlogged.add("recovery")
    run(drill)
    (note,) = hosts.notes
    assert note.startswith("X.1: undone: start it done")


def test_a_fault_without_an_undo_is_announced_and_awaited(hosts, context):
    hosts.intercept(f"stop {FIRST_STEP_UNIT}", NO_RESPONSE)
    run(StopServiceWithoutUndo(context))
    assert hosts.events[hosts.events.index("log begin: ready") + 1 :] == [
        *("log no undo: done", "log stop it: sending", STOP, "log stop it: done"),
        *("log the fault is proved: done", "log waited"),
        *("log health after: done", "log recovery: done"),
    ]
    assert hosts.units == {}


@pytest.mark.parametrize(
    ("method", "results"),
    [
        ("wait_for_recovery", CheckFailedError("it is down")),
        ("check_health", [(), ("it is down",)]),
    ],
)
def test_a_node_that_does_not_recover_by_itself_fails_the_drill(hosts, context, method, results):
    drill = StopServiceWithoutUndo(context)
    setattr(drill, method, Mock(side_effect=results))
    with pytest.raises(CheckFailedError, match="it is down"):
        run(drill)
    assert hosts.changes == [STOP]
    assert hosts.events[-1] == "log recovery: failed"


def test_a_node_that_does_not_recover_is_reported_beside_an_earlier_error(hosts, context):
    drill = StopServiceWithoutUndo(context)
    drill.confirm_fault = raising(InconclusiveError("the first error"))
    drill.wait_for_recovery = raising(CheckFailedError("it is down"))
    with pytest.raises(InconclusiveError, match="the first error"):
        run(drill)
    assert hosts.notes[0] == "X.1: rke-cp02 has not recovered, and this drill has no undo"


def test_an_outage_that_outlasts_the_recovery_is_still_sampled(drill):
    monitor = Monitor()
    monitor.sample_until_gap_ends = lambda _allowed: setattr(monitor, "samples", "..xxxx..")
    with pytest.raises(CheckFailedError, match="no outage is allowed"):
        run(drill, monitor)


@pytest.mark.parametrize("result", [ResultKind.REFUSED, ResultKind.LINK])
def test_a_failed_sample_of_the_real_monitor_prevents_the_drill(hosts, drill, result):
    probes = fake_probes()
    probes[SampleTarget.NEW].result = ProbeResult(result)
    monitor = AvailabilityMonitor(lambda *_: running(probes), Mock(), Mock(), Mock())
    with pytest.raises(InconclusiveError, match="not started"):
        run(drill, monitor)
    assert hosts.changes == []


@pytest.mark.parametrize(
    "line",
    [
        "rke2-undo-old.timer loaded active",
        "rke2-undo-$(old).timer loaded active waiting",
        "rke2-undo-old.timer loaded active ???",
    ],
)
def test_a_list_of_units_that_cannot_be_parsed_prevents_the_drill(hosts, drill, line):
    hosts.intercept("list-units", Reply(line))
    with pytest.raises(InconclusiveError):
        run(drill)
    assert hosts.changes == []


@pytest.mark.parametrize("obstacle", ["a STOP file", "an expired authorization"])
def test_an_obstacle_to_changes_prevents_neither_the_recovery_nor_its_retry(hosts, drill, obstacle):
    hosts.effects[STOP] = lambda: OBSTACLES[obstacle][0](drill.context)
    hosts.intercept(f"-- {START}", NO_RESPONSE, times=1)
    run(drill)
    assert hosts.changes == WHOLE_DRILL


def test_a_killed_drill_is_reported_as_such_and_not_as_an_unhealthy_cluster(hosts, drill):
    hosts.units[TARGET, TIMER] = WAITING
    drill.check_health = lambda: ("the service is stopped",)
    with pytest.raises(DrillRefusedError, match="left over"):
        run(drill)
    assert hosts.changes == []


@pytest.mark.parametrize("method", ["confirm_fault", "check_during_fault"])
def test_an_outage_fails_the_drill_although_a_check_was_inconclusive(hosts, drill, method):
    setattr(drill, method, raising(InconclusiveError("the request timed out")))
    drill.messages.vip_holder = "the VIP had moved to rke-cp03"
    with pytest.raises(CheckFailedError, match=r"API unavailable.*moved to rke-cp03"):
        run(drill, Monitor(".xx."))
    assert hosts.changes == WHOLE_DRILL


def test_a_failed_check_is_reported_with_the_outage(drill):
    drill.check_during_fault = raising(CheckFailedError("the VIP did not move"))
    with pytest.raises(CheckFailedError, match=r"did not move.*API unavailable"):
        run(drill, Monitor(".xx."))


def test_an_outage_does_not_hide_a_failed_undo(hosts, drill):
    drill.wait_for_recovery = raising(InconclusiveError("no response"))
    with pytest.raises(UndoFailedError, match=r"the undo failed.*API unavailable") as raised:
        run(drill, Monitor(".xx."))
    assert isinstance(raised.value.original_error, CheckFailedError)
    assert "latch" in hosts.flags


def test_an_outage_does_not_fail_a_drill_whose_fault_never_began(hosts, drill):
    hosts.intercept("--on-active", FAILURE)
    with pytest.raises(InconclusiveError, match="the undo timer is not armed"):
        run(drill, Monitor(".xx."))


@pytest.mark.parametrize("is_repeat", [False, True])
def test_a_pod_that_the_drill_has_broken_fails_it_after_the_timer_is_removed(hosts, is_repeat):
    def read_states(cluster, _client, _agents):
        is_broken = is_repeat or "disarm" in hosts.changes
        return {cluster.node(TARGET): NodeState({CNI_POD: ("it crashes",) if is_broken else ()})}

    checks = replace(PASSING_CHECKS, read_states=read_states, read_service_states=read_states)
    context = hosts.build_context(checks=checks)
    if is_repeat:
        context.awaited_earlier = {TARGET: frozenset({CNI_POD})}
    with pytest.raises(UndoFailedError, match=f"{TARGET} did not return.*it crashes"):
        run(StopService(context))
    assert hosts.changes == [*WHOLE_DRILL, "latch"]


def test_missing_samples_do_not_hide_a_failed_check(drill):
    drill.check_during_fault = lambda: ("a member is missing",)
    with pytest.raises(CheckFailedError, match="a member is missing"):
        run(drill, Monitor(f".{' ' * 100}."))
