"""Gives every test its own lab state, cache and control groups instead of the host's.

A lab that is running on this host is found only through its control group, and no test may see or
stop it.
"""

import pytest

from machines import cgroups, topology, workstation
from machines import inventory as lab_inventory
from rke2_acceptance.cluster.inventory import loader as inventory_file


@pytest.fixture(autouse=True)
def state(tmp_path, monkeypatch):
    """Return the temporary directory that serves as the lab's state directory."""
    directory = tmp_path / "state"
    monkeypatch.setenv("RKE2_LAB_STATE", str(directory))
    monkeypatch.setenv("RKE2_LAB_CACHE", str(tmp_path / "cache"))
    empty = tmp_path / "control-groups"
    for name in ("systemd", "unified"):
        (empty / name).mkdir(parents=True)
    monkeypatch.setattr(cgroups, "_CGROUP_MOUNT", empty)
    return directory


@pytest.fixture
def inventory_text():
    """Return the lab's inventory as YAML."""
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
    """Return the lab's inventory as the suite loads it."""
    path = tmp_path / "inventory.yaml"
    path.write_text(inventory_text)
    return inventory_file.load_inventory(path)
