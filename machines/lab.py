"""The lab as a whole: its private facts on disk, `start_lab` and `stop_lab`."""

from __future__ import annotations

import contextlib
import dataclasses
import fcntl
import json
import os
import secrets
import shutil
import time
from dataclasses import asdict, dataclass
from typing import TYPE_CHECKING, Final

from machines import (
    ceph_routing,
    cgroups,
    cluster,
    dirs,
    gateway,
    gateway_plan,
    inventory,
    monitors,
    mounts,
    network,
    provisioning,
    topology,
    workers,
    workstation,
)
from machines.build import build_layers, require_root
from machines.console import print_line, progress_step
from machines.container import Container
from machines.errors import LabError
from machines.pki import CertificateAuthority, CertificatePair, ClusterPki

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping
    from pathlib import Path

    from machines.build import Layers

INVENTORY_FILE_NAME: Final = "inventory.yaml"
_STATE_FILE_NAME: Final = "lab.json"


@dataclass(frozen=True, slots=True)
class LabState:
    """What of a running lab is nowhere else.

    Attributes:
        phase: how far its cluster was applied.
        layers: what its machines stand on; a lab on outdated layers is made anew.
        client_ca: the authority of the certificate in rke2.yaml; None before there is one.
    """

    phase: topology.Phase
    layers: str
    client_ca: CertificatePair | None = None

    @classmethod
    def load(cls) -> LabState:
        """The running lab's facts.

        Raises:
            LabError: no lab is up, or what describes it is damaged.
        """
        path = dirs.get_state_dir() / _STATE_FILE_NAME
        if not path.exists():
            raise LabError("the lab is not up: `python -m machines up`")
        try:
            values = json.loads(path.read_text())
            authority = values["client_ca"]
            return cls(
                phase=topology.Phase(values["phase"]),
                layers=values["layers"],
                client_ca=CertificatePair(**authority) if authority else None,
            )
        except (ValueError, KeyError, TypeError) as damage:
            raise LabError(
                f"{path} is unreadable ({damage!r}): `python -m machines down`"
            ) from None

    @property
    def client_authority(self) -> CertificateAuthority:
        """The authority that signs what is in rke2.yaml.

        Raises:
            LabError: RKE2 is applied nowhere.
        """
        if self.client_ca is None:
            raise LabError("RKE2 is not applied: `python -m machines up`")
        return CertificateAuthority.from_pair(self.client_ca)

    def save(self) -> None:
        """Write them, 0600: from here on the lab counts as up."""
        dirs.write_private_file(dirs.get_state_dir() / _STATE_FILE_NAME, json.dumps(asdict(self)))


def get_inventory_path() -> Path:
    """Where `start_lab` writes the inventory."""
    return dirs.get_state_dir() / INVENTORY_FILE_NAME


