"""F6-3, struck at each step: before its reset all comes back, after it nothing moves."""

import time

import pytest

from rke2_acceptance.components.restore.seal import SEAL_DIR, build_seal_command
from rke2_acceptance.lab.model.host import LinkState
from selftests.advice.following import FOLLOW_ALL
from selftests.drills.killed import SELECTED, drill, lab_and_runners
from selftests.drills.runners import Kill
from selftests.passed import CONTROL_PLANES

pytestmark = pytest.mark.thorough

CP01, CP02, CP03 = CONTROL_PLANES
BEFORE = [
    *(
        (step, n)
        for n in CONTROL_PLANES
        for step in ("install the guard", "open the run", "arm the undo")
    ),
    *((step, n) for n in CONTROL_PLANES for step in ("stop rke2-server", "end its containers")),
    *(("seal the old database", n) for n in (CP02, CP03)),
    ("latch", "wetopi-ops01"),
]
AFTER = [("reset", CP01), *(("start rke2-server", n) for n in CONTROL_PLANES)]
SEALED, LAST = f"seal the old database: done: {CP03}", f"reset: sending: {CP01}"
LOOK = "--gate=0.7"


def lines(steps, state):
    return [f"{step}: {state}: {host}" for step, host in steps]


@pytest.fixture
def both(tmp_path):
    with lab_and_runners(tmp_path, undo_outage=60) as (lab, runners):
        yield lab, runners
        runners.verify()
        serving = [each for each in lab.world.etcd if lab.world.refresh_live_members(each).quorum]
        assert len(serving) <= 1, "a second cluster"


def timers_heal(lab):
    def stopped():
        lab.world.timeline.fast_forward()
        return lab.as_stopped()

    assert lab.eventually(stopped) == []
    assert len(lab.world.etcd) == 1, "there was a reset"


def as_before(lab):
    assert lab.eventually(lab.unhealthy) == []
    for host in lab.world.control_planes:
        assert set(host.files.list_directory(SEAL_DIR)) <= {"seal.sh"}
        assert not host.files.list_directory("/etc/systemd/system/rke2-server.service.d")


def held(lab, runners, at):
    runners.begin(SELECTED["F6-3"], "--authorize=ada", kill=Kill("F6-3", at, "hold"))
    assert lab.holding.wait(60)


def test_these_are_its_steps_and_timers_that_fire_after_the_reset_harm_nothing(both):
    lab, runners = both
    held(lab, runners, f"start rke2-server: sending: {CP02}")
    lab.hurry()
    time.sleep(0.3)
    assert lab.inside(lab.as_stopped) == [CP02, CP03]
    lab.go.set()
    assert runners.end().status == 0
    marks = " ".join(each.split()[0] for each in runners.timeline("F6-3"))
    assert marks == "ok ok STOP ok RESET START START START"
    sent = [(e["step"], e["host"]) for e in runners.steps("F6-3") if e["state"] == "sending"]
    assert sent[1:] == [*BEFORE, *AFTER, *(("remove the guard", n) for n in (CP03, CP02, CP01))]
    as_before(lab)


@pytest.mark.parametrize("at", [*lines(BEFORE, "done"), LAST])
def test_after_sigkill_the_servers_come_back_by_themselves(both, at):
    lab, runners = both
    assert drill(runners, Kill("F6-3", at)).status == -9
    assert runners.undos == ["F6-3.undo UNKNOWN"]
    timers_heal(lab)
    runners.follows_advice = FOLLOW_ALL or at in {SEALED, LAST}


@pytest.mark.parametrize("at", lines(BEFORE, "sending"))
def test_without_the_bastion_they_come_back_by_themselves(both, at):
    lab, runners = both
    held(lab, runners, at)
    lab.inside(lambda: lab.relay.cut(float("inf")))
    lab.go.set()
    # Until the drill has noticed it.
    lab.eventually(lambda: [] if "as it was" in str(runners.titles("F6-3")) else [at], 3)
    timers_heal(lab)
    lab.inside(lab.relay.mend)
    assert runners.end().status == 1
    as_before(lab)


