"""The shell receives a fault and an undo as they were written, although systemd expands `$`."""

import asyncio
import re
import shlex
import subprocess
from dataclasses import replace

import pytest

from rke2_acceptance.cluster.inventory.access import Rke2Paths
from rke2_acceptance.cluster.transport.adaptation import replace_paths
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.drills.step import Step, build_step_request
from rke2_acceptance.drills.undo import Undo
from rke2_acceptance.drills.unit_command import RUNTIME_DIRECTORY
from rke2_acceptance.lab.replies import is_meant_for_line
from rke2_acceptance.lab.scenario import load_scenario
from selftests.components.world import wetopi
from selftests.drills.refusals.harness import FAILURE, TARGET, Hosts
from selftests.lab.live_world import live_test

RUN = "20260102T030405Z-abcdef"
UNIT = f"rke2-drill-{RUN}-shop-1-1"
MARK = "d=/tmp; touch ${d}/marker"


def format_fault(script):
    step = Step("fault", wetopi().node(TARGET), shlex.join(["/bin/sh", "-c", script]), 5)
    return build_step_request(step, UNIT).command


def build_undo(script, **fields):
    return Undo(wetopi().node(TARGET), script, "", 1, RUN, "shop.1", 5, **fields)


def format_timer(script):
    """Return the command that creates the timer, without the one that pins its deadline."""
    return build_undo(script).arm_request.command.rpartition(" && sudo -n sh -c")[0]


def list_files(lab):
    return lab.run_checked(TARGET, f"sudo -n ls {RUNTIME_DIRECTORY}")


@pytest.mark.parametrize(
    "script",
    [
        'name=value; echo "${name}/x" $name \'$$\' "$0 $# [$1]"',
        "printf '%s|' %n \"it's\" 'a \"b\"' 'back\\slash' # a comment\necho two; exit 3",
    ],
)
@pytest.mark.parametrize("role", ["fault", "undo"])
def test_a_real_shell_gets_the_text_from_a_file_that_is_then_gone(tmp_path, script, role):
    line = format_fault(script) if role == "fault" else format_timer(script)
    store, _, start = line.replace(RUNTIME_DIRECTORY, str(tmp_path)).rpartition(" && ")
    assert start.endswith(".sh")
    assert "$" not in start
    subprocess.run(["/bin/sh", "-c", store.removeprefix("sudo -n ")], check=True)
    (file,) = tmp_path.iterdir()
    assert file.stat().st_mode & 0o777 == 0o600

    # With an empty PATH for the script, the undo cannot reach this machine's systemctl.
    file.write_text(file.read_text().replace("; /bin/sh", "; PATH=/nonexistent /bin/sh"))
    observed = subprocess.run(["/bin/sh", file], capture_output=True, check=False)
    expected = subprocess.run(["/bin/sh", "-c", script], capture_output=True, check=False)
    assert (observed.stdout, observed.returncode) == (expected.stdout, expected.returncode)
    assert not file.exists()


@pytest.mark.parametrize("script", ["echo $1", "true; true", "true\ntrue", "echo 'a' && true"])
def test_systemd_gets_no_character_that_it_could_change(script):
    for line in (format_fault(script), format_timer(script)):
        assert set("$;\n").isdisjoint(line.partition("systemd-run")[2])


@pytest.mark.parametrize("script", ["kubectl uncordon worker", "echo ~", "echo $HOME"])
def test_every_unit_gets_the_home_of_root(script):
    for line in (format_fault(script), build_undo(script).arm_request.command):
        options = line.partition("systemd-run")[2].partition(" -- ")[0]
        assert "-E HOME=/root" in options


@pytest.mark.parametrize(
    ("armed", "expected"),
    [("9000000005", "OnStartupSec=9000000000us 10min"), ("", "OnActiveSec=10min")],
)
def test_a_reload_finds_a_fixed_deadline_or_else_the_original_one(tmp_path, armed, expected):
    *_, script, name, timer = shlex.split(build_undo("true").arm_request.command)
    (tmp_path / timer).write_text("[Timer]\nOnActiveSec=10min\n")
    systemctl = f'systemctl() {{ case "$*" in *Userspace*) echo 5;; *) echo {armed};; esac; }}; '
    script = systemctl + script.replace("/run/systemd/transient", str(tmp_path))
    subprocess.run(["/bin/sh", "-c", script, name, timer], check=bool(armed))
    assert (tmp_path / timer).read_text() == f"[Timer]\n{expected}\n"


