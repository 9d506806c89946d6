"""Builds the simulated cluster as it is after a given phase of the runbook."""

from dataclasses import replace
from datetime import timedelta

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.lab.api.objects import ObjectStore
from rke2_acceptance.lab.cluster.manager import ClusterManager
from rke2_acceptance.lab.components.argocd import gitops
from rke2_acceptance.lab.components.ceph import storage
from rke2_acceptance.lab.components.ceph.network import CephLan
from rke2_acceptance.lab.components.etcd import membership
from rke2_acceptance.lab.components.etcd.etcd import build_etcd_cluster
from rke2_acceptance.lab.components.health import steady_state
from rke2_acceptance.lab.components.nodes import controllers
from rke2_acceptance.lab.components.nodes.servers import (
    AGENT_PROCESSES,
    UNIT_PROCESSES,
    get_static_pod_processes,
)
from rke2_acceptance.lab.components.preconditions import proxmox
from rke2_acceptance.lab.components.vip.election import KubeVipElection, VipElection
from rke2_acceptance.lab.contents.populate import populate_cluster
from rke2_acceptance.lab.model import journal, provision
from rke2_acceptance.lab.model.filesystem import FileSystem
from rke2_acceptance.lab.model.host import Host, SystemdUnit, VrrpSettings
from rke2_acceptance.lab.model.layout import Layout, Machine
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.model.pki import Pki
from rke2_acceptance.lab.model.seed import Seed
from rke2_acceptance.lab.model.versions import Rke2Installation
from rke2_acceptance.lab.model.world import AGENT_UNIT, KEEPALIVED_UNIT, SERVER_UNIT, World

_UBUNTU_UNITS = (
    SystemdUnit("ssh.service", "OpenBSD Secure Shell server", pid=812),
    SystemdUnit("systemd-journald.service", "Journal Service", pid=391, file_state="static"),
)
_KEEPALIVED_TEMPLATE = SystemdUnit(KEEPALIVED_UNIT, "Keepalive Daemon (LVS and VRRP)")
_SERVER_TEMPLATE = SystemdUnit(SERVER_UNIT, "Rancher Kubernetes Engine v2 (server)")
_AGENT_TEMPLATE = SystemdUnit(AGENT_UNIT, "Rancher Kubernetes Engine v2 (agent)")


def build_world(seed: Seed, layout: Layout, phase: Phase, server_count: int | None = None) -> World:
    """Return a healthy world at the given phase.

    A `server_count` below the number of servers simulates a phase C that stopped halfway.
    """
    hosts = {machine.name: build_host(seed, machine) for machine in layout.all_machines}
    for machine in layout.nodes:
        version = layout.rke2_version
        hosts[machine.name].rke2 = Rke2Installation(
            binary=version, process=version, etcd=layout.etcd_version, api_server=version
        )
    if server_count is None:
        is_complete = phase.has_reached(Phase.C)
        server_count = len(layout.control_planes) if is_complete else int(phase is Phase.B)
    joined = [hosts[machine.name] for machine in layout.control_planes[:server_count]]
    agents = (
        [hosts[machine.name] for machine in layout.workers] if phase.has_reached(Phase.D) else []
    )
    members = tuple(host.machine for host in joined if host.machine.has_etcd)
    etcd = build_etcd_cluster(seed, "first", members)
    world = World(
        seed=seed,
        layout=layout,
        phase=phase,
        hosts=hosts,
        etcd=[etcd] if server_count else [],
        objects=ObjectStore(),
        pki=Pki(seed),
        cluster=ClusterManager(),
        election=KubeVipElection() if layout.has(Part.KUBE_VIP) else VipElection(),
        ceph_lan=CephLan.from_phase(phase),
        proxmox=proxmox.build_proxmox_state(seed, layout),
    )
    controllers.register_heartbeat_views(world, world.objects)
    for order, host in enumerate(joined):
        _join_server(world, host, order)
    for host in agents:
        host.processes |= AGENT_PROCESSES
        host.units[AGENT_UNIT] = _AGENT_TEMPLATE.as_running(
            seed.created_at - timedelta(minutes=12), 2510
        )
        if "server" in provision.list_installed_roles(host, "agent"):
            host.units[SERVER_UNIT] = replace(_SERVER_TEMPLATE.as_stopped(), file_state="disabled")
        provision.provision_worker(world, host)
    if joined:
        populate_cluster(world, joined, agents)
    provision.provision_bastion(world)
    provision.provision_hypervisors(world)
    provision.provision_netstat_counters(world)
    storage.set_up_storage(world)
    gitops.set_up_argocd(world)
    if phase.has_reached(Phase.D):
        steady_state.set_up_steady_state(world)
    steady_state.write_proc_files(world)
    return world


def build_world_before_ceph(seed: Seed, layout: Layout, phase: Phase) -> World:
    """Return a healthy world that has skipped phase F, although its inventory describes Ceph."""
    world = build_world(seed, replace(layout, parts=layout.parts - {Part.CEPH}), phase)
    world.layout = layout
    world.ceph_lan.has_interface = False
    return world


def build_host(seed: Seed, machine: Machine) -> Host:
    """Build a simulated Ubuntu host with its base files and running systemd units."""
    machine_id = machine.machine_id or seed.derive_hex("machine-id", machine.name, digits=32)
    host = Host(machine, FileSystem(), machine_id, seed.derive_uuid("boot", machine.name))
    for unit in _UBUNTU_UNITS:
        host.units[unit.name] = unit.as_running(seed.created_at - timedelta(hours=2), unit.pid)
    provision.provision_base_system(host)
    return host


def _join_server(world: World, host: Host, join_index: int) -> None:
    """Install and start RKE2 on a server, and keepalived if the cluster has it."""
    layout, machine = world.layout, host.machine
    since = world.seed.created_at - timedelta(minutes=40 - 6 * min(join_index, 4))
    started = since + timedelta(seconds=48)
    host.processes |= UNIT_PROCESSES | get_static_pod_processes(world, host)
    host.certificate_names = layout.list_certificate_names(machine)
    if layout.has(Part.KEEPALIVED) and machine.has_api_server:
        host.vrrp = VrrpSettings(provision.get_vrrp_priority(layout, machine))
        host.units[KEEPALIVED_UNIT] = _KEEPALIVED_TEMPLATE.as_running(since, 2301)
        provision.provision_keepalived(world, host)
    host.units[SERVER_UNIT] = _SERVER_TEMPLATE.as_running(started, 2877)
    if "agent" in provision.list_installed_roles(host, "server"):
        host.units[AGENT_UNIT] = replace(_AGENT_TEMPLATE.as_stopped(), file_state="disabled")
    provision.provision_control_plane(world, host)
    # rke2-server creates this directory when it first starts.
    host.files.update_entry(f"{host.data_dir}/server", created=started.timestamp())
    for member in world.etcd[0].members:
        if member.node == host.name:
            membership.create_database(world, host, world.etcd[0], member)
    journal.write_startup_journal(world, host, since)