@contextlib.contextmanager
def lock_lab() -> Iterator[None]:
    """Only one `start_lab`, `stop_lab`, `break` or `mend` at a time.

    Raises:
        LabError: another one is at work.
    """
    require_root()
    # Folders of a machine's disk are seen by its users whatever the umask of who runs the lab;
    # what is private says so itself.
    umask = os.umask(0o022)
    lock = dirs.make_private_dir(dirs.get_cache_dir()) / "lab.lock"
    try:
        with lock.open("w") as stream:
            try:
                fcntl.flock(stream, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                raise LabError(f"another `python -m machines` is at work ({lock})") from None
            yield
    finally:
        os.umask(umask)


def start_lab(phase: topology.Phase) -> None:
    """Bring the lab to `phase`, or find it there and healthy already.

    From machines without RKE2 it goes on to any phase, from three healthy control planes on to any
    further one; from anything else it starts anew.

    Raises:
        LabError: some machine failed; its journal is in the text. What was started stays for a
            look until `stop_lab` or the next `start_lab`.
    """
    layers = build_layers()
    standing = _get_phase_if_healthy(layers)
    if standing is phase:
        print_line(f"the lab is up and healthy at phase {phase}; inventory: {get_inventory_path()}")
        return
    if standing not in topology.list_upgradable_phases(phase):
        stop_lab()
        standing = _boot_machines(layers)
    if standing is topology.Phase.ZERO and phase is not topology.Phase.ZERO:
        standing = _apply_control_planes(phase)
    for further in (topology.Phase.D, topology.Phase.F):
        if phase.includes(further) and not standing.includes(further):
            _advance_to_phase(further, layers)
            dataclasses.replace(LabState.load(), phase=further).save()
    print_line(f"the lab is up at phase {phase}; inventory: {get_inventory_path()}")


def _advance_to_phase(phase: topology.Phase, layers: Layers) -> None:
    """What the operator does in that phase, once the one before is over."""
    if phase is topology.Phase.D:
        workers.join_workers(_read_join_token())
        ceph_routing.create_bastion_checkout()
        gateway_plan.prepare_gateway_plan()
    else:
        monitors.start_monitor(layers)
        with progress_step("routing the nodes to Ceph"):
            gateway.attach_ceph_interface()
            ceph_routing.enable_ceph_routing()
            gateway.configure_ceph_routing()


def _boot_machines(layers: Layers) -> topology.Phase:
    """Machines without RKE2, and the controller's side: the runbook's preconditions."""
    dirs.make_private_dir(dirs.get_state_dir())
    with progress_step("making keys and the controller's checkouts"):
        host_keys = provisioning.write_ssh_keys()
        commits = workstation.create_workstation(secrets.token_hex(16))
    with progress_step("making the network namespaces"):
        network.create_namespaces()
    containers = [Container(machine) for machine in topology.MACHINES]
    with progress_step(f"booting {len(containers)} machines"):
        for machine in topology.list_running_machines(topology.Phase.F):
            provisioning.write_boot_files(Container(machine), host_keys[machine.name])
        for container in containers:
            container.start(layers)
        for container in containers:
            container.wait_for_boot()
    _write_inventory(commits)
    LabState(topology.Phase.ZERO, layers.lowerdir).save()
    return topology.Phase.ZERO


def _apply_control_planes(phase: topology.Phase) -> topology.Phase:
    """The control planes of that phase."""
    pki = ClusterPki()
    applied = topology.list_applied_servers(phase)
    cluster.install_control_planes(
        applied, pki, token=_read_join_token(), encryption_key=secrets.token_bytes(32)
    )
    layers = LabState.load().layers
    standing = topology.Phase.C if phase.includes(topology.Phase.C) else phase
    LabState(standing, layers, pki.client_ca.pair).save()
    return standing


def _read_join_token() -> str:
    return (dirs.get_state_dir() / workstation.NODE_TOKEN_PATH).read_text().strip()


def get_current_phase() -> topology.Phase | None:
    """How far the running lab is applied; None if there is none."""
    try:
        return LabState.load().phase
    except LabError:
        return None


def check_lab_healthy(phase: topology.Phase) -> list[str]:
    """What is wrong with a lab that should be at the end of `phase`; empty when healthy."""
    found = cluster.check_cluster_healthy(topology.list_applied_servers(phase))
    if not found and phase.includes(topology.Phase.D):
        found = workers.check_workers_healthy()
    if phase.includes(topology.Phase.F):
        found += [*monitors.check_monitor_healthy(), *gateway.check_ceph_interface_address()]
    return found


def stop_lab() -> None:
    """End every process of the lab and remove its state. Fine when there is nothing.

    Raises:
        LabError: a process does not end.
    """
    units = cgroups.list_units()
    if not units and not dirs.get_state_dir().exists():
        return
    with progress_step("taking the lab down"):
        cgroups.kill_processes()
        mounts.unmount_below(dirs.get_state_dir())
        shutil.rmtree(dirs.get_state_dir(), ignore_errors=True)
        if dirs.get_state_dir().exists():
            raise LabError(
                f"{dirs.get_state_dir()} cannot be removed: is a file system mounted in it?"
            )


def _get_phase_if_healthy(layers: Layers) -> topology.Phase | None:
    """The phase that a healthy lab on these layers has reached; None if there is no such lab."""
    try:
        facts = LabState.load()
    except LabError:
        return None
    healthy = facts.layers == layers.lowerdir and not check_lab_healthy(facts.phase)
    return facts.phase if healthy else None


def _write_inventory(commits: Mapping[str, str]) -> None:
    dirs.write_private_file(
        get_inventory_path(),
        inventory.render_inventory(
            key="keys/id_ed25519",
            known_hosts="known_hosts",
            workstation_paths=workstation.INVENTORY_PATHS,
            commits=commits,
            group_vars=workstation.GROUP_VAR_NAMES,
            versions={
                "rke2": topology.RKE2_VERSION,
                "etcd": topology.ETCD_VERSION,
                "cilium": topology.CILIUM_VERSION,
                "ansible-core": workstation.ANSIBLE_VERSION,
            },
        ),
    )


def wait_until_healthy(timeout: float = 90.0) -> None:
    """Wait until nothing is wrong with it.

    Raises:
        LabError: something still is.
    """
    deadline = time.monotonic() + timeout
    phase = LabState.load().phase
    while found := check_lab_healthy(phase):
        if time.monotonic() > deadline:
            raise LabError("the lab did not recover: " + "; ".join(found))
        time.sleep(1)
