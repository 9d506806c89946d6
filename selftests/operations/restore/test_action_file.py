"""The file of an action, run by the real bash with stand-ins for ssh, sudo and the steps."""

import os
import pty
import select
import shlex
import shutil
import subprocess
import sys
import termios
import zipfile
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from rke2_acceptance.lab.components.restore.operator import list_printed_steps
from rke2_acceptance.operations.restore import scripts
from rke2_acceptance.operations.restore.actions import Action, NodeCommand
from rke2_acceptance.operations.restore.attempt import Attempt, Workspace
from rke2_acceptance.operations.restore.commands import CommandFailure, CommandFormatter
from rke2_acceptance.records.applylog.redaction.redact import redact
from rke2_acceptance.records.report.cards import Card, CardStatus
from rke2_acceptance.records.report.layout import format_cards
from selftests.operations.health.harness import load_example

CLUSTER = load_example("load-balancer")
ONE, TWO, THREE = (node.name for node in CLUSTER.nodes[:3])
PASSWORD = " it's \\a $ecret* "
SSH = """#!/bin/sh
echo "$*" >>"$HOME/argv"
env >>"$HOME/argv"
[ ! -e "$HOME/$3.off" ] || { echo "No route to host" >&2; exit 255; }
printf "Welcome "
NODE=$3 exec sh -c "$4"
"""
SUDO = """#!/bin/sh
if [ "$1" = -n ]; then shift; exec "$@"; fi
shift 4
[ -e "$HOME/expected" ] || exec "$@"
while IFS= read -r line; do
    [ "$line" != "$(cat "$HOME/expected")" ] || exec "$@"
    echo "$NODE" >>"$HOME/refusals"
done
exit 1
"""
STEPS = """echo "$NODE $*" >>"$HOME/steps"
cat >"$HOME/$NODE.input"
[ "$1" != save-database ] || printf 'data\\000base'
[ ! -e "$HOME/$NODE.errors" ] || { cat "$HOME/$NODE.errors" >&2; exit 75; }
"""


class Workstation:
    """A home directory, in which the stand-ins record what they were asked to do."""

    def __init__(self, home):
        self.home = home
        self.attempt = Attempt(id="261228-f527", save_directory=str(home))
        self.formatter = CommandFormatter(CLUSTER, Workspace(home / "restore"), str)
        self.environment = {"HOME": str(home), "PATH": f"{home}:{os.environ['PATH']}"}
        for name, text in {"ssh": SSH, "sudo": SUDO, "node.sh": STEPS}.items():
            (home / name).write_text(text)
            (home / name).chmod(0o700)

    def require_password(self, saved=None, hosts=(ONE, TWO)):
        (self.home / "expected").write_text(PASSWORD)
        if saved:
            (self.home / "saved").write_text(saved)
        self.formatter = replace(
            self.formatter,
            sudo_password=SimpleNamespace(is_required_on=hosts.__contains__),
            sudo_password_file=str(self.home / "saved"),
        )

    def format(self, action):
        return self.formatter.format_action(action, self.attempt, None)

    def run(self, action):
        return subprocess.run(
            ["/bin/sh", "-c", self.format(action)],
            input="a pasted line\n",
            env=self.environment,
            cwd="/",
            capture_output=True,
            text=True,
            check=False,
            start_new_session=True,
        )

    def read_lines(self, name):
        return (self.home / name).read_text().splitlines()


@pytest.fixture
def workstation(tmp_path, monkeypatch):
    home = tmp_path / 'Ada\'s  "100%"'
    home.mkdir()
    monkeypatch.setattr(scripts, "get_script_path", lambda *_: str(home / "node.sh"))
    return Workstation(home)


def build_action(*steps, nodes=(ONE,), **options):
    commands = tuple(NodeCommand(node, step) for step in steps for node in nodes)
    return Action("Do it", commands, **options)


def test_a_failure_leaves_out_only_the_commands_of_its_node(workstation):
    (workstation.home / f"{ONE}.errors").write_text("refused")
    (workstation.home / f"{TWO}.off").touch()
    result = workstation.run(build_action("stop", "start", nodes=(ONE, TWO, THREE)))
    assert result.returncode == 75
    assert workstation.read_lines("steps") == [f"{ONE} stop", f"{THREE} stop", f"{THREE} start"]
    assert f"[6/6] {THREE}: start" in result.stdout
    assert result.stderr.endswith(f"FAILED on: {ONE} {TWO}\n")
    assert workstation.read_lines(f"{ONE}.input") == []


