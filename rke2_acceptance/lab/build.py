"""Builds the world at a phase: what the runbook has applied by then."""

from dataclasses import replace
from datetime import datetime, timedelta

from rke2_acceptance.lab.api import kinds
from rke2_acceptance.lab.api.objects import Store
from rke2_acceptance.lab.cluster.manager import Manager
from rke2_acceptance.lab.model import journal, provision
from rke2_acceptance.lab.model.filesystem import FileSystem
from rke2_acceptance.lab.model.host import Host, Unit, Vrrp
from rke2_acceptance.lab.model.layout import Layout, Machine, Part
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.model.pki import Pki
from rke2_acceptance.lab.model.seed import Seed
from rke2_acceptance.lab.model.world import AGENT, KEEPALIVED, SERVER, World
from rke2_acceptance.lab.subjects.argocd import gitops
from rke2_acceptance.lab.subjects.ceph import storage
from rke2_acceptance.lab.subjects.ceph.network import CephLan
from rke2_acceptance.lab.subjects.cilium import cilium, networks
from rke2_acceptance.lab.subjects.etcd import databases
from rke2_acceptance.lab.subjects.etcd.etcd import new_cluster
from rke2_acceptance.lab.subjects.health import proc, running
from rke2_acceptance.lab.subjects.nodes import node_heartbeat
from rke2_acceptance.lab.subjects.nodes.servers import OF_AN_AGENT, OF_THE_SERVER, OF_THE_UNIT
from rke2_acceptance.lab.subjects.pods import services
from rke2_acceptance.lab.subjects.pods.objects import pod
from rke2_acceptance.lab.subjects.pods.owners import owners
from rke2_acceptance.lab.subjects.pods.workloads import Workloads, namespaces
from rke2_acceptance.lab.subjects.preconditions import proxmox

_OF_UBUNTU = (
    Unit("ssh.service", "OpenBSD Secure Shell server", pid=812),
    Unit("systemd-journald.service", "Journal Service", pid=391, file_state="static"),
)
_KEEPALIVED = Unit(KEEPALIVED, "Keepalive Daemon (LVS and VRRP)")
_SERVER = Unit(SERVER, "Rancher Kubernetes Engine v2 (server)")
_AGENT = Unit(AGENT, "Rancher Kubernetes Engine v2 (agent)")


def world(seed: Seed, layout: Layout, phase: Phase, servers: int | None = None) -> World:
    """A healthy world at that phase; fewer `servers` are a phase C that stopped half-way."""
    machines = (*layout.machines, *layout.hypervisors)
    hosts = {machine.name: _host(seed, machine) for machine in machines}
    if servers is None:
        servers = 3 if phase.reached(Phase.C) else 1 if phase.reached(Phase.B) else 0
    joined = [hosts[machine.name] for machine in layout.control_planes[:servers]]
    agents = [hosts[machine.name] for machine in layout.workers] if phase.reached(Phase.D) else []
    etcd = new_cluster(seed, "first", layout.control_planes[:servers])
    result = World(
        seed=seed,
        layout=layout,
        phase=phase,
        hosts=hosts,
        etcd=[etcd] if servers else [],
        objects=Store(),
        pki=Pki(seed),
        cluster=Manager(),
        ceph_lan=CephLan.at(phase),
        proxmox=proxmox.prepared(seed, layout),
    )
    node_heartbeat.attach(result, result.objects)
    for order, host in enumerate(joined):
        _join_server(result, host, order)
    for host in agents:
        host.processes |= OF_AN_AGENT
        host.units[AGENT] = _AGENT.running(seed.born - timedelta(minutes=12), 2510)
        host.units[SERVER] = replace(_SERVER.stopped(), file_state="disabled")
        provision.worker(result, host)
    if joined:
        _register(result, joined, agents)
    provision.bastion(result)
    provision.hypervisors(result)
    provision.counters(result)
    storage.prepare(result)
    gitops.prepare(result)
    if phase.reached(Phase.D):
        running.prepare(result)
    proc.prepare(result)
    return result


def _host(seed: Seed, machine: Machine) -> Host:
    machine_id = seed.hex("machine-id", machine.name, digits=32)
    host = Host(machine, FileSystem(), machine_id, seed.uuid("boot", machine.name))
    for unit in _OF_UBUNTU:
        host.units[unit.name] = unit.running(seed.born - timedelta(hours=2), unit.pid)
    provision.system(host)
    return host


def _join_server(world: World, host: Host, order: int) -> None:
    since = world.seed.born - timedelta(minutes=40 - 6 * order)
    started = since + timedelta(seconds=48)
    host.processes |= OF_THE_UNIT | OF_THE_SERVER
    host.vrrp = Vrrp(host.machine.priority or 0)
    host.units[KEEPALIVED] = _KEEPALIVED.running(since, 2301)
    host.units[SERVER] = _SERVER.running(started, 2877)
    # The tarball brings both units to every node; the other one is never started.
    host.units[AGENT] = replace(_AGENT.stopped(), file_state="disabled")
    provision.control_plane(world, host, bootstrap=order == 0)
    # The server makes it when it starts for the first time.
    host.files.change(f"{provision.RKE2}/server", born=started.timestamp())
    for member in world.etcd[0].members:
        if member.node == host.name:
            databases.create(host, world.etcd[0], member)
    journal.history(world, host, since)


def _register(world: World, servers: list[Host], agents: list[Host]) -> None:
    seed, phase = world.seed, world.phase
    ready = phase.reached(Phase.E)
    first = seed.born - timedelta(minutes=39)
    for name in namespaces(phase):
        world.objects.put(kinds.namespace(seed, name, first))
    members = {member.node: member.name for member in world.etcd[0].members}
    for index, host in enumerate([*servers, *agents]):
        server = host.machine.part is Part.CONTROL_PLANE
        created = first + timedelta(minutes=6 * index) if server else first + timedelta(minutes=28)
        pod_cidr = f"10.{64 + index // 256}.{index % 256}.0/24"
        tainted, member = server and phase.reached(Phase.D), members.get(host.name)
        node = kinds.node(
            seed, host, created, ready=ready, tainted=tainted, member=member, pod_cidr=pod_cidr
        )
        world.objects.put(node)
        world.objects.put(kinds.lease(seed, host.name, created))
        if phase.reached(Phase.E):
            world.objects.put(networks.cilium_node(seed, host, pod_cidr, created))
    _populate(world, servers, agents, first + timedelta(minutes=1))


def _populate(world: World, servers: list[Host], agents: list[Host], created: datetime) -> None:
    """What runs on the nodes, and what controls and serves it."""
    seed, phase, store = world.seed, world.phase, world.objects
    if phase.reached(Phase.E):
        store.put(cilium.config(seed, created))
    shapes = list(Workloads(seed, phase, servers, agents).shapes())
    for shape in shapes:
        item = pod(seed, shape, created)
        store.put(item)
        if phase.reached(Phase.E) and networks.on_pod_network(item) and shape.host_address:
            store.put(networks.cilium_endpoint(seed, item, shape.host_address, created))
    for item in owners(seed, shapes, created):
        store.put(item)
    for item in list(services.built_in(seed, phase, servers, created)):
        store.put(item)
        selects = item["kind"] == "Service" and "selector" in item["spec"]
        if selects and (made := services.endpoint_slice(seed, store, item, created)):
            store.put(made)
