"""Starts, stops and checks the lab as a whole, and keeps its state on disk."""

import contextlib
import dataclasses
import fcntl
import json
import os
import secrets
import shutil
import time
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Final

from machines import (
    ceph_layer,
    ceph_routing,
    ceph_storage,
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
    releases,
    tarballs,
    topology,
    workers,
    workstation,
)
from machines.build import build_layers, require_root
from machines.cilium.directory import get_cilium_dir
from machines.cilium.installation import install_cilium
from machines.console import print_line, progress_step
from machines.container import Container
from machines.errors import LabError
from machines.pki import CertificateAuthority, CertificatePair
from machines.pods import cluster as pod_cluster
lazy from machines.build import Layers

INVENTORY_FILE_NAME: Final = "inventory.yaml"
_STATE_FILE_NAME: Final = "lab.json"
_KEY_PATH: Final = "keys/id_ed25519"
_KNOWN_HOSTS_PATH: Final = "known_hosts"


@dataclass(frozen=True, slots=True)
class LabState:
    """The state of a running lab that cannot be read from its machines.

    Attributes:
        phase: The phase that the cluster has reached.
        layers: The layers that the machines use. A lab with outdated layers is recreated.
        client_ca: The CA of the certificate in rke2.yaml, if the lab has made one.
        real_pods: Whether this is the ordinary cluster with real pods, and not the runbook's site.
    """

    phase: topology.Phase
    layers: str
    client_ca: CertificatePair | None = None
    real_pods: bool = False

    @classmethod
    def load(cls) -> LabState:
        """Return the state of the running lab.

        Raises:
            LabError: No lab is up, or its state file is corrupt.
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
                real_pods=values.get("real_pods", False),
            )
        except (ValueError, KeyError, TypeError) as error:
            raise LabError(f"{path} is unreadable ({error!r}): `python -m machines down`") from None

    @property
    def client_authority(self) -> CertificateAuthority:
        """Return the CA that signs the client certificate in rke2.yaml.

        Raises:
            LabError: RKE2 is not installed yet.
        """
        if self.client_ca is None:
            raise LabError("RKE2 is not applied: `python -m machines up`")
        return CertificateAuthority.from_pair(self.client_ca)

    def save(self) -> None:
        """Write the state file with mode 0600. From then on, the lab counts as up."""
        dirs.write_private_file(dirs.get_state_dir() / _STATE_FILE_NAME, json.dumps(asdict(self)))


def get_inventory_path() -> Path:
    """Return the path of the inventory that `start_lab` writes."""
    return dirs.get_state_dir() / INVENTORY_FILE_NAME


@contextlib.contextmanager
def lock_lab() -> Iterator[None]:
    """Hold the lock that lets only one command change the lab at a time.

    Raises:
        LabError: Another command holds the lock.
    """
    require_root()
    # A machine's users must be able to read its directories, whatever the caller's umask is.
    # Private files set their own mode.
    umask = os.umask(0o022)
    lock = dirs.make_private_dir(dirs.get_cache_dir()) / "lab.lock"
    try:
        with lock.open("w") as stream:
            try:
                fcntl.flock(stream, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                raise LabError(f"another `python -m machines` is running ({lock})") from None
            yield
    finally:
        os.umask(umask)


def start_lab(phase: topology.Phase, *, real_pods: bool = False) -> None:
    """Bring the lab to `phase`, unless it is already there and healthy.

    Machines without RKE2 can advance to any phase, and three healthy control planes to any later
    phase. So can a single one that runs a real RKE2. In every other case the lab is recreated.
    With `real_pods` or a real RKE2, the last phase is D.

    Raises:
        LabError: A machine failed, and the message includes its journal. The machines keep running
            for inspection until `stop_lab` or the next `start_lab`.
    """
    if real_pods and phase is not topology.Phase.D:
        raise LabError("the lab with real pods has only phase d, with servers and workers")
    if phase is topology.Phase.F and tarballs.is_real_rke2():
        raise LabError(f"phase f needs the stand-in for RKE2: unset ${tarballs.RELEASE_VARIABLE}")
    layers = build_layers(real_pods=real_pods)
    reached = _get_phase_if_healthy(layers, real_pods=real_pods)
    if reached is phase:
        print_line(f"the lab is up and healthy at phase {phase}; inventory: {get_inventory_path()}")
        return
    # The stand-in cannot fetch certificates from the first server, and the lab has not kept them.
    lacks_certificates = reached is topology.Phase.B and not tarballs.is_real_rke2()
    if reached is None or reached > phase or lacks_certificates:
        stop_lab()
        reached = boot_machines(layers, real_pods=real_pods)
    if reached is not phase and not reached.includes(topology.Phase.C):
        reached = _apply_control_planes(phase)
    for next_phase in (topology.Phase.D, topology.Phase.F):
        if phase.includes(next_phase) and not reached.includes(next_phase):
            _advance_to_phase(next_phase, layers)
            dataclasses.replace(LabState.load(), phase=next_phase).save()
    print_line(f"the lab is up at phase {phase}; inventory: {get_inventory_path()}")


def _advance_to_phase(phase: topology.Phase, layers: Layers) -> None:
    """Carry out the operator's steps of phase D or F, once the previous phase is complete."""
    if LabState.load().real_pods:
        pod_cluster.complete_cluster(read_join_token())
    elif get_cilium_dir():
        install_cilium()
        workers.join_workers(read_join_token(), has_cilium=True)
    elif phase is topology.Phase.D:
        workers.join_workers(read_join_token(), has_cilium=False)
        ceph_routing.create_bastion_checkout()
        if not tarballs.is_real_rke2():
            gateway_plan.prepare_gateway_plan()
    else:
        _start_ceph(layers)
        with progress_step("routing the nodes to Ceph"):
            gateway.attach_ceph_interface()
            ceph_routing.enable_ceph_routing()
            gateway.configure_ceph_routing()


