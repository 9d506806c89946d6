"""Tests of the saved plan on the bastion that run without OpenTofu."""

import hashlib

import pytest

from machines import gateway_plan, gateway_plan_faults, tofu
from machines.errors import LabError
from machines.tofu import PLAN_FILE, PRODUCTION_DIR, VARIABLES_FILE, Workspace
from selftests.components.ceph.real_plans import PLANS_DIRECTORY, check_saved_plan, load_recording


@pytest.fixture
def planned(tmp_path, monkeypatch):
    """Fake OpenTofu's planning and return the variables file that each plan was made from."""
    workspace = Workspace.on_host(tmp_path / "tofu", tmp_path / "layer")
    workspace.write_configuration()
    plans = []

    def plan(self):
        variables = (self.folder / VARIABLES_FILE).read_text()
        plans.append(variables)
        (self.folder / PRODUCTION_DIR / PLAN_FILE).write_text(variables)

    monkeypatch.setattr(gateway_plan, "get_bastion_workspace", lambda: workspace)
    monkeypatch.setattr(Workspace, "plan", plan)
    return plans


def test_each_plan_begins_with_the_reviewed_change_alone(planned):
    gateway_plan.save_gateway_plan()
    replaced = gateway_plan_faults.FAULTS[0]
    replaced.inject()
    replaced.undo("")
    healthy, other, restored = planned
    assert healthy == restored != other
    assert '\n      { bridge = "vmbr2"' in healthy
    assert gateway_plan.get_plan_sha256() == hashlib.sha256(restored.encode()).hexdigest()


def test_undoing_a_truncated_plan_saves_it_again(planned, tmp_path):
    gateway_plan.save_gateway_plan()
    saved = tmp_path / "tofu" / tofu.PRODUCTION_DIR / tofu.PLAN_FILE
    saved.write_bytes(b"x" * 5000)
    cut_off = gateway_plan_faults.FAULTS[1]
    cut_off.inject()
    assert saved.stat().st_size == 2000
    cut_off.undo("")
    assert saved.read_text() == planned[0] == planned[1]


def test_without_a_saved_plan_there_is_no_digest(planned):
    with pytest.raises(LabError, match=r"wetopi-ops01: no saved plan: .*No such file"):
        gateway_plan.get_plan_sha256()
    gateway_plan.save_gateway_plan()
    assert gateway_plan.get_plan_sha256() == hashlib.sha256(planned[0].encode()).hexdigest()


def test_the_lab_inventory_matches_its_plan(inventory):
    verdict, output = check_saved_plan(inventory, load_recording(PLANS_DIRECTORY / "leg.json"))
    assert verdict == "PASS", output
