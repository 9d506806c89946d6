"""Tests that the lab shortens a timeout only for a scenario that can make it expire."""

import json

import pytest

from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.lab.scenario import load_scenario
from rke2_acceptance.lab.server import Lab, LabSettings


def read_limits(directory, **fields):
    """Return the limits of a lab that replays a scenario with these fields."""
    path = directory / "scenario.yaml"
    path.write_text(json.dumps({"name": "test", "phase": "c", **fields}))
    lab = Lab(LabSettings(directory, (load_scenario(path),)))
    return load_inventory(lab.write_inventory_only()).limits


def delayed_reply(after):
    return {"replies": [{"host": "rke-cp01", "command": "true", "after": after}]}


@pytest.mark.parametrize(
    ("fields", "seconds"),
    [
        ({}, 20),
        ({"faults": [{"host-down": "rke-cp02"}]}, 20),
        (delayed_reply("500ms"), 20),
        (delayed_reply("never"), 4),
        ({"faults": [{"ssh-silent": "rke-cp02"}]}, 4),
        ({"faults": [{"api-hangs": "rke-cp02"}]}, 4),
        ({"faults": ["api-stuck"]}, 4),
        (delayed_reply("3s"), 2),
        ({"faults": ["api-drips"]}, 2),
        ({"faults": ["api-stuck", {"limit": {"name": "command", "value": 7}}]}, 7),
    ],
)
def test_only_a_late_or_missing_response_shortens_the_timeout_of_a_command(
    tmp_path, fields, seconds
):
    assert read_limits(tmp_path, **fields).command == seconds


@pytest.mark.parametrize(
    ("fields", "seconds"),
    [
        ({}, 10),
        ({"faults": [{"limit": {"name": "command", "value": 7}}]}, 10),
        ({"faults": ["vip-nowhere"]}, 1),
        ({"expect": {"B.3": "FAIL"}}, 1),
    ],
)
def test_only_a_fault_shortens_the_wait_for_a_state(tmp_path, fields, seconds):
    assert read_limits(tmp_path, **fields).vip_settle == seconds