@pytest.mark.parametrize("at", [f"open the run: done: {CP02}", SEALED, LAST])
def test_the_next_run_starts_them_at_once_and_what_comes_late_is_refused(both, at):
    lab, runners = both
    drill(runners, Kill("F6-3", at))
    dead = runners.last_run
    if at == SEALED:
        # The timers are gone, the seals are not.
        for peer in (CP02, CP03):
            lab.type(peer, "systemctl reboot")
        time.sleep(1.5)
        assert lab.type(CP02, "systemctl start rke2-server") == 1
        assert lab.inside(lab.as_stopped) == [CP01, CP02, CP03]
    assert "no reset began: every server is started again" in runners.run(LOOK).text
    assert "FROZEN" not in runners.status()[0]
    assert lab.type(CP01, build_seal_command("commit", dead)) == 75
    assert lab.type(CP02, build_seal_command("seal", dead)) == 75
    assert lab.type(CP02, build_seal_command("do", dead, 9, "systemctl stop rke2-server")) == 75
    as_before(lab)
    assert runners.run("--clear-latch=grace: whole").status == 0
    assert runners.undos == []


def test_without_the_first_control_plane_no_peer_is_touched(both):
    lab, runners = both
    drill(runners, Kill("F6-3", SEALED))
    lab.world.hosts[CP01].link = LinkState.DOWN
    assert "whether its reset began is unknown" in runners.run(LOOK).text
    cleared = runners.run("--clear-latch=grace: it will be fine")
    assert (cleared.status, runners.undos) == (1, ["F6-3.undo UNKNOWN"])
    assert f"{CP02}: rke2-server.service is inactive" in cleared.text
    assert lab.inside(lab.as_stopped) == [CP01, CP02, CP03]


@pytest.mark.parametrize(
    ("at", "host"), [(LAST, CP01), (LAST, None), (f"seal the old database: sending: {CP03}", CP03)]
)
def test_a_start_by_hand_or_by_a_timer_just_then_means_no_reset(both, at, host):
    lab, runners = both
    held(lab, runners, at)
    lab.type(host, "systemctl --no-block start rke2-server") if host else lab.hurry()
    lab.go.set()
    ended = runners.end()
    assert "rke2-server runs on 3 of 3" in runners.undone, ended.text
    assert (ended.status, runners.undos, len(lab.world.etcd)) == (1, [], 1)
    as_before(lab)


def test_a_peer_that_is_lost_while_it_is_sealed(tmp_path):
    with lab_and_runners(tmp_path, undo_outage=12) as (lab, runners):
        held(lab, runners, f"seal the old database: sending: {CP02}")
        lab.type(CP02, build_seal_command("seal", runners.last_run))
        lab.world.hosts[CP02].link = LinkState.DOWN
        lab.inside(lab.world.timeline.notify_watchers)
        lab.go.set()
        ended = runners.end()
        assert not {CP01, CP03} & set(lab.inside(lab.as_stopped))
        assert f"sudo {build_seal_command('free', runners.last_run)}" in " ".join(
            runners.status()
        ), ended.text
        lab.world.hosts[CP02].link = LinkState.UP
        timers_heal(lab)


@pytest.mark.parametrize(
    ("at", "means"),
    list(zip(lines(BEFORE, "sending")[2::5], ["SIGINT", "SIGTERM"] * 2, strict=True)),
)
def test_a_signal_undoes_it(both, at, means):
    lab, runners = both
    ended = drill(runners, Kill("F6-3", at, means))
    assert ended.status == 2, ended.text
    assert "rke2-server runs on 3 of 3" in runners.undone
    as_before(lab)
    assert (lab.inside(lab.latched), lab.inside(lab.locked)) == ((False, False), False)


@pytest.mark.parametrize(
    ("done", "means"),
    [*((n, "SIGKILL") for n in range(4)), (0, "SIGTERM"), (1, "SIGINT"), (0, "cut")],
)
def test_after_its_reset_it_is_frozen(both, done, means):
    lab, runners = both
    ended = drill(runners, Kill("F6-3", lines(AFTER, "done")[done], means))
    if means.startswith("SIG") and means != "SIGKILL":
        (gate,) = runners.last_lines("gate", gate="F6-3")
        assert "FROZEN, touch nothing, do NOT retry: interrupted by" in gate["summary"], ended.text
        (seen,) = runners.last_lines("step", step="the observed state")
        assert seen["output"][1].startswith("db/etcd-old-*: present")
    lab.inside(lab.relay.mend)
    lab.hurry()
    assert "FROZEN: its reset began on rke-cp01; touch nothing" in runners.run(LOOK).text
    assert lab.inside(lab.as_stopped) == list(CONTROL_PLANES[done:])
    assert lab.inside(lab.latched) == (True, True)
    worst, *_, step = runners.status()
    assert "FROZEN" in worst
    assert step.startswith("next: touch nothing, and do NOT retry")
    if done == 3:
        assert runners.run("--clear-latch=grace: it was whole already").status == 0
        as_before(lab)
