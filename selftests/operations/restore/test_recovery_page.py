"""The rehearsals in docs/recovery.md work as they are written."""

import re
import shlex

import pytest

from rke2_acceptance.cli import restore, rolls
from rke2_acceptance.session.commands import launcher
from selftests.project.tree import ROOT
from selftests.session.suite import log_lines, suite

pytestmark = pytest.mark.thorough
SECTION = (ROOT / "docs/recovery.md").read_text("utf-8").partition("## Rehearse")[2]
RESTORE, ROLLBACK = re.findall(r"(?s)```\n(.*?)```", SECTION)


@pytest.fixture
def run_line(tmp_path, monkeypatch):
    """Provide a function that runs a command of the manual in a fork of a warm process."""
    monkeypatch.setattr(launcher, "main", lambda arguments: suite(*arguments))

    def run(line):
        _, command, *arguments = shlex.split(line)
        main = {"restore": restore.main, "upgrade": rolls.upgrade}[command]
        return main([*arguments, f"--reports={tmp_path}"])

    return run


def follow(run_line, block):
    """Run a block's commands, repeating `restore next`, and return all of their output."""
    texts = []
    for line in block.splitlines():
        for _ in range(20):
            ended = run_line(line)
            assert ended.status == 0, ended.screen
            texts.append(ended.text)
            if "restore next" not in line or "No action is left" in ended.text:
                break
    return "\n".join(texts)


def test_a_restore_is_rehearsed(run_line, tmp_path):
    output = follow(run_line, RESTORE)
    assert "RESTORE AFTER: The cluster is restored." in output
    assert output.count("Restart RKE2 on the first agent") == 1
    assert sum("restore" in line for line in log_lines(tmp_path)) == 1


def test_no_drill_or_roll_begins_while_a_restore_is_open(run_line, tmp_path):
    assert run_line(RESTORE.splitlines()[0]).status == 0
    drill = suite("--lab", "--gate=C.6", "--authorize=Lead", f"--reports={tmp_path}")
    assert drill.status == 1
    assert "a restore is open" in drill.text
    roll = run_line(ROLLBACK.splitlines()[0])
    assert roll.status == 1
    assert "is still open" in roll.text


def test_a_rollback_is_rehearsed_and_ends_the_roll(run_line):
    text = follow(run_line, ROLLBACK)
    assert "Install RKE2 v1.36.3+rke2r1" in text
    assert "The cluster is restored on v1.36.3+rke2r1" in text
    assert "abandoned" in run_line("rke2-acceptance upgrade status --lab").text
