"""Tests of how the state of a drill's systemd units is queried and parsed."""

import pytest

from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.drills.units import (
    DrillUnits,
    TransientUnit,
    UnitProgress,
    check_no_leftover_units,
    parse_leftover_units,
    parse_server_services,
    parse_transient_units,
)
from selftests.components.drill_world import build_drill_world, node
from selftests.components.texts import unit
from selftests.components.world import Reply, wetopi

HOST = "rke-cp02"
NAME = "rke2-drill-20261130T120000Z-ab12-C-6-1"
UNDO = "rke2-undo-20261130T120000Z-ab12-C-6"
SHOW_SERVICES = (
    "systemctl show -p Id,LoadState,ActiveState,SubState,Result,NRestarts,UnitFileState,"
    "ExecMainStartTimestamp keepalived.service rke2-server.service"
)
SHOW_STEP = (
    f"systemctl show -p Id,LoadState,ActiveState,SubState,Result,ExecMainStatus {NAME}.service"
)
SHOW_UNDO = f"systemctl show -p Id,LoadState,ActiveState,SubState {UNDO}.timer {UNDO}.service"
LEFTOVERS = "systemctl list-units --all --plain --no-legend 'rke2-undo-*' 'rke2-drill-*'"


def shown(name, load, active, sub, **more):
    """Return the output of `systemctl show` for a unit in the given state."""
    values = {"Id": name, "LoadState": load, "ActiveState": active, "SubState": sub} | more
    return "".join(f"{key}={value}\n" for key, value in values.items())


def test_services():
    world = build_drill_world()
    both = unit("keepalived.service") + "\n" + unit("rke2-server.service", ActiveState="failed")
    world.say(HOST, SHOW_SERVICES, Reply(both))
    services = DrillUnits(world.cluster, world).services(node())
    assert (services.keepalived.active, services.server.active) == ("active", "failed")


def test_a_masked_server_is_distinguished_from_a_missing_one():
    masked = {"LoadState": "masked", "ActiveState": "inactive", "UnitFileState": "masked"}
    services = parse_server_services(
        unit("keepalived.service") + "\n" + unit("rke2-server.service", **masked)
    )
    assert (services.server.load, services.server.enabled) == ("masked", False)


@pytest.mark.parametrize(
    "text",
    [
        "",
        unit("keepalived.service"),
        unit("rke2-server.service") + "\n" + unit("keepalived.service"),
        unit("keepalived.service") + unit("rke2-server.service"),
    ],
)
def test_other_units_are_refused(text):
    with pytest.raises(ParseError):
        parse_server_services(text)


@pytest.mark.parametrize(
    ("states", "result", "status", "progress"),
    [
        ("loaded active exited", "success", "0", UnitProgress.DONE),
        ("loaded activating start", "success", "0", UnitProgress.RUNNING),
        ("loaded deactivating stop", "success", "0", UnitProgress.RUNNING),
        ("loaded inactive dead", "success", "0", UnitProgress.WAITING),
        ("loaded failed failed", "exit-code", "1", UnitProgress.FAILED),
        ("loaded failed failed", "signal", "15", UnitProgress.FAILED),
        ("loaded failed failed", "oom-kill", "9", UnitProgress.FAILED),
        ("loaded activating start", "timeout", "0", UnitProgress.FAILED),
        ("loaded active exited", "success", "7", UnitProgress.FAILED),
        ("not-found inactive dead", "success", "0", UnitProgress.ABSENT),
    ],
)
def test_step_progress_follows_the_unit_state(states, result, status, progress):
    world = build_drill_world()
    text = shown(f"{NAME}.service", *states.split(), Result=result, ExecMainStatus=status)
    world.say(HOST, SHOW_STEP, Reply(text))
    step = DrillUnits(world.cluster, world).step_unit(node(), NAME)
    assert (step.progress, step.status) == (progress, int(status))


TIMER, SERVICE = f"{UNDO}.timer", f"{UNDO}.service"


