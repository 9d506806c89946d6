"""A restore that release 0.4.0 opened keeps that release's script, and can still be ended."""

import json
import lzma
from unittest.mock import patch

import pytest

from rke2_acceptance.lab.faults.drills import database_mounted, old_killall
from rke2_acceptance.lab.model.killall import install_killall
from rke2_acceptance.operations.restore import scripts
from selftests.kept.archives import HERE
from selftests.operations.restore.harness import AGENT, FIRST, SECOND, THIRD

pytestmark = pytest.mark.thorough
OLD_STEPS = lzma.decompress((HERE / "restore-steps-0.4.sh.xz").read_bytes()).decode()
NEW_FIELDS = ("revision", "began_by", "snapshot_name", "baselines", "had_quorum", "step_number")
NODES = (AGENT, FIRST, SECOND, THIRD)


def open_old_restore(lab, guarded=NODES, stopped=()):
    observation = lab.before().observation
    attempt = lab.workspace.load()
    stored = json.loads((lab.workspace.path / "attempt.json").read_text())
    old_fields = {name: value for name, value in stored.items() if name not in NEW_FIELDS}
    lab.workspace.write("attempt.json", json.dumps(old_fields))
    for name in guarded:
        with patch.object(scripts, "read_script", lambda file: OLD_STEPS * (file == "node.sh")):
            script = scripts.build_guard_script(lab.cluster, attempt, observation.nodes[name])
        assert lab.run_shell(name, "sh", script.encode())[0] == 0
    for name in stopped:
        lab.on(name, f"sh {scripts.get_script_path(attempt.id, name)} stop")


@pytest.mark.parametrize("step", ["next", "abandon"])
@pytest.mark.parametrize(
    "progress", [{"guarded": (AGENT, FIRST)}, {"stopped": NODES}], ids=["half guarded", "stopped"]
)
def test_it_is_finished_or_abandoned(lab, progress, step):
    open_old_restore(lab, **progress)
    if step == "next":
        assert not lab.step("next").headline.startswith("Step 1 ")
        lab.finish()
        assert f"DNS and ingress on {AGENT}." in lab.step("after").text
    else:
        lab.hand_over()
        assert "No restore is open" in lab.advance(step="abandon").headline
    assert all(map(lab.world.is_api_ready, lab.world.control_planes))
    states = lab.step("status").observation.nodes.values()
    assert {(state.has_guard, state.unit_state) for state in states} == {(False, "active")}


def test_the_workstation_keeps_its_script_from_running_a_harmful_killall(lab):
    old_killall(lab.world, SECOND)
    database_mounted(lab.world, SECOND)
    open_old_restore(lab)
    assert "rke2-killall.sh" in lab.advance().failures["action"]
    install_killall(lab.world.hosts[SECOND], "/usr/local")
    assert lab.step("next").steps == [(FIRST, "stop"), (SECOND, "stop"), (THIRD, "stop")]


def test_a_reset_by_hand_is_seen_although_that_release_recorded_no_baseline(lab):
    open_old_restore(lab, stopped=NODES)
    lab.on(FIRST, "rke2 server --cluster-reset")
    assert "reset outside this restore" in lab.step("abandon").failures["action"]
