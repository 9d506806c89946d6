"""The drill of the example runbook is undone by its node after its run has been killed."""

import pytest

from rke2_acceptance.common.workstation.installation import SUITE_DIR
from rke2_acceptance.lab.model.phase import Phase
from selftests.drills.killed import lab_and_runners
from selftests.drills.runners import Kill

pytestmark = pytest.mark.thorough

EXAMPLE = SUITE_DIR / "docs" / "examples" / "own_runbook.py"
NODE = "rke-platform03"
SIGN_OFF = ("--gate=servers.1,servers.2,handover.1,handover.3", "--attest=handover.1=change 1234")


def test_the_timer_uncordons_the_node_after_sigkill(tmp_path):
    with lab_and_runners(tmp_path, phase=Phase.D2, nodes=6) as (lab, runners):
        directory = lab.inventory.parent / "runbook"
        directory.mkdir()
        (directory / "test_runbook.py").write_text(EXAMPLE.read_text())
        lab.inventory.write_text(f"{lab.inventory.read_text()}\ngates: [runbook]\n")

        kill = Kill("handover.3", "the fault is proved: done: rke-cp01")
        killed = runners.run(*SIGN_OFF, "--authorize=ada", kill=kill)
        assert killed.status == -9, killed.text
        assert any(NODE in problem for problem in lab.inside(lab.unhealthy))

        # No further run has started, so only the server's timer can undo the fault.
        lab.hurry()
        assert lab.eventually(lab.unhealthy) == []

        release = f"--release-lock=ada: run {runners.last_run} is dead"
        runners.run(release)
        repeated = runners.run("--gate=handover.3", "--authorize=ada")
        assert repeated.status == 0, repeated.text
        assert runners.undos == []
        assert lab.inside(lab.unhealthy) == []
