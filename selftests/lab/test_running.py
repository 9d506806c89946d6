"""Tests of the lab as a process: control commands, errors, shutdown and concurrency."""

import json
import os
import re
import shlex
import signal
import stat
import subprocess
import sys
import threading
import time
from itertools import takewhile
from pathlib import Path

import pytest

from rke2_acceptance.lab.child_process import LabProcess, LabProcessError
from rke2_acceptance.lab.model.seed import Seed
from rke2_acceptance.lab.server import parse_rtt_seconds

ROOT = Path(__file__).resolve().parents[2]
_RUNNER = """
import sys, time
from rke2_acceptance.lab.child_process import LabProcess
child = LabProcess.start(sys.argv[1:])
print(child.process.pid, flush=True)
time.sleep(60)
"""


def start(*arguments, program=("-m", "rke2_acceptance.lab")):
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    argv = [sys.executable, *program, *arguments]
    return subprocess.Popen(argv, cwd=ROOT, text=True, start_new_session=True, **pipes)


def read_reply(process):
    return json.loads(process.stdout.readline())


def send_command(process, **message):
    print(json.dumps(message), file=process.stdin, flush=True)
    return read_reply(process)


@pytest.fixture
def served(tmp_path):
    with start("serve", "--control", f"--reports={tmp_path}") as process:
        yield process
        process.kill()


@pytest.mark.thorough
def test_files_are_private_and_commands_are_served_until_stdin_closes(served, tmp_path):
    hello = read_reply(served)
    directory = Path(hello["inventory"]).parent
    assert directory.is_relative_to(tmp_path)
    assert {stat.S_IMODE(path.stat().st_mode) for path in (directory, tmp_path / ".lab")} == {0o700}
    for name in ("id_ed25519", "inventory.yaml", "known_hosts", "commands.jsonl"):
        assert stat.S_IMODE((directory / name).stat().st_mode) == 0o600
    assert hello["port"] > 0
    assert send_command(served, apply="b") == {"ok": True, "left_phase": "0"}
    # The lab has nothing to apply for a phase that a user has declared.
    assert send_command(served, apply="storage") == {"ok": True}
    assert send_command(served, nonsense="b")["ok"] is False
    served.stdin.close()
    assert served.wait(60) == 0


@pytest.mark.thorough
def test_sigint_is_ignored_and_sigterm_stops_the_lab(served):
    read_reply(served)
    os.killpg(served.pid, signal.SIGINT)
    assert send_command(served, apply="c") == {"ok": True, "left_phase": "0"}
    os.killpg(served.pid, signal.SIGTERM)
    assert served.wait(60) == 0


@pytest.mark.thorough
def test_a_killed_runner_leaves_no_lab(tmp_path):
    runner = start(f"--reports={tmp_path}", program=("-c", _RUNNER))
    pid = read_reply(runner)
    assert is_alive(pid)
    runner.kill()
    runner.communicate()
    deadline = time.monotonic() + 10
    while is_alive(pid):
        assert time.monotonic() < deadline, "the lab outlived its runner"
        time.sleep(0.01)


def is_alive(pid):
    """Return whether the process runs. An orphan may stay a zombie, which has no command line."""
    try:
        return bool(Path(f"/proc/{pid}/cmdline").read_bytes())
    except OSError:
        return False


@pytest.mark.thorough
def test_several_labs_run_concurrently(tmp_path):
    labs = [LabProcess.start([f"--reports={tmp_path}"]) for _ in range(3)]
    try:
        inventories = {lab.inventory for lab in labs}
        assert len(inventories) == 3
        for lab in labs:
            lab.apply_phase("c")
        keys = {(path.parent / "id_ed25519.pub").read_text() for path in inventories}
        assert len(keys) == 1, "labs that share a reports directory are one cluster"
        ports = {path.read_text().partition("port: ")[2].split(",")[0] for path in inventories}
        assert len(ports) == 3
    finally:
        for lab in labs:
            lab.stop()
    assert all(lab.process.returncode == 0 for lab in labs)
    with pytest.raises(LabProcessError, match="has exited"):
        labs[0].apply_phase("c")


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["serve", "--nodes=2"], "the lab has 3 to 300 nodes, not 2"),
        (["serve", "--phase=z"], "no phase `z`"),
        (["serve", "--rtt=soon"], "`soon` is not a round-trip time"),
        (["serve", "--scenario=/nowhere.yaml"], "/nowhere.yaml: the scenario cannot be read"),
        (["serve", "--scenario=/dev/zero"], "/dev/zero: the scenario is not a regular file"),
        (["describe", "--reports=/dev/zero"], "lab: /dev/zero/.lab: Not a directory"),
        (["frobnicate"], "invalid choice"),
    ],
)
def test_usage_errors_print_one_line(arguments, message, tmp_path):
    process = start(f"--reports={tmp_path}", *arguments)
    _, stderr = process.communicate(timeout=60)
    assert process.returncode == 4
    assert message in stderr
    assert len(stderr.splitlines()) == 1


