"""The drift drill's edit is reverted, wherever the run is interrupted."""

from itertools import count

import pytest

from rke2_acceptance.lab.components.argocd import gitops
from rke2_acceptance.lab.model.phase import Phase
from selftests.drills.killed import drill, kinds, lab_and_runners
from selftests.drills.outliving import LATCH
from selftests.drills.runners import Kill

pytestmark = pytest.mark.thorough

GATE, READ_ONLY = "G.9", "--gate=B.4"
DATA = {"region": "gra", "tier": "platform"}


def phase_g_lab(folder, **limits):
    return lab_and_runners(folder, phase=Phase.G, nodes=6, **limits)


def reset_config_map(lab, *, heals):
    """Reset the ConfigMap that Git manages, and set whether Argo CD self-heals."""

    def put():
        world = lab.world
        world.gitops.self_heals = heals
        gitops.add_tracked_configmap(world, gitops.DRIFT_CHECK)
        status = {"sync": {"status": "Synced"}}
        world.objects.merge(
            "Application", gitops.NAMESPACE, gitops.ROOT_APPLICATION, {"status": status}
        )

    lab.inside(put)


def data(lab):
    item = lab.inside(
        lambda: lab.world.objects.peek("ConfigMap", gitops.TARGET_NAMESPACE, gitops.DRIFT_CHECK)
    )
    assert item is not None
    return item["data"]


def set_region(lab, value):
    """Change the value that the drill has edited, as another operator might."""
    patch = {"data": {"region": value}}
    lab.inside(
        lambda: lab.world.objects.merge(
            "ConfigMap", gitops.TARGET_NAMESPACE, gitops.DRIFT_CHECK, patch
        )
    )


def edited(lab):
    return data(lab) == DATA | {"region": "gra\n"}


def steps(lab, runners):
    reset_config_map(lab, heals=True)
    yield from kinds(runners, GATE).items()


@pytest.mark.extended
def test_after_sigkill_the_next_run_reverts_the_edit_without_self_heal(tmp_path):
    with phase_g_lab(tmp_path) as (lab, runners):
        leftover_edits = 0
        for at in count(1):
            reset_config_map(lab, heals=False)
            ended = drill(runners, Kill(GATE, at))
            if runners.struck is None:
                break
            killed_at, dead_run = runners.struck, runners.last_run
            assert ended.status == -9, ended.text
            was_edited = edited(lab)
            leftover_edits += was_edited
            next_run = runners.run(READ_ONLY)
            assert next_run.status == 0, next_run.text
            assert data(lab) == DATA, killed_at
            assert (
                f"G.9 of run {dead_run}: ConfigMap platform/drift-check was restored"
                in " ".join(next_run.text.split())
            ) is was_edited
            runners.verify()
            lab.release()
        # Argo CD does not self-heal, so the drill reverts the edit itself and fails.
        assert ended.status == 1, ended.text
        assert data(lab) == DATA
        assert leftover_edits >= 2
        assert at > 5


def test_a_later_change_by_someone_else_is_not_reverted(tmp_path):
    with phase_g_lab(tmp_path) as (lab, runners):
        at = dict(steps(lab, runners))["edit what Git manages: done"]
        reset_config_map(lab, heals=False)
        drill(runners, Kill(GATE, at))
        assert edited(lab)
        set_region(lab, "sbg")
        next_run = runners.run(READ_ONLY)
        assert "was changed by someone else" in " ".join(next_run.text.split())
        assert data(lab)["region"] == "sbg"


@pytest.mark.extended
def test_after_a_signal_the_edit_is_reverted_immediately(tmp_path):
    with phase_g_lab(tmp_path) as (lab, runners):
        for number, (step, at) in enumerate(steps(lab, runners)):
            action = ("SIGTERM", "SIGINT", "SIGHUP")[number % 3]
            reset_config_map(lab, heals=False)
            ended = drill(runners, Kill(GATE, at, action))
            assert ended.status in {1, 2}, (step, ended.text)
            assert "Traceback" not in ended.text
            assert data(lab) == DATA, step
            assert not lab.inside(lab.locked), step
            runners.verify()


def test_an_undo_that_cannot_be_sent_forbids_further_drills_and_is_done_by_the_next_run(tmp_path):
    with phase_g_lab(tmp_path, argocd_sync=1.0, argocd_self_heal=1.0) as (lab, runners):
        at = dict(steps(lab, runners))["edit what Git manages: done"]
        reset_config_map(lab, heals=False)
        ended = drill(runners, Kill(GATE, at, "cut"))
        assert ended.status == 1, ended.text
        undo = next(runners.last_lines("gate", gate="G.9.undo"))
        assert undo["verdict"] == "UNKNOWN"
        assert "remove the trailing newline from data.region" in undo["summary"]
        assert edited(lab)
        lab.inside(lab.relay.reconnect)
        next_run = runners.run(READ_ONLY)
        assert data(lab) == DATA, next_run.text
        assert not lab.inside(lambda: lab.world.bastion.files.exists(LATCH))
