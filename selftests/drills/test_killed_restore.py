"""F6-3, interrupted at each step: it recovers before the reset and freezes after it."""

import time

import pytest

from rke2_acceptance.components.restore_drill.seal import SEAL_DIR, build_seal_command
from rke2_acceptance.lab.model.host import LinkState
from selftests.advice.following import FOLLOW_ALL
from selftests.drills.killed import SELECTED, drill, lab_and_runners
from selftests.drills.runners import Kill
from selftests.passed import CONTROL_PLANES

pytestmark = pytest.mark.thorough

CP01, CP02, CP03 = CONTROL_PLANES
BEFORE_RESET = [
    *(
        (step, n)
        for n in CONTROL_PLANES
        for step in ("install the guard", "open the run", "arm the undo")
    ),
    *((step, n) for n in CONTROL_PLANES for step in ("stop rke2-server", "end its containers")),
    *(("seal the old database", n) for n in (CP02, CP03)),
    ("latch", "wetopi-ops01"),
]
FROM_RESET = [("reset", CP01), *(("start rke2-server", n) for n in CONTROL_PLANES)]
SEALED, LAST = f"seal the old database: done: {CP03}", f"reset: sending: {CP01}"
READ_ONLY = "--gate=0.7"


def lines(steps, state):
    return [f"{step}: {state}: {host}" for step, host in steps]


def extended_except(cases, *kept):
    """Return the cases as parameters, of which CI runs only the kept ones."""
    assert set(kept) <= set(cases)
    return [pytest.param(at, marks=() if at in kept else pytest.mark.extended) for at in cases]


@pytest.fixture
def lab_runners(tmp_path):
    with lab_and_runners(tmp_path, undo_outage=60) as (lab, runners):
        yield lab, runners
        runners.verify()
        serving = [
            cluster
            for cluster in lab.world.etcd
            if lab.world.refresh_live_members(cluster).has_quorum
        ]
        assert len(serving) <= 1, "a second cluster"


def assert_timers_restart_servers(lab):
    """Assert that the undo timers start all servers, and that no reset happened."""

    def stopped():
        lab.world.timeline.fast_forward()
        return lab.stopped()

    assert lab.eventually(stopped) == []
    assert len(lab.world.etcd) == 1, "there was a reset"


def assert_recovered(lab):
    """Assert that the cluster is healthy and that no marker or start guard remains."""
    assert lab.eventually(lab.unhealthy) == []
    for host in lab.world.control_planes:
        assert set(host.files.list_directory(SEAL_DIR)) <= {"seal.sh"}
        assert not host.files.list_directory("/etc/systemd/system/rke2-server.service.d")


def pause_at(lab, runners, at):
    """Start F6-3 and wait until it has paused at the given step."""
    runners.begin(SELECTED["F6-3"], "--authorize=ada", kill=Kill("F6-3", at, "hold"))
    assert lab.holding.wait(120)


def test_steps_are_in_order_and_timers_that_fire_after_the_reset_are_harmless(lab_runners):
    lab, runners = lab_runners
    pause_at(lab, runners, f"start rke2-server: sending: {CP02}")
    lab.hurry()
    time.sleep(0.3)
    assert lab.inside(lab.stopped) == [CP02, CP03]
    lab.go.set()
    assert runners.end().status == 0
    marks = " ".join(line.split()[0] for line in runners.timeline("F6-3"))
    assert marks == "ok ok STOP ok RESET START START START"
    sent = [
        (step["step"], step["host"]) for step in runners.steps("F6-3") if step["state"] == "sending"
    ]
    assert sent[1:] == [
        *BEFORE_RESET,
        *FROM_RESET,
        *(("remove the guard", n) for n in (CP03, CP02, CP01)),
    ]
    assert_recovered(lab)


@pytest.mark.parametrize("at", extended_except([*lines(BEFORE_RESET, "done"), LAST], SEALED, LAST))
def test_after_sigkill_the_servers_come_back_by_themselves(lab_runners, at):
    lab, runners = lab_runners
    assert drill(runners, Kill("F6-3", at)).status == -9
    assert runners.undos == ["F6-3.undo UNKNOWN"]
    assert_timers_restart_servers(lab)
    runners.follows_advice = FOLLOW_ALL or at in {SEALED, LAST}


@pytest.mark.parametrize(
    "at", extended_except(lines(BEFORE_RESET, "sending"), f"seal the old database: sending: {CP03}")
)
def test_without_the_bastion_the_servers_come_back_by_themselves(lab_runners, at):
    lab, runners = lab_runners
    pause_at(lab, runners, at)
    lab.inside(lambda: lab.relay.cut(float("inf")))
    lab.go.set()
    # Wait until the drill has noticed the cut.
    lab.eventually(lambda: [] if "as it was" in str(runners.titles("F6-3")) else [at], 3)
    assert_timers_restart_servers(lab)
    lab.inside(lab.relay.reconnect)
    assert runners.end().status == 1
    assert_recovered(lab)


