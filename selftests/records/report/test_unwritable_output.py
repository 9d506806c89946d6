"""If the log commands cannot write their output, they fail with one message and a valid status."""

import subprocess
import sys

import pytest

from rke2_acceptance.records.applylog.record import LineKind
from rke2_acceptance.records.report import command as command_line
from selftests.project.tree import ROOT

COMMANDS = ["status", "dod", "show", "verify", "render"]


def shell(ledger, command, where):
    line = f"'{sys.executable}' -m rke2_acceptance log {command} --reports='{ledger.folder.parent}'"
    return subprocess.run(
        ["/bin/bash", "-c", f"set -o pipefail; {line} {where}"],
        cwd=ROOT,
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )


@pytest.fixture(autouse=True)
def a_run(ledger):
    ledger.append(LineKind.RUN_START, cluster="lab", operator="ada")
    ledger.append(LineKind.RUN_END, status=0)


def damage(ledger):
    path = ledger.folder / "apply-log.jsonl"
    path.write_bytes(path.read_bytes().replace(b'"ada"', b'"eve"'))


@pytest.mark.thorough
@pytest.mark.parametrize("command", COMMANDS)
def test_full_disk_prints_one_message(ledger, command):
    result = shell(ledger, command, ">/dev/full")
    # A command's own failure comes first, and `dod` fails because this log is not complete.
    status = 1 if command == "dod" else 2
    assert (result.returncode, result.stdout) == (status, "")
    assert result.stderr == "the output could not be written: No space left on device\n"
    assert shell(ledger, command, ">/dev/full 2>/dev/full").returncode == status


@pytest.mark.thorough
@pytest.mark.parametrize("command", COMMANDS)
def test_closed_stdout_does_not_change_the_exit_status(ledger, command):
    for where in (">&-", ">&- 2>&-"):
        result = shell(ledger, command, where)
        assert (result.returncode, result.stdout, result.stderr) == (int(command == "dod"), "", "")


@pytest.mark.thorough
def test_broken_pipe_does_not_change_the_exit_status(ledger):
    assert shell(ledger, "show", "| true").returncode == 0
    damage(ledger)
    assert shell(ledger, "verify", "| true").returncode == 1
    assert shell(ledger, "verify", ">&-").returncode == 1


@pytest.mark.parametrize("command", COMMANDS)
def test_interrupt_prints_one_message(ledger, command, capsys, monkeypatch):
    def interrupted(*_arguments, **_more):
        raise KeyboardInterrupt

    monkeypatch.setattr(command_line.anchors, "read_report_anchors", interrupted)
    code = command_line.main([command, f"--reports={ledger.folder.parent}"])
    out, err = capsys.readouterr()
    assert (code, out, err) == (130, "", "interrupted; the log is unchanged\n")
