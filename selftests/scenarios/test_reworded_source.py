"""Whole runs decide and advise the same after the messages in the source have been reworded."""

import re
import subprocess
import sys

import pytest

from rke2_acceptance.procedures.gates import Phase
from selftests.passed import pass_all_before
from selftests.project.tree import ROOT
from selftests.reworded_source import restore_wording, write_reworded_project
from selftests.session.suite import environment, verdicts

pytestmark = [pytest.mark.thorough, pytest.mark.extended]

MAIN = "import sys; from rke2_acceptance.cli import main; sys.exit(main())"
# Each story has its commands, with the faults of the lab and the expected exit status.
STORIES = {
    "gates": [("run -m gate_0", "ssh-refused: rke-cp02", 1)],
    "cilium": [("run -m gate_e", "cilium-scaled-to-zero: cilium-operator", 1)],
    "health": [
        ("health", "host-down: rke-cp02, etcd-alarm", 1),
        ("health", "server-stopped: rke-cp03, sudo-denied: rke-platform01", 1),
    ],
    "preflight": [("preflight", "", 0), ("preflight", "ssh-refused: rke-cp02", 1)],
    "rollback": [
        ("upgrade before --to=v1.36.4+rke2r1", "", 0),
        ("upgrade next rke-cp01", "", 0),
        ("upgrade node rke-cp01", "", 0),
        ("upgrade next rke-cp02", "roll-snapshot: missing", 1),
        ("restore before --rollback --server=rke-cp01 --authorize=Ada", "", 0),
        ("restore next", "", 0),
        ("health", "server-stopped: rke-cp03", 1),
    ],
}


@pytest.fixture(scope="module")
def reworded_project(tmp_path_factory):
    directory = tmp_path_factory.mktemp("reworded")
    write_reworded_project(directory)
    return directory


def run_command(project, reports, command, faults):
    """Return the exit status and the screen of a command."""
    scenario = reports.with_name("scenario.yaml")
    scenario.write_text(f"{{name: story, faults: [{faults}]}}")
    options = ["--lab", f"--reports={reports}", f"--scenario={scenario}"]
    process = subprocess.run(
        [sys.executable, "-c", MAIN, *command.split(), *options],
        cwd=project,
        env=environment(PYTHONPATH=str(project), PYTHONUTF8="1"),
        stdin=subprocess.DEVNULL,
        capture_output=True,
        encoding="utf-8",
        check=False,
    )
    return process.returncode, process.stdout + process.stderr


def list_cards(screen):
    """Return the words of each headline, suspect and repair, without paths, ids and numbers."""
    rows = re.findall(r"(?m)^(?:[A-Z]{2,}|  suspect|  fix)\b.*(?:\n {8}.*)*", screen)
    return [" ".join(re.sub(r"\S*[\d/]\S*|\bmin\b", "", row).split()) for row in rows]


@pytest.mark.parametrize("story", STORIES)
def test_rewording_changes_no_status_verdict_card_or_repair(story, reworded_project, tmp_path):
    if story == "cilium":
        pass_all_before(tmp_path / "old", Phase.E)
        pass_all_before(tmp_path / "new", Phase.E)
    for command, faults, expected_status in STORIES[story]:
        status, screen = run_command(ROOT, tmp_path / "old", command, faults)
        assert status == expected_status, screen
        status, reworded = run_command(reworded_project, tmp_path / "new", command, faults)
        assert status == expected_status, reworded
        assert verdicts(tmp_path / "new") == verdicts(tmp_path / "old")
        assert list_cards(restore_wording(reworded)) == list_cards(screen), screen + reworded
    assert restore_wording(reworded) != reworded
