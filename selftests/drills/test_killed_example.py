"""A user's drill that is killed leaves a whole cluster or an alarm, and its node undoes it."""

from itertools import count

import pytest

from rke2_acceptance.cluster.queries.milestones import SETTLED
from rke2_acceptance.common.workstation.installation import SUITE_DIR
from rke2_acceptance.lab.model.phase import Phase
from selftests.advice import checking
from selftests.drills.killed import lab_and_runners
from selftests.drills.runners import Kill

pytestmark = pytest.mark.thorough

EXAMPLE = SUITE_DIR / "docs" / "examples" / "own_runbook.py"
NODE = "rke-platform03"
SIGN_OFF = ("--gate=servers.1,servers.2,handover.1,handover.3", "--attest=handover.1=change 1234")
KUBECTL = "/var/lib/rancher/rke2/bin/kubectl --kubeconfig=/etc/rancher/rke2/rke2.yaml"
TWO_HALVES = f"""
import pytest
from rke2_acceptance.api import gate, phase

phase("swap", "A node is out of service for a while")
pytestmark = pytest.mark.drill

@gate("swap.1", on="rke-cp01")
def test_out(host):
    assert host.check_output("sudo {KUBECTL} cordon {NODE}")

@gate("swap.2", on="rke-cp01", after="swap.1")
def test_back(host):
    assert host.check_output("sudo {KUBECTL} uncordon {NODE}")
"""
KEY = "Zq7vKx2mWp9rTb4n"
WITH_KEY = f"""
import pytest
from rke2_acceptance.api import CommandDrill, gate, phase, run_drill

phase("key", "Commands with a key")

@pytest.mark.drill
@gate("key.1")
def test_key(cluster, drill_context, watch):
    commands = dict(fault_command="touch /tmp/{KEY}", undo_command="rm -f /tmp/{KEY}")
    drill = CommandDrill(drill_context, cluster.nodes[0], probe="test ! -e /tmp/{KEY}", **commands)
    run_drill(drill, watch)
"""
BOTH_HALVES = ("--gate=swap.1,swap.2", "--authorize=ada")


def add_gates(lab, source):
    directory = lab.inventory.parent / "runbook"
    directory.mkdir()
    (directory / "test_runbook.py").write_text(source)
    lab.inventory.write_text(f"{lab.inventory.read_text()}\ngates: [runbook]\n")


def test_the_timer_uncordons_the_node_after_sigkill(tmp_path):
    with lab_and_runners(tmp_path, phase=Phase.D2, nodes=6) as (lab, runners):
        add_gates(lab, EXAMPLE.read_text())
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


def test_the_timer_has_the_true_undo_although_no_report_has_its_key(tmp_path):
    with lab_and_runners(tmp_path) as (lab, runners):
        add_gates(lab, WITH_KEY)
        kill = Kill("key.1", "the fault is proved: done: rke-cp01")
        killed = runners.run("--gate=key.1", "--authorize=ada", kill=kill)
        assert killed.status == -9, killed.text
        assert lab.type("rke-cp01", f"test -e /tmp/{KEY}") == 0
        lab.hurry()
        assert not lab.eventually(lambda: lab.world.hosts["rke-cp01"].files.exists(f"/tmp/{KEY}"))

        lab.release()
        repeated = runners.run("--gate=key.1", "--authorize=ada")
        assert repeated.status == 0, repeated.text
        files = [path for path in runners.reports.rglob("*") if path.is_file()]
        written = "".join(path.read_text("latin-1") for path in files)
        assert "rm -f /tmp/[redacted]" in written
        assert KEY not in written + killed.text + repeated.text


def test_a_kill_between_two_drills_leaves_the_alarm_until_both_are_repeated(tmp_path):
    with lab_and_runners(tmp_path, phase=Phase.D2, nodes=6) as (lab, runners):
        add_gates(lab, TWO_HALVES)
        killed = runners.run(*BOTH_HALVES, kill=Kill("swap.1", f"{SETTLED}: done: None"))
        assert killed.status == -9, killed.text
        assert runners.undos == ["swap.1.undo[rke-cp01] UNKNOWN"]
        assert f"has left {NODE} cordoned" in " ".join(" ".join(runners.status()).split())
        assert lab.inside(lab.latched)[0]

        lab.release()
        repeated = runners.run(*BOTH_HALVES)
        assert repeated.status == 0, repeated.text
        assert "has recovered" not in repeated.text
        assert runners.undos == []
        assert not lab.inside(lab.latched)[0]


@pytest.mark.extended
@pytest.mark.parametrize("gate", ["swap.1", "swap.2"])
def test_each_half_leaves_a_whole_cluster_or_an_alarm_at_any_step(tmp_path, monkeypatch, gate):
    # That check of the printed commands knows only the built-in gates.
    monkeypatch.setattr(checking, "check_run", lambda *_: None)
    with lab_and_runners(tmp_path, phase=Phase.D2, nodes=6) as (lab, runners):
        add_gates(lab, TWO_HALVES)
        for at in count(1):
            ended = runners.run(*BOTH_HALVES, kill=Kill(gate, at))
            if runners.struck is None:
                break
            assert ended.status == -9, ended.text
            lab.release()
            if lab.inside(lab.unhealthy):
                assert runners.undos, runners.struck
                assert lab.inside(lab.latched)[0], runners.struck
                assert lab.type("rke-cp01", f"{KUBECTL} uncordon {NODE}") == 0
            assert runners.run("--clear-latch=ada: it is uncordoned").status == 0
        assert ended.status == 0, ended.text
        assert at > 5
