"""Every test has a lab state, a cache and control groups of its own, and never the machine's.

A lab that runs here is found by its control group alone: no test may see it, or end it.
"""

import pytest

from machines import cgroups, topology, workstation
from machines import inventory as lab_inventory
from rke2_acceptance.inventory import loader as inventory_file


@pytest.fixture(autouse=True)
def state(tmp_path, monkeypatch):
    """The folder that stands for the lab's state."""
    folder = tmp_path / "state"
    monkeypatch.setenv("RKE2_LAB_STATE", str(folder))
    monkeypatch.setenv("RKE2_LAB_CACHE", str(tmp_path / "cache"))
    empty = tmp_path / "control-groups"
    for name in ("systemd", "unified"):
        (empty / name).mkdir(parents=True)
    monkeypatch.setattr(cgroups, "_CGROUP_MOUNT", empty)
    return folder


@pytest.fixture
def inventory_text():
    """The lab's inventory, as it is written."""
    return lab_inventory.render_inventory(
        key="keys/id_ed25519",
        known_hosts="known_hosts",
        workstation_paths=workstation.INVENTORY_PATHS,
        group_vars=workstation.GROUP_VAR_NAMES,
        commits={"infrastructure": "1e5" + "0" * 37},
        versions={"rke2": topology.RKE2_VERSION, "etcd": topology.ETCD_VERSION},
    )


@pytest.fixture
def inventory(tmp_path, inventory_text):
    """The lab's inventory, as the suite itself reads it."""
    path = tmp_path / "inventory.yaml"
    path.write_text(inventory_text)
    return inventory_file.load_inventory(path)
