"""Transient units outlive whoever made them, and say what became of them."""

import asyncio

import pytest

from selftests.lab.living import live

CP = "rke-cp01"
RUN = "sudo -n systemd-run --quiet --property=Type=oneshot"
STEP = f"{RUN} --unit=rke2-drill-1 --property=RemainAfterExit=yes --"
SHOW = "systemctl show --value -p Result,ExecMainStatus,LoadState,ActiveState,SubState"
LEFT = "systemctl list-units --all --plain --no-legend 'rke2-undo-*' 'rke2-drill-*'"


UNDO = (
    f"{RUN} --unit=rke2-undo-1 --on-active={{}}s --timer-property=AccuracySec=1s -- "
    "systemctl --no-block start keepalived.service"
)
CTL, SERVER = "sudo -n systemctl", "rke2-server.service"
MASKED = f"systemctl show --value -p LoadState,UnitFileState {SERVER}"
# A line, its status, and the words that it prints or a part of its complaint.
DIALOGUES = {
    "a step that ended well remains until it is stopped": [
        (f"{STEP} systemctl stop keepalived.service", 0, ""),
        (f"{SHOW} rke2-drill-1", 0, "success 0 loaded active exited"),
        (f"{CTL} stop rke2-drill-1 && {SHOW} rke2-drill-1", 0, "success 0 not-found inactive dead"),
    ],
    "a step that failed remains failed until it is reset": [
        (f"{STEP} sh -c 'exit 7'", 1, "Job for rke2-drill-1.service failed"),
        (f"{CTL} stop rke2-drill-1 && {SHOW} rke2-drill-1", 0, "exit-code 7 loaded failed failed"),
        (f"{CTL} reset-failed rke2-drill-1.service && {LEFT}", 0, ""),
    ],
    "a name is used once": [
        (f"{STEP} true", 0, ""),
        (f"{STEP} true", 1, "Unit rke2-drill-1.service was already loaded"),
    ],
    "an armed undo waits and is gone when it is disarmed": [
        (f"{UNDO.format(60)} && {LEFT} | wc -l", 0, "2"),
        (f"{SHOW} rke2-undo-1.timer", 0, "success 0 loaded active waiting"),
        (f"{SHOW} rke2-undo-1.service", 0, "success 0 loaded inactive dead"),
        (f"{SHOW} rke2-undo-1.timer rke2-undo-1.service | grep -n '^$'", 0, "6:"),
        (f"{CTL} stop rke2-undo-1.timer && {LEFT}", 0, ""),
    ],
    "a masked unit is started by nobody": [
        (f"{CTL} mask --now {SERVER} && {MASKED}", 0, "masked masked"),
        (f"{CTL} start {SERVER}", 1, f"Failed to start {SERVER}: Unit {SERVER} is masked.\n"),
        (f"{CTL} unmask {SERVER} && {MASKED}", 0, "loaded enabled"),
    ],
    "for root alone": [(f"{STEP.removeprefix('sudo -n ')} true", 1, "authentication required")],
    "what a step prints is in its journal": [
        (f"{STEP} sh -c 'echo one; echo two >&2; printf thr; echo ee; exit 1'", 1, "failed"),
        ("sudo -n journalctl -u rke2-drill-1.service -o cat --no-pager", 0, "one two three"),
    ],
}


@pytest.mark.parametrize("name", DIALOGUES)
def test_units(name):
    async def test(lab):
        for line, rc, words in DIALOGUES[name]:
            said = await lab.ask(CP, line)
            assert said.rc == rc, line
            assert words in said.err if rc else said.out.splitlines() == words.split(), line

    live(test)


def test_a_step_goes_on_without_who_asked_for_it():
    async def test(lab):
        line = f"{STEP} sh -c 'sleep 0.05; touch /var/lib/done'"
        asked = asyncio.ensure_future(lab.ask(CP, line))
        await asyncio.sleep(0.01)
        asked.cancel()
        await lab.until(lambda: "done" in lab.world.hosts[CP].files.list_directory("/var/lib"))

    live(test)


def test_an_undo_that_nobody_disarms_fires_and_leaves_nothing():
    async def test(lab):
        await lab.must(CP, UNDO.format(0.05))
        await lab.must(CP, "sudo -n systemctl stop keepalived.service")
        await lab.until(lambda: lab.holders() == ["rke-cp02"])
        await lab.until(lambda: lab.holders() == [CP])
        assert await lab.must(CP, LEFT) == ""

    live(test)


def test_a_service_that_restarts_tries_until_it_succeeds_or_is_stopped():
    again = "--property=Restart=on-failure --property=RestartSec=50ms"
    attempt = "sh -c 'echo x >> /var/lib/tries; test -e /var/lib/go'"

    async def test(lab):
        files = lab.world.hosts[CP].files
        await lab.must(CP, f"{RUN} --no-block --unit=rke2-undo-1 {again} -- {attempt}")
        await lab.until(
            lambda: files.exists("/var/lib/tries") and files.read("/var/lib/tries") >= b"x\nx"
        )
        assert "activating" in await lab.must(CP, f"{SHOW} rke2-undo-1")
        await lab.must(CP, "sudo -n touch /var/lib/go")
        await lab.until(lambda: "rke2-undo-1.service" not in lab.world.hosts[CP].units)
        assert await lab.must(CP, LEFT) == ""

    live(test)