def test_a_slow_step_says_what_it_waits_for(workstation):
    # Only the first pause ends, and the step ends once the second one has begun.
    (workstation.home / "sleep").write_text(
        '#!/bin/sh\nmkdir "$HOME/slept" || { echo >"$HOME/reported"; exit 1; }\n'
    )
    (workstation.home / "sleep").chmod(0o700)
    os.mkfifo(workstation.home / "reported")
    (workstation.home / "node.sh").write_text('cat "$HOME/reported" >/dev/null')
    result = workstation.run(build_action("stop"))
    assert "waiting until RKE2 and its processes have stopped: 5 s" in result.stdout
    assert result.returncode == 0
    assert "Killed" not in result.stderr


def test_an_action_can_stop_at_the_first_failure(workstation):
    (workstation.home / f"{ONE}.errors").touch()
    workstation.run(build_action("stop", nodes=(ONE, TWO), stops_at_failure=True))
    assert workstation.read_lines("steps") == [f"{ONE} stop"]


def test_failures_are_counted_until_a_success(workstation):
    errors = workstation.home / f"{ONE}.errors"
    errors.write_text("noise\n" * 10_000 + "\x1b[2J\ndisk full\n")
    action = build_action("stop")
    list_failures = workstation.formatter.list_failures
    for count in (1, 2):
        assert "\x1b" not in workstation.run(action).stderr
        expected = CommandFailure(ONE, "stop", 75, count, "noise; [2J; disk full")
        assert list_failures(action, workstation.attempt) == [expected]
    [record] = workstation.home.glob("restore/failure-*")
    assert record.stat().st_mode & 0o777 == 0o600
    assert record.stat().st_size < 5000
    assert not list_failures(action, Attempt(id="another"))
    assert not list_failures(Action("", (NodeCommand(ONE, "stop", ("x",)),)), workstation.attempt)
    errors.unlink()
    assert workstation.run(action).returncode == 0
    assert not list_failures(action, workstation.attempt)


def test_refusals_no_longer_count_once_the_lost_writes_are_accepted(workstation):
    (workstation.home / f"{ONE}.errors").write_text("a lost server has run\n")
    action = build_action("stop")
    workstation.run(action)
    assert workstation.formatter.list_failures(action, workstation.attempt)
    workstation.attempt.accepted_sightings[TWO] = 5
    assert not workstation.formatter.list_failures(action, workstation.attempt)


def test_a_failed_download_keeps_the_earlier_copy_and_leaves_no_part(workstation):
    action = build_action("save-database")
    assert workstation.run(action).returncode == 0
    (workstation.home / f"{ONE}.errors").touch()
    assert workstation.run(action).returncode == 75
    [saved] = workstation.home.glob("before-restore-*")
    assert saved.read_bytes() == b"data\0base"
    assert saved.stat().st_mode & 0o777 == 0o600


@pytest.mark.parametrize(
    ("saved", "sent"),
    [
        ("\ufeffgeheim\n".encode("utf-16-le"), "geheim"),
        ("\ufeffgeheim\n".encode("utf-16-be"), "geheim"),
        ("geheim-\xfe\xff\n".encode(), "geheim-\xfe\xff"),
    ],
)
def test_a_token_arrives_as_utf8_which_every_nodes_script_reads(workstation, saved, sent):
    token = workstation.home / "token"
    token.write_bytes(saved)
    workstation.attempt.token_file = str(token)
    assert workstation.run(build_action("set-token")).returncode == 0
    assert workstation.read_lines(f"{ONE}.input") == [sent]


@pytest.mark.external
def test_an_archive_is_unpacked_on_the_way(workstation):
    workstation.attempt.snapshot_file = str(workstation.home / "snapshot [1].zip")
    workstation.attempt.is_archive = True
    with zipfile.ZipFile(workstation.attempt.snapshot_file, "w") as archive:
        archive.writestr("snapshot", "content")
    assert workstation.run(build_action("upload")).returncode == 0
    assert workstation.read_lines(f"{ONE}.input") == ["content"]


def test_a_step_does_not_run_without_its_input(workstation):
    result = workstation.run(Action("", (NodeCommand(ONE, "install", input_file="/missing"),)))
    assert result.returncode == 1
    assert "/missing cannot be read" in result.stderr
    assert not (workstation.home / "steps").exists()


def test_a_missing_ssh_is_named(workstation, tmp_path):
    for program in ("bash", "dirname", "tail", "tr", "sed"):
        (tmp_path / program).symlink_to(shutil.which(program))
    workstation.environment["PATH"] = str(tmp_path)
    result = workstation.run(build_action("stop"))
    assert result.returncode == 127
    assert "ssh is not installed" in result.stderr