@pytest.mark.parametrize("prefix", ["sudo -n ", ""])
def test_a_reply_matches_a_probe_that_contains_quotes(prefix):
    line = prefix + shlex.join(["/bin/sh", "-c", "shop check 'a b'"])
    assert is_meant_for_line(re.compile("shop check 'a b'"), line)
    assert is_meant_for_line(re.compile(f"^{re.escape(line)}$"), line)
    assert not is_meant_for_line(re.compile("shop check 'a c'"), line)


@live_test()
async def test_the_lab_expands_a_command_as_systemd_does(lab):
    script = shlex.quote("d=tmp; echo '${d}/$$' >/tmp/seen")
    await lab.run_checked(TARGET, f"sudo -n systemd-run --quiet -- /bin/sh -c {script}")
    assert await lab.run_checked(TARGET, "cat /tmp/seen") == "/$\n"


@live_test()
async def test_a_fault_and_its_timer_work_on_the_lab(lab):
    undo = build_undo("d=/tmp; mv ${d}/marker $HOME/marker")
    await lab.run_checked(TARGET, undo.arm_request.command)
    await lab.run_checked(TARGET, format_fault(MARK))
    await lab.run_checked(TARGET, "test -e /tmp/marker")
    await asyncio.sleep(2)
    await lab.run_checked(TARGET, "sudo -n sh -c 'test -e $HOME/marker'")
    assert await list_files(lab) == ""


@live_test()
async def test_a_disarmed_timer_leaves_no_file(lab):
    undo = build_undo(MARK)
    await lab.run_checked(TARGET, undo.arm_request.command)
    assert await list_files(lab) == f"{undo.unit}.sh\n"
    await lab.run_checked(TARGET, undo.disarm_request.command)
    assert await list_files(lab) == ""


@live_test()
async def test_an_undo_that_is_retried_keeps_its_file_until_it_succeeds(lab):
    undo = build_undo("d=/tmp; rm ${d}/marker", retry_interval=1)
    await lab.run_checked(TARGET, undo.arm_request.command)
    await asyncio.sleep(3)
    await lab.run_checked(TARGET, "touch /tmp/marker")
    await asyncio.sleep(3)
    await lab.run_checked(TARGET, "test ! -e /tmp/marker")
    assert await list_files(lab) == ""


@live_test()
async def test_replies_and_triggers_match_the_text_when_its_unit_runs(lab, tmp_path):
    path = tmp_path / "scenario.yaml"
    path.write_text(
        "name: Shop\n"
        "replies: [{host: '*', command: 'shop (stop|start)'}, {host: '*', command: dump}]\n"
        "triggers:\n"
        "  - {when: 'stop \\$\\{id\\}', replies: [{host: '*', command: dump, stdout: stopped}]}\n"
        "  - {when: shop start, replies: [{host: '*', command: dump, stdout: started}]}\n"
    )
    load_scenario(path).apply(lab.world)
    await lab.run_checked(TARGET, build_undo("id='a b'\nshop start ${id}").arm_request.command)
    assert await lab.run_checked(TARGET, "dump") == ""
    await lab.run_checked(TARGET, format_fault("id='a b'; shop stop ${id}"))
    assert await lab.run_checked(TARGET, "dump") == "stopped"
    await asyncio.sleep(2)
    assert await lab.run_checked(TARGET, "dump") == "started"
    assert await list_files(lab) == ""


def test_a_step_that_systemd_has_not_started_leaves_no_file():
    hosts = Hosts()
    hosts.intercept("systemd-run", FAILURE)
    hosts.intercept("sudo -n rm", FAILURE)
    with pytest.raises(InconclusiveError, match="did not run"):
        hosts.build_context().change(Step("fault", hosts.cluster.node(TARGET), "echo '$1'", 5))
    assert hosts.sent[-1].command == f"sudo -n rm -f {RUNTIME_DIRECTORY}/rke2-drill-me-X-1-1.sh"


def test_a_command_in_a_file_is_adapted_to_the_nodes_paths_too():
    paths = replace(Rke2Paths(), data_dir="/data")
    line = replace_paths(format_fault("rke2-killall.sh; ls /var/lib/rancher/rke2/$1"), paths)
    assert "env RKE2_DATA_DIR=/data rke2-killall.sh; ls /data/$1" in line