@pytest.mark.parametrize("at", [f"open the run: done: {CP02}", SEALED, LAST])
def test_the_next_run_starts_the_servers_and_late_commands_are_refused(lab_runners, at):
    lab, runners = lab_runners
    drill(runners, Kill("F6-3", at))
    dead_run = runners.last_run
    if at == SEALED:
        # A reboot removes the timers, but not the seals.
        old_boot_ids = {peer: lab.world.hosts[peer].boot_id for peer in (CP02, CP03)}
        for peer in old_boot_ids:
            lab.type(peer, "systemctl reboot")

        def list_not_rebooted():
            hosts = lab.world.hosts
            return [peer for peer, old in old_boot_ids.items() if hosts[peer].boot_id == old]

        assert lab.eventually(list_not_rebooted) == []
        # RKE2 gets time for a start, which the seals must prevent.
        time.sleep(0.7)
        assert lab.type(CP02, "systemctl start rke2-server") == 1
        assert lab.inside(lab.stopped) == [CP01, CP02, CP03]
    assert "the reset had not started, so every server was restarted" in runners.run(READ_ONLY).text
    assert "FROZEN" not in runners.status()[0]
    assert lab.type(CP01, build_seal_command("commit", dead_run)) == 75
    assert lab.type(CP02, build_seal_command("seal", dead_run)) == 75
    assert lab.type(CP02, build_seal_command("do", dead_run, 9, "systemctl stop rke2-server")) == 75
    assert_recovered(lab)
    assert runners.run("--clear-latch=grace: recovered").status == 0
    assert runners.undos == []


def test_without_the_first_control_plane_no_peer_is_touched(lab_runners):
    lab, runners = lab_runners
    drill(runners, Kill("F6-3", SEALED))
    lab.world.hosts[CP01].link = LinkState.DOWN
    assert "it is unknown whether its reset started" in runners.run(READ_ONLY).text
    cleared = runners.run("--clear-latch=grace: it will be fine")
    assert (cleared.status, runners.undos) == (1, ["F6-3.undo UNKNOWN"])
    assert f"{CP02}: rke2-server.service is inactive" in cleared.text
    assert lab.inside(lab.stopped) == [CP01, CP02, CP03]


@pytest.mark.parametrize(
    ("at", "host"), [(LAST, CP01), (LAST, None), (f"seal the old database: sending: {CP03}", CP03)]
)
def test_a_server_that_is_started_at_the_last_moment_prevents_the_reset(lab_runners, at, host):
    lab, runners = lab_runners
    pause_at(lab, runners, at)
    lab.type(host, "systemctl --no-block start rke2-server") if host else lab.hurry()
    lab.go.set()
    ended = runners.end()
    assert "rke2-server runs on 3 of 3" in runners.undone, ended.text
    assert (ended.status, runners.undos, len(lab.world.etcd)) == (1, [], 1)
    assert_recovered(lab)


def test_a_peer_that_is_lost_while_it_is_sealed(tmp_path):
    with lab_and_runners(tmp_path, undo_outage=12) as (lab, runners):
        pause_at(lab, runners, f"seal the old database: sending: {CP02}")
        lab.type(CP02, build_seal_command("seal", runners.last_run))
        lab.world.hosts[CP02].link = LinkState.DOWN
        lab.inside(lab.world.timeline.notify_watchers)
        lab.go.set()
        ended = runners.end()
        assert not {CP01, CP03} & set(lab.inside(lab.stopped))
        assert f"sudo {build_seal_command('free', runners.last_run)}" in " ".join(
            runners.status()
        ), ended.text
        lab.world.hosts[CP02].link = LinkState.UP
        assert_timers_restart_servers(lab)


@pytest.mark.parametrize(
    ("at", "action"),
    list(zip(lines(BEFORE_RESET, "sending")[2::5], ["SIGINT", "SIGTERM"] * 2, strict=True)),
)
def test_a_signal_before_the_reset_undoes_the_drill(lab_runners, at, action):
    lab, runners = lab_runners
    ended = drill(runners, Kill("F6-3", at, action))
    assert ended.status == 2, ended.text
    assert "rke2-server runs on 3 of 3" in runners.undone
    assert_recovered(lab)
    assert (lab.inside(lab.latched), lab.inside(lab.locked)) == ((False, False), False)


@pytest.mark.parametrize(
    ("done", "action"),
    [*((n, "SIGKILL") for n in range(4)), (0, "SIGTERM"), (1, "SIGINT"), (0, "cut")],
)
def test_an_interruption_after_the_reset_freezes_the_drill(lab_runners, done, action):
    lab, runners = lab_runners
    ended = drill(runners, Kill("F6-3", lines(FROM_RESET, "done")[done], action))
    if action.startswith("SIG") and action != "SIGKILL":
        (gate,) = runners.last_lines("gate", gate="F6-3")
        assert "FROZEN, touch nothing, do NOT retry: interrupted by" in gate["summary"], ended.text
        (observed,) = runners.last_lines("step", step="the observed state")
        assert observed["output"][1].startswith("db/etcd-old-*: present")
    lab.inside(lab.relay.reconnect)
    lab.hurry()
    assert "FROZEN: its reset started on rke-cp01; touch nothing" in runners.run(READ_ONLY).text
    assert lab.inside(lab.stopped) == list(CONTROL_PLANES[done:])
    assert lab.inside(lab.latched) == (True, True)
    worst, *_, step = runners.status()
    assert "FROZEN" in worst
    assert step.startswith("next: touch nothing, and do NOT retry")
    if done == 3:
        assert runners.run("--clear-latch=grace: it had already recovered").status == 0
        assert_recovered(lab)