@pytest.mark.parametrize(
    ("form", "sudo_asks"), [("{}", True), ("\ufeff{}\r\n\r\n", True), ("{}\n", False)]
)
def test_the_saved_password_reaches_only_sudo(workstation, form, sudo_asks):
    workstation.require_password(form.format(PASSWORD), hosts=(ONE,))
    if not sudo_asks:
        (workstation.home / "expected").unlink()
    workstation.environment["SHELLOPTS"] = "allexport:xtrace"
    workstation.attempt.snapshot_file = str(workstation.home / "node.sh")
    result = workstation.run(build_action("upload", nodes=(ONE, TWO)))
    assert result.returncode == 0, result.stderr
    for node in (ONE, TWO):
        assert workstation.read_lines(f"{node}.input") == STEPS.splitlines()
    files = [workstation.home / "argv", *workstation.home.glob("restore/*")]
    texts = [result.stdout, result.stderr, *map(Path.read_text, files)]
    assert not any("$ecret" in text for text in texts)


def test_a_wrong_password_is_tried_once(workstation):
    workstation.require_password("wrong")
    result = workstation.run(build_action("stop", "start", nodes=(ONE, TWO)))
    assert result.returncode == 1
    assert "sudo refused the password" in result.stderr
    assert workstation.read_lines("refusals") == [ONE]


def test_an_unreachable_node_is_not_taken_for_a_wrong_password(workstation):
    workstation.require_password(PASSWORD)
    (workstation.home / f"{ONE}.off").touch()
    assert workstation.run(build_action("stop", nodes=(ONE, TWO))).returncode == 255
    assert workstation.read_lines("steps") == [f"{TWO} stop"]


def test_without_a_terminal_the_input_is_not_taken_for_the_password(workstation):
    workstation.require_password()
    result = workstation.run(build_action("stop"))
    assert result.returncode == 1
    assert "No sudo password was read" in result.stderr
    assert not (workstation.home / "argv").exists()


def read_until(terminal, expected):
    text = b""
    while expected not in text:
        assert select.select([terminal], [], [], 60)[0], text
        text += os.read(terminal, 4096)
    return text


@pytest.mark.thorough
def test_the_password_is_asked_for_once_and_pasted_lines_are_discarded(workstation):
    workstation.require_password()
    line = workstation.format(build_action("stop", "start", nodes=(ONE, TWO)))
    controller, terminal = pty.openpty()
    os.write(controller, b"rke2-acceptance restore next\nhalf a line")
    login = "import os, sys; os.login_tty(0); os.execvp('bash', sys.argv[1:])"
    argv = [sys.executable, "-c", login, *shlex.split(line)]
    with subprocess.Popen(argv, stdin=terminal, env=workstation.environment) as process:
        try:
            read_until(controller, b"sudo password: ")
            os.write(controller, f"{PASSWORD}\n".encode())
            assert b"$ecret" not in read_until(controller, b"All commands succeeded.")
            assert termios.tcgetattr(terminal)[3] & termios.ECHO
            assert process.wait(60) == 0
        finally:
            os.close(controller)
            os.close(terminal)


def test_a_line_is_printed_unchanged_and_keeps_its_meaning(workstation):
    steps = [(ONE, "set-token"), (ONE, "readmit", "a"), (ONE, "readmit", "password=looks secret")]
    lines = [
        workstation.format(Action("", (NodeCommand(node, step, tuple(arguments)),)))
        for node, step, *arguments in steps
    ]
    assert [list_printed_steps(line, Path())[0] for line in lines] == steps
    lines.append(workstation.formatter.format_download(ONE, "/password=secret", Path("/copy")))
    card = Card(CardStatus.ALL_PASSED, "", "", {"": list(map(redact, lines))}, is_unabridged=True)
    assert [" ".join(line.split()) for line in format_cards([card], max_lines=10)[1:]] == lines


def test_before_learns_of_each_missing_program(workstation, monkeypatch):
    attempt = Attempt(is_archive=True)
    monkeypatch.setenv("PATH", "/missing")
    assert not list(workstation.formatter.check_can_run(attempt))
    check = replace(workstation.formatter, runs_on_workstation=True).check_can_run
    assert [finding.split()[0] for finding in check(attempt)] == ["bash", "ssh", "unzip"]
    assert [finding.split()[0] for finding in check(Attempt())] == ["bash", "ssh"]


@pytest.mark.parametrize("path", ["/two\nlines", "/password=looks-secret"])
def test_before_learns_of_a_directory_that_cannot_be_printed(path):
    [finding] = CommandFormatter(CLUSTER, Workspace(Path(path)), str).check_can_run(Attempt())
    assert "cannot be printed" in finding
