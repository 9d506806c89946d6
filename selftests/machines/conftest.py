"""Every test has a lab state, a cache and control groups of its own, and never the machine's.

A lab that runs here is found by its control group alone: no test may see it, or end it.
"""

import pytest

from machines import cgroups, controller, plan
from machines import inventory as lab_inventory
from rke2_acceptance.inventory import file as inventory_file


@pytest.fixture(autouse=True)
def state(tmp_path, monkeypatch):
    """The folder that stands for the lab's state."""
    folder = tmp_path / "state"
    monkeypatch.setenv("RKE2_LAB_STATE", str(folder))
    monkeypatch.setenv("RKE2_LAB_CACHE", str(tmp_path / "cache"))
    empty = tmp_path / "control-groups"
    for name in ("systemd", "unified"):
        (empty / name).mkdir(parents=True)
    monkeypatch.setattr(cgroups, "_MOUNT", empty)
    return folder


@pytest.fixture
def inventory_text():
    """The lab's inventory, as it is written."""
    return lab_inventory.text(
        key="keys/id_ed25519",
        known_hosts="known_hosts",
        controller=controller.PATHS,
        group_vars=controller.GROUP_VARS,
        commits={"infrastructure": "1e5" + "0" * 37},
        versions={"rke2": plan.RKE2_VERSION, "etcd": plan.ETCD_VERSION},
    )


@pytest.fixture
def inventory(tmp_path, inventory_text):
    """The lab's inventory, as the suite itself reads it."""
    path = tmp_path / "inventory.yaml"
    path.write_text(inventory_text)
    return inventory_file.load(path)
