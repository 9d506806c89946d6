"""Tests that transient units outlive their caller and report their result."""

import asyncio

import pytest

from selftests.lab.live_world import run_live

CP = "rke-cp01"
RUN = "sudo -n systemd-run --quiet --property=Type=oneshot"
STEP = f"{RUN} --unit=rke2-drill-1 --property=RemainAfterExit=yes --"
SHOW = "systemctl show --value -p Result,ExecMainStatus,LoadState,ActiveState,SubState"
LIST_REMAINING = "systemctl list-units --all --plain --no-legend 'rke2-undo-*' 'rke2-drill-*'"


UNDO = (
    f"{RUN} --unit=rke2-undo-1 --on-active={{}}s --timer-property=AccuracySec=1s -- "
    "systemctl --no-block start keepalived.service"
)
CTL, SERVER = "sudo -n systemctl", "rke2-server.service"
MASKED = f"systemctl show --value -p LoadState,UnitFileState {SERVER}"
# Each step has a command line, its exit status, and its output or a part of its error message.
SEQUENCES = {
    "a step that succeeded remains until it is stopped": [
        (f"{STEP} systemctl stop keepalived.service", 0, ""),
        (f"{SHOW} rke2-drill-1", 0, "success 0 loaded active exited"),
        (f"{CTL} stop rke2-drill-1 && {SHOW} rke2-drill-1", 0, "success 0 not-found inactive dead"),
    ],
    "a step that failed remains failed until it is reset": [
        (f"{STEP} sh -c 'exit 7'", 1, "Job for rke2-drill-1.service failed"),
        (f"{CTL} stop rke2-drill-1 && {SHOW} rke2-drill-1", 0, "exit-code 7 loaded failed failed"),
        (f"{CTL} reset-failed rke2-drill-1.service && {LIST_REMAINING}", 0, ""),
    ],
    "a name is used once": [
        (f"{STEP} true", 0, ""),
        (f"{STEP} true", 1, "Unit rke2-drill-1.service was already loaded"),
    ],
    "an armed undo waits and is gone when it is disarmed": [
        (f"{UNDO.format(60)} && {LIST_REMAINING} | wc -l", 0, "2"),
        (f"{SHOW} rke2-undo-1.timer", 0, "success 0 loaded active waiting"),
        (f"{SHOW} rke2-undo-1.service", 0, "success 0 loaded inactive dead"),
        (f"{SHOW} rke2-undo-1.timer rke2-undo-1.service | grep -n '^$'", 0, "6:"),
        (f"{CTL} stop rke2-undo-1.timer && {LIST_REMAINING}", 0, ""),
    ],
    "a masked unit cannot be started": [
        (f"{CTL} mask --now {SERVER} && {MASKED}", 0, "masked masked"),
        (f"{CTL} start {SERVER}", 1, f"Failed to start {SERVER}: Unit {SERVER} is masked.\n"),
        (f"{CTL} unmask {SERVER} && {MASKED}", 0, "loaded enabled"),
    ],
    "only root can create units": [
        (f"{STEP.removeprefix('sudo -n ')} true", 1, "authentication required")
    ],
    "what a step prints is in its journal": [
        (f"{STEP} sh -c 'echo one; echo two >&2; printf thr; echo ee; exit 1'", 1, "failed"),
        ("sudo -n journalctl -u rke2-drill-1.service -o cat --no-pager", 0, "one two three"),
    ],
}


@pytest.mark.parametrize("name", SEQUENCES)
def test_units(name):
    async def test(lab):
        for line, rc, expected in SEQUENCES[name]:
            result = await lab.run(CP, line)
            assert result.rc == rc, line
            assert expected in result.err if rc else result.out.splitlines() == expected.split(), (
                line
            )

    run_live(test)


def test_a_step_continues_after_its_caller_is_cancelled():
    async def test(lab):
        line = f"{STEP} sh -c 'sleep 0.05; touch /var/lib/done'"
        task = asyncio.ensure_future(lab.run(CP, line))
        await asyncio.sleep(0.01)
        task.cancel()
        await lab.wait_until(lambda: "done" in lab.world.hosts[CP].files.list_directory("/var/lib"))

    run_live(test)


def test_an_armed_undo_fires_and_leaves_no_units():
    async def test(lab):
        await lab.run_checked(CP, UNDO.format(0.05))
        await lab.run_checked(CP, "sudo -n systemctl stop keepalived.service")
        await lab.wait_until(lambda: lab.vip_holders() == ["rke-cp02"])
        await lab.wait_until(lambda: lab.vip_holders() == [CP])
        assert await lab.run_checked(CP, LIST_REMAINING) == ""

    run_live(test)


def test_a_service_that_restarts_tries_until_it_succeeds_or_is_stopped():
    restart_options = "--property=Restart=on-failure --property=RestartSec=50ms"
    attempt = "sh -c 'echo x >> /var/lib/tries; test -e /var/lib/go'"

    async def test(lab):
        files = lab.world.hosts[CP].files
        await lab.run_checked(
            CP, f"{RUN} --no-block --unit=rke2-undo-1 {restart_options} -- {attempt}"
        )
        await lab.wait_until(
            lambda: files.exists("/var/lib/tries") and files.read("/var/lib/tries") >= b"x\nx"
        )
        assert "activating" in await lab.run_checked(CP, f"{SHOW} rke2-undo-1")
        await lab.run_checked(CP, "sudo -n touch /var/lib/go")
        await lab.wait_until(lambda: "rke2-undo-1.service" not in lab.world.hosts[CP].units)
        assert await lab.run_checked(CP, LIST_REMAINING) == ""

    run_live(test)