def _start_ceph(layers: Layers) -> None:
    """Start Ceph, commit the driver's settings, and give the suite read-only access to Ceph."""
    layer = ceph_layer.build_ceph_layer(layers.image)
    monitors.start_monitor(dataclasses.replace(layers, ceph=layer))
    ceph_storage.start_storage()
    ceph_storage.install_clients(layer)
    ceph_storage.merge_csi_settings(ceph_storage.run_ceph("fsid"))
    with get_inventory_path().open("a") as stream:
        stream.write(f"names: {json.dumps(ceph_storage.INVENTORY_NAMES)}\n")


def boot_machines(
    layers: Layers, machines: Sequence[topology.Machine] = topology.MACHINES, *, real_pods: bool
) -> topology.Phase:
    """Set up the workstation, boot the machines without RKE2, and return phase 0."""
    dirs.make_private_dir(dirs.get_state_dir())
    with progress_step("creating keys and the workstation's checkouts"):
        host_keys = provisioning.write_ssh_keys()
        commits = workstation.create_workstation(secrets.token_hex(16))
    with progress_step("creating the network namespaces"):
        network.create_namespaces()
    containers = [Container(machine) for machine in machines]
    with progress_step(f"booting {len(containers)} machines"):
        for machine in topology.list_running_machines(topology.Phase.F):
            provisioning.write_boot_files(Container(machine), host_keys[machine.name])
        for container in containers:
            container.start(layers)
        for container in containers:
            container.wait_for_boot()
    if layers.has_real_pods:
        pod_cluster.start_registry()
    if real_pods:
        text = inventory.render_pod_lab_inventory(key=_KEY_PATH, known_hosts=_KNOWN_HOSTS_PATH)
        dirs.write_private_file(get_inventory_path(), text)
    else:
        _write_inventory(commits)
    LabState(topology.Phase.ZERO, layers.lowerdir, real_pods=real_pods).save()
    return topology.Phase.ZERO


