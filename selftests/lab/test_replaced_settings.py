"""The lab says which versions and limits of a simulated inventory it has replaced."""

from pathlib import Path

import pytest

from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.common.workstation.examples import list_inventories
from rke2_acceptance.lab.server import Lab, LabSettings
from selftests.session.suite import WETOPI, suite

pytestmark = pytest.mark.thorough


def test_a_run_names_the_replaced_values(tmp_path):
    text = Path(WETOPI).read_text() + "limits: {vip_failover: 5}\n"
    inventory = tmp_path / "ours.yaml"
    inventory.write_text(text.replace("versions:", "versions:\n  helm: v3.1.0"))
    result = suite(
        "--lab", f"--lab-inventory={inventory}", "--plan", "--gate=C.1", f"--reports={tmp_path}"
    )
    assert result.status == 0, result.text
    assert "versions of ours.yaml: helm v3.1.0 with v3.19.0." in result.text
    assert "limits of ours.yaml: vip_failover 5 with 10." in result.text


def test_nothing_is_replaced_in_the_examples(tmp_path):
    for path in list_inventories().values():
        lab = Lab(LabSettings(tmp_path, cluster=load_inventory(path)))
        assert lab.list_notes(lab.write_inventory_only()) == []
