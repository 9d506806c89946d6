"""The manual's guides to a restore, a rollback and a dead etcd member work as written."""

import re
import shlex

import pytest

from rke2_acceptance.cli import restore, rolls
from rke2_acceptance.session.commands import launcher
from selftests.operations.restore.harness import FIRST, THIRD
from selftests.project.tree import ROOT
from selftests.session.suite import log_lines, suite

pytestmark = pytest.mark.thorough


def list_transcript_commands(page):
    return re.findall(r"(?m)^\$ (.*)", (ROOT / "docs" / page).read_text("utf-8"))


RESTORE = list_transcript_commands("restoring.md")
ROLLBACK = list_transcript_commands("rolling-back.md")


@pytest.fixture
def run_line(tmp_path, monkeypatch):
    """Provide a function that runs a command of the manual in a fork of a warm process."""
    monkeypatch.setattr(launcher, "main", lambda arguments: suite(*arguments))

    def run(line):
        _, command, *arguments = shlex.split(line, comments=True)
        main = {"restore": restore.main, "upgrade": rolls.upgrade}[command]
        return main([*arguments, f"--reports={tmp_path}"])

    return run


def follow(run_line, lines):
    """Run a guide's commands, repeating those that it repeats, and return all their output."""
    texts = []
    for line in lines:
        stated = re.search(r"# exits (\d+)", line)
        expected_status = int(stated[1]) if stated else 0
        for _ in range(20):
            ended = run_line(line)
            assert ended.status == expected_status, ended.screen
            texts.append(ended.text)
            if "# repeated" not in line or "No action is left" in ended.text:
                break
    return "\n".join(texts)


def test_a_restore_is_rehearsed(run_line, tmp_path):
    output = follow(run_line, RESTORE)
    assert "RESTORE AFTER: The cluster is restored." in output
    assert output.count("Restart RKE2 on the first agent") == 1
    assert sum("restore" in line for line in log_lines(tmp_path)) == 1


def test_no_drill_or_roll_begins_while_a_restore_is_open(run_line, tmp_path):
    (begin,) = (line for line in RESTORE if "--authorize" in line)
    assert run_line(begin).status == 0
    drill = suite("--lab", "--gate=C.6", "--authorize=Lead", f"--reports={tmp_path}")
    assert drill.status == 1
    assert "a restore is open" in drill.text
    roll = run_line(ROLLBACK[0])
    assert roll.status == 1
    assert "is still open" in roll.text


def test_a_rollback_is_rehearsed_and_ends_the_roll(run_line):
    text = follow(run_line, ROLLBACK)
    assert "Install RKE2 v1.36.3+rke2r1" in text
    assert "The cluster is restored on v1.36.3+rke2r1" in text
    assert "abandoned" in run_line("rke2-acceptance upgrade status --lab").text


def test_a_restore_ends_once_the_node_of_a_dead_member_is_deleted(lab):
    lab.begin()
    lab.advance(until="refresh")
    lab.disconnect(THIRD)
    declaration = {"destroyed": {THIRD: "its disk failed"}, "authorized_by": "Lead"}
    refusal = lab.step("next", **declaration).failures["action"]
    assert '"An etcd member is dead for good" in docs/troubleshooting.md' in refusal

    kubectl = "/var/lib/rancher/rke2/bin/kubectl --kubeconfig=/etc/rancher/rke2/rke2.yaml"
    lab.on(FIRST, f"{kubectl} delete node {THIRD}")
    # RKE2 removes the member with its Node, but the lab runs no controllers after a restore.
    for etcd in lab.world.etcd:
        for member in etcd.list_members_on(THIRD):
            etcd.members.remove(member)
    lab.obey(lab.step("next", **declaration))
    lab.finish()
