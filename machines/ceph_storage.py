"""Ceph's manager, an OSD that keeps its data in memory, the pool, and the workers' clients."""

import json
import uuid
from pathlib import Path
from typing import Final

from machines import ceph_layer, monitors, topology, workstation
from machines.commands import run_command
from machines.console import progress_step
from machines.container import Container

POOL: Final = "kubernetes"
DRIVER_USER: Final = "kubernetes"
SUITE_USER: Final = "acceptance"
CAPS_BY_USER: Final = {
    DRIVER_USER: {
        "mon": "profile rbd",
        "osd": f"profile rbd pool={POOL}",
        "mgr": f"profile rbd pool={POOL}",
    },
    SUITE_USER: {"mon": "profile rbd-read-only", "osd": f"profile rbd-read-only pool={POOL}"},
}
"""The capabilities that the manual advises for each user."""
INVENTORY_NAMES: Final = {"rbd_host": topology.WORKERS[0].name, "rbd_user": SUITE_USER}

_HOST: Final = Container(topology.MONITOR)
_UNITS: Final = ("ceph-mgr.service", "ceph-osd.service")
_TIMEOUT_SECONDS: Final = 120.0


def start_storage() -> None:
    """Start the manager and the OSD beside the monitor, and create the pool.

    Raises:
        LabError: A daemon did not start. The message includes its journal.
    """
    with progress_step("starting Ceph's manager and OSD"):
        _start_manager()
        _start_osd()
        run_ceph("osd", "pool", "create", POOL, "1")
        wait_for_placement_groups(active=True)
        _HOST.check_output("rbd", "pool", "init", POOL, timeout=_TIMEOUT_SECONDS)


def install_clients(layer: Path) -> None:
    """Give each worker `ceph`, `rbd`, the configuration and the keyrings of both users.

    The workers have booted without Ceph's layer, so the programs are copied from it.
    """
    with progress_step("installing Ceph's clients on the workers"):
        keyrings = {
            user: _create_keyring(f"client.{user}", caps) for user, caps in CAPS_BY_USER.items()
        }
        programs = layer / ceph_layer.CLIENT_DIR / "usr"
        for worker in map(Container, topology.WORKERS):
            run_command(
                ["cp", "--archive", "--update", str(programs), f"{worker.root}/"],
                timeout=_TIMEOUT_SECONDS,
            )
            worker.write_file(monitors.CONFIG_PATH, _HOST.read_file(monitors.CONFIG_PATH))
            for user, keyring in keyrings.items():
                worker.write_file(f"/etc/ceph/ceph.client.{user}.keyring", keyring, mode=0o600)


def check_storage_healthy() -> list[str]:
    """Return a message for the manager and for the OSD if it is not running."""
    if not _HOST.is_running:
        return []  # The monitor's check reports this.
    return [
        f"{topology.MONITOR.name}: {unit} is not active"
        for unit in _UNITS
        if _HOST.run(["systemctl", "is-active", "--quiet", unit]).returncode != 0
    ]


def run_ceph(*arguments: str) -> str:
    """Run `ceph` as Ceph's administrator, and return its output without the final newline."""
    return _HOST.check_output("ceph", *arguments, timeout=_TIMEOUT_SECONDS).strip()


def render_csi_settings(fsid: str) -> dict[str, str]:
    """Return the driver's settings for the Ceph cluster with this fsid, by their paths."""
    return {
        "kubernetes/ceph-csi/values.yaml": f"""\
csiConfig:
  - clusterID: {fsid}
    monitors:
      - {topology.MONITOR.address}:{topology.CEPH_PORTS[-1]}
""",
        "kubernetes/ceph-csi/storageclass.yaml": f"""\
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: ceph-rbd
provisioner: rbd.csi.ceph.com
allowVolumeExpansion: true
parameters:
  clusterID: {fsid}
  pool: {POOL}
  csi.storage.k8s.io/provisioner-secret-name: csi-rbd-secret
  csi.storage.k8s.io/provisioner-secret-namespace: kube-system
  csi.storage.k8s.io/controller-expand-secret-name: csi-rbd-secret
  csi.storage.k8s.io/controller-expand-secret-namespace: kube-system
  csi.storage.k8s.io/node-stage-secret-name: csi-rbd-secret
  csi.storage.k8s.io/node-stage-secret-namespace: kube-system
""",
    }


def merge_csi_settings(fsid: str) -> None:
    """Commit the driver's settings with this fsid in the workstation's checkout."""
    workstation.merge_infrastructure_files("Configure the RBD driver", render_csi_settings(fsid))


def _start_manager() -> None:
    """Create the manager's keyring, and start the manager."""
    name = topology.MONITOR.name
    keyring = _create_keyring(f"mgr.{name}", {"mon": "profile mgr", "osd": "allow *"})
    _HOST.write_file(f"/var/lib/ceph/mgr/ceph-{name}/keyring", keyring, mode=0o600)
    monitors.start_daemon("mgr", name)


def _start_osd() -> None:
    """Register a new OSD, create its keyring and its store, and start it."""
    osd_uuid = str(uuid.uuid4())
    osd_id = run_ceph("osd", "new", osd_uuid)
    caps = {"mon": "profile osd", "mgr": "profile osd", "osd": "allow *"}
    keyring = _create_keyring(f"osd.{osd_id}", caps)
    _HOST.write_file(f"/var/lib/ceph/osd/ceph-{osd_id}/keyring", keyring, mode=0o600)
    _HOST.check_output("ceph-osd", "--mkfs", "-i", osd_id, "--osd-uuid", osd_uuid)
    monitors.start_daemon("osd", osd_id)


def _create_keyring(entity: str, caps: dict[str, str]) -> str:
    """Create a user or a daemon's identity with these capabilities, and return its keyring."""
    arguments = [word for pair in caps.items() for word in pair]
    return run_ceph("auth", "get-or-create", entity, *arguments) + "\n"


def wait_for_placement_groups(*, active: bool) -> None:
    """Wait until the manager reports that all placement groups are active, or that one is not."""

    def has_state() -> bool:
        groups = json.loads(run_ceph("status", "--format=json"))["pgmap"]
        states = [entry["state_name"] for entry in groups.get("pgs_by_state", [])]
        is_current = groups["num_pools"] == len(run_ceph("osd", "pool", "ls").splitlines())
        are_active = all(state.startswith("active") for state in states)
        return is_current and bool(states) and are_active == active

    description = "active pool" if active else "inactive placement group"
    _HOST.wait_until(description, has_state, timeout=_TIMEOUT_SECONDS)


def wait_for_pool(*, full: bool) -> None:
    """Wait until Ceph has marked the pool as full, or has removed that mark."""

    def has_state() -> bool:
        pools = json.loads(run_ceph("osd", "dump", "--format=json"))["pools"]
        flags = next(pool["flags_names"] for pool in pools if pool["pool_name"] == POOL)
        return ("full" in flags.split(",")) == full

    _HOST.wait_until("full pool" if full else "writable pool", has_state, timeout=_TIMEOUT_SECONDS)


def set_driver_caps(caps: dict[str, str]) -> None:
    """Replace the capabilities of the driver's user."""
    arguments = [word for pair in caps.items() for word in pair]
    run_ceph("auth", "caps", f"client.{DRIVER_USER}", *arguments)


def get_key(user: str) -> str:
    """Return the key of one of the lab's Ceph users."""
    return run_ceph("auth", "get-key", f"client.{user}")