@pytest.mark.thorough
def test_a_lab_process_that_cannot_start_reports_why(tmp_path):
    with pytest.raises(LabProcessError, match="the scenario cannot be read"):
        LabProcess.start([f"--reports={tmp_path}", "--scenario=/nowhere.yaml"])
    (tmp_path / "file").write_text("")
    with pytest.raises(LabProcessError, match=r"Not a directory|File exists"):
        LabProcess.start([f"--reports={tmp_path / 'file'}"])


def read_banner(process):
    """Return what the lab prints before its last line, and end the lab if that never comes."""
    timer = threading.Timer(120, process.terminate)
    timer.start()
    try:
        return "".join(takewhile(lambda line: not line.startswith("Press Ctrl-C"), process.stdout))
    finally:
        timer.cancel()


@pytest.mark.external
def test_openssh_gets_in_with_the_printed_lines(tmp_path):
    with start(f"--reports={tmp_path}", "--phase=c") as lab:
        ssh_arguments = dict(re.findall(r"(.+):\n  ssh (.+)", read_banner(lab)))

        def ssh(host, *command, options=()):
            argv = ["ssh", *options, *shlex.split(ssh_arguments[host]), *command]
            result = subprocess.run(argv, capture_output=True, text=True, timeout=60, check=False)
            return result.returncode, result.stdout + result.stderr

        try:
            assert len(ssh_arguments) == 7
            for name in ssh_arguments:
                assert ssh(name, "hostname; exit 3") == (3, f"{name}\n")
            assert ssh("rke-cp01", "sudo -n head -c 1 /etc/rancher/rke2/rke2.yaml") == (0, "a")
            rc, text = ssh("wetopi-ops01", options=("-W", "10.72.0.99:22"))
            assert (rc, "No route to host" in text) == (255, True)
        finally:
            lab.terminate()
            lab.wait(60)
    assert lab.returncode == 0


@pytest.mark.thorough
def test_the_foreground_lab_prints_how_to_connect(tmp_path):
    process = start("--nodes=4", f"--reports={tmp_path}", "--phase=b")
    text = read_banner(process)
    process.send_signal(signal.SIGINT)
    rest, stderr = process.communicate(timeout=60)
    assert "4 nodes, applied up to phase b" in text
    assert text.count("\n  ssh -F none -i ") == 5
    assert text.count("ssh -W %h:%p ") == 4
    assert "ubuntu@10.72.0.21" in text
    assert f"inventory: {tmp_path}" in text
    assert (process.returncode, stderr) == (0, "")
    assert "ended" in rest


@pytest.mark.thorough
def test_the_faults_are_listed(tmp_path):
    process = start("faults")
    text, _ = process.communicate(timeout=60)
    assert process.returncode == 0
    assert "vip-held-by: {nodes}" in text


@pytest.mark.thorough
def test_a_rehearsal_resumes_at_the_applied_phase(tmp_path):
    """Each run starts a new lab, but the cluster does not shrink between runs."""
    for replies in ({"c": {"ok": True, "left_phase": "0"}}, {"b": {"ok": True}}, {}):
        process = start("serve", "--control", f"--reports={tmp_path}")
        read_reply(process)
        for phase, reply in replies.items():
            assert send_command(process, apply=phase) == reply
        process.communicate(timeout=60)
        assert (tmp_path / ".lab" / "applied").read_text().strip() == "c"


def test_the_seed_is_created_once(tmp_path):
    assert Seed.load_or_create(tmp_path) == Seed.load_or_create(tmp_path)
    (tmp_path / "seed.json").write_text("{}")
    with pytest.raises(ValueError, match="is not a seed of the lab"):
        Seed.load_or_create(tmp_path)


def test_round_trip_times():
    assert (
        parse_rtt_seconds("10ms") == parse_rtt_seconds("10") == parse_rtt_seconds("0.01s") == 0.01
    )
    for text in ("x", "-1ms", "11s", ""):
        with pytest.raises(ValueError, match="round-trip time"):
            parse_rtt_seconds(text)