def _apply_control_planes(phase: topology.Phase) -> topology.Phase:
    """Install the control planes that `phase` still needs and return the phase that was reached."""
    state = LabState.load()
    installed = len(topology.list_applied_servers(state.phase))
    pki = cluster.install_control_planes(
        topology.list_applied_servers(phase)[installed:],
        read_join_token(),
        real_pods=state.real_pods,
    )
    reached = topology.Phase.C if phase.includes(topology.Phase.C) else phase
    dataclasses.replace(state, phase=reached, client_ca=pki.client_ca.pair if pki else None).save()
    return reached


def read_join_token() -> str:
    """Return the cluster's join token from the lab's state directory."""
    return (dirs.get_state_dir() / workstation.NODE_TOKEN_PATH).read_text().strip()


def get_current_phase() -> topology.Phase | None:
    """Return the runbook's phase in the running lab, or None if it is down or has real pods."""
    try:
        state = LabState.load()
    except LabError:
        return None
    return None if state.real_pods else state.phase


def check_lab_healthy(phase: topology.Phase) -> list[str]:
    """Return the problems of a lab that should have completed `phase`."""
    problems = cluster.check_cluster_healthy(topology.list_applied_servers(phase))
    if not problems and phase.includes(topology.Phase.D):
        real_pods = LabState.load().real_pods
        problems = (
            pod_cluster.check_pods_healthy() if real_pods else workers.check_workers_healthy()
        )
    if phase.includes(topology.Phase.F):
        problems += [*monitors.check_monitor_healthy(), *gateway.check_ceph_interface_address()]
        problems += ceph_storage.check_storage_healthy()
    return problems


def stop_lab() -> None:
    """Kill every process of the lab and remove its state. Do nothing if there is no lab.

    Raises:
        LabError: A process did not exit, or the state could not be removed.
    """
    units = cgroups.list_units()
    if not units and not dirs.get_state_dir().exists():
        return
    with progress_step("taking the lab down"):
        cgroups.kill_processes()
        cgroups.remove_resource_cgroups()
        mounts.unmount_below(dirs.get_state_dir())
        shutil.rmtree(dirs.get_state_dir(), ignore_errors=True)
        if dirs.get_state_dir().exists():
            raise LabError(
                f"{dirs.get_state_dir()} cannot be removed: is a file system mounted in it?"
            )


def _get_phase_if_healthy(layers: Layers, *, real_pods: bool) -> topology.Phase | None:
    """Return the lab's phase if it is healthy and has these layers and this mode, or None."""
    try:
        state = LabState.load()
    except LabError:
        return None
    is_same = (state.layers, state.real_pods) == (layers.lowerdir, real_pods)
    return state.phase if is_same and not check_lab_healthy(state.phase) else None


def _write_inventory(commits: Mapping[str, str]) -> None:
    """Write the inventory file that points the suite at the running lab."""
    dirs.write_private_file(
        get_inventory_path(),
        inventory.render_inventory(
            key=_KEY_PATH,
            known_hosts=_KNOWN_HOSTS_PATH,
            workstation_paths=workstation.INVENTORY_PATHS,
            commits=commits,
            group_vars=workstation.GROUP_VAR_NAMES,
            versions={
                "rke2": releases.get_selected_version(),
                "etcd": topology.ETCD_VERSION,
                "cilium": topology.CILIUM_VERSION,
                "ansible-core": workstation.ANSIBLE_VERSION,
            },
        ),
    )


def wait_until_healthy(timeout: float = 90.0) -> None:
    """Wait until the lab has no problems.

    Raises:
        LabError: The lab is still unhealthy after `timeout` seconds.
    """
    deadline = time.monotonic() + timeout
    phase = LabState.load().phase
    while problems := check_lab_healthy(phase):
        if time.monotonic() > deadline:
            raise LabError("the lab did not recover: " + "; ".join(problems))
        time.sleep(1)