@pytest.mark.parametrize(
    ("timer", "service", "armed", "gone"),
    [
        ("loaded active waiting", "loaded inactive dead", True, False),
        ("loaded active running", "loaded activating start", False, False),
        ("not-found inactive dead", "loaded activating start", False, False),
        ("not-found inactive dead", "loaded failed failed", False, False),
        ("not-found inactive dead", "not-found inactive dead", False, True),
        ("loaded inactive dead", "not-found inactive dead", False, False),
    ],
)
def test_undo_state_follows_its_timer_and_service(timer, service, armed, gone):
    world = build_drill_world()
    text = shown(TIMER, *timer.split()) + "\n" + shown(SERVICE, *service.split())
    world.say(HOST, SHOW_UNDO, Reply(text))
    undo = DrillUnits(world.cluster, world).undo_units(node(), UNDO)
    assert (undo.armed, undo.is_removed) == (armed, gone)


@pytest.mark.parametrize(
    "text",
    [
        shown("other.service", "loaded", "active", "exited"),
        shown(f"{NAME}.service", "loaded", "active", ""),
        shown(f"{NAME}.service", "loaded", "active", "exited", ExecMainStatus="-1"),
        shown(f"{NAME}.service", "loaded", "active", "exited") + "Id=twice\n",
        "Failed to connect to bus\n",
    ],
)
def test_malformed_unit_output_is_rejected(text):
    with pytest.raises(ParseError):
        parse_transient_units(text, f"{NAME}.service")


@pytest.mark.parametrize("name", ["", "a b", "a;reboot", "-x", "a.service", "a\n"])
def test_an_invalid_unit_name_is_never_sent(name):
    world = build_drill_world()
    with pytest.raises(ValueError, match="invalid unit name"):
        DrillUnits(world.cluster, world).step_unit(node(), name)
    assert not world.sent


def test_leftovers():
    world = build_drill_world()
    listed = (
        f"{UNDO}.timer loaded active waiting /usr/bin/systemctl --no-block start x\n"
        f"{NAME}.service loaded failed failed [systemd-run] systemctl stop x\n"
    )
    world.say(HOST, LEFTOVERS, Reply(listed))
    leftovers = DrillUnits(world.cluster, world).leftovers(node())
    assert [str(leftover) for leftover in leftovers] == [
        f"{UNDO}.timer (loaded, active, waiting)",
        f"{NAME}.service (loaded, failed, failed)",
    ]


def test_empty_output_means_no_leftovers():
    assert parse_leftover_units("") == ()


@pytest.mark.parametrize("line", ["0 loaded units listed.", "ssh.service loaded active running x"])
def test_unexpected_lines_in_the_leftover_list_are_rejected(line):
    with pytest.raises(ParseError):
        parse_leftover_units(line)


def test_an_unreachable_node_is_inconclusive():
    world = build_drill_world()
    world.say(HOST, SHOW_STEP, Reply(silent="rke-cp02: no answer"))
    with pytest.raises(InconclusiveError, match="rke-cp02: no answer"):
        DrillUnits(world.cluster, world).step_unit(node(), NAME)


def test_a_unit_without_a_known_status_is_judged_by_its_state():
    assert TransientUnit("a.service", "loaded", "active", "exited").progress is UnitProgress.DONE


@pytest.mark.parametrize(
    ("line", "advice"),
    [
        ("rke2-undo-a.timer loaded active waiting", "let its timer fire, or on"),
        ("rke2-undo-a.service loaded failed failed", "see why, on"),
        ("rke2-drill-a.service loaded failed failed", "on rke-cp01: sudo systemctl reset-failed"),
        ("rke2-drill-a.service loaded active exited", "on rke-cp01: sudo systemctl stop"),
    ],
)
def test_the_advice_about_a_leftover_unit_fits_its_state(line, advice):
    (finding,) = check_no_leftover_units(parse_leftover_units(line), wetopi().node("rke-cp01"))
    assert finding.hint.startswith(advice)


def test_a_leftover_service_is_stopped_together_with_its_timer():
    listing = "rke2-undo-a.service loaded inactive dead\nrke2-undo-a.timer loaded active elapsed"
    findings = check_no_leftover_units(parse_leftover_units(listing), wetopi().node("rke-cp01"))
    command = "on rke-cp01: sudo systemctl stop rke2-undo-a.timer rke2-undo-a.service"
    assert {finding.hint for finding in findings} == {command}
