"""The state of the whole lab cluster, and what follows from it.

Commands and API calls read this state and change it: a stopped keepalived moves the VIP, a dead
etcd member makes its own API not ready. Answers are never canned (contract: design, section 4).
"""

from __future__ import annotations

from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from enum import Enum, auto
from typing import TYPE_CHECKING, Protocol

from rke2_acceptance.lab.cluster.kubelet.containers import ContainerRuntime
from rke2_acceptance.lab.components.argocd.state import ArgoCdState
from rke2_acceptance.lab.components.ceph.network import CephLan, is_ceph_address, is_gateway
from rke2_acceptance.lab.components.ceph.storage import StorageState
from rke2_acceptance.lab.components.cilium.cilium import HUBBLE_PORT, CiliumState, is_hubble_serving
from rke2_acceptance.lab.components.cilium.connectivity import ConnectivityFaults
from rke2_acceptance.lab.components.cilium.flows import FlowState
from rke2_acceptance.lab.components.nodes import node_heartbeat
from rke2_acceptance.lab.components.nodes.controllers import NodeControllers
from rke2_acceptance.lab.components.preconditions.bastion_state import BastionState
from rke2_acceptance.lab.components.preconditions.proxmox import ProxmoxState
from rke2_acceptance.lab.components.vip.election import VipElection
from rke2_acceptance.lab.model import layout
from rke2_acceptance.lab.model.delays import Delays
from rke2_acceptance.lab.model.host import Host, LinkState, SshdState
from rke2_acceptance.lab.model.injected_faults import InjectedFaults
from rke2_acceptance.lab.model.timeline import Timeline

if TYPE_CHECKING:
    from collections.abc import Callable

    from rke2_acceptance.lab.api.objects import ObjectStore
    from rke2_acceptance.lab.api.rules import ApiFaultRule
    from rke2_acceptance.lab.cluster.pod_index import PodIndex
    from rke2_acceptance.lab.cluster.work_queue import WorkQueue
    from rke2_acceptance.lab.command_log import CommandLog
    from rke2_acceptance.lab.components.etcd.etcd import EtcdCluster
    from rke2_acceptance.lab.model.layout import Layout
    from rke2_acceptance.lab.model.phase import Phase
    from rke2_acceptance.lab.model.pki import Pki
    from rke2_acceptance.lab.model.seed import Seed
    from rke2_acceptance.lab.replies import CannedReply, PendingLinkCut, StderrNoise

KEEPALIVED_UNIT = "keepalived.service"
SERVER_UNIT = "rke2-server.service"
AGENT_UNIT = "rke2-agent.service"

SSH_PORT = 22
API_PORT = 6443
SUPERVISOR_PORT = 9345

# Which process listens on which port of a node.
PROCESS_BY_PORT = {
    API_PORT: "kube-apiserver",
    SUPERVISOR_PORT: "supervisor",
    2379: "etcd",
    2380: "etcd",
    10250: "kubelet",
}


class TcpOutcome(Enum):
    """What a TCP connection attempt meets."""

    OPEN = auto()
    REFUSED = auto()
    NO_ROUTE = auto()
    DROPPED = auto()


@dataclass(frozen=True, slots=True)
class ConnectionAttempt:
    """Where a connection attempt ended; `host` is set when a machine answered, also with RST."""

    outcome: TcpOutcome
    host: Host | None = None


class ClusterControllers(Protocol):
    """The scheduler, kubelets and controllers. `ClusterManager` implements this protocol."""

    work_queue: WorkQueue
    pod_index: PodIndex
    pullable_images: set[str]
    terminated_pod_uids: set[str]
    deferred_kubelet_steps: dict[str, list[Callable[[], None]]]

    def start(self, world: World) -> None:
        """Start reacting to changes of the world's objects."""

    def resume_kubelet(self, host: Host) -> None:
        """Let the host's kubelet catch up once it can reach the API again."""


@dataclass(slots=True)
class World:
    """Everything the lab knows."""

    seed: Seed
    layout: Layout
    phase: Phase
    hosts: dict[str, Host]
    # One cluster in health; a split makes more. Every control plane belongs to one.
    etcd: list[EtcdCluster]
    objects: ObjectStore
    pki: Pki
    cluster: ClusterControllers  # scheduler, kubelets and controllers of the Kubernetes objects
    # Holders that a fault decrees whatever the election says.
    vip_override: tuple[str, ...] | None = None
    # Wire-level answers that come before the model's.
    replies: list[CannedReply] = field(default_factory=list)
    # New connections the bastion still takes; None is no limit.
    bastion_connections_remaining: int | None = None
    bastion_resets: bool = False
    admin_expired: bool = False  # the admin certificate in every rke2.yaml is out of date
    lost_ping_count: int = 0  # how many pings to the VIP are lost, whoever sends them
    # What commands print on stderr beside their answers.
    stderr_noises: list[StderrNoise] = field(default_factory=list)
    # Links that break when a command has done its work.
    pending_link_cuts: list[PendingLinkCut] = field(default_factory=list)
    # What is wrong with single requests to the API.
    api_rules: list[ApiFaultRule] = field(default_factory=list)
    # Limits of the inventory that a fault or a scenario changes.
    limits: dict[str, float] = field(default_factory=dict)
    delays: Delays = field(default_factory=Delays)
    timeline: Timeline = field(default_factory=Timeline)
    election: VipElection = field(default_factory=VipElection)
    controllers: NodeControllers = field(default_factory=NodeControllers)
    # What goes wrong when something is changed, not before.
    faults: InjectedFaults = field(default_factory=InjectedFaults)
    # What runs in pods, and what it has printed.
    containers: ContainerRuntime = field(default_factory=ContainerRuntime)
    # Where what the lab does not know is recorded when no command waits for it.
    log: CommandLog | None = None
    serial: int = 0  # counts what came to be after the build, so that it gets names of its own
    flows: FlowState = field(default_factory=FlowState)  # what passed between pods, for Hubble
    cilium: CiliumState = field(default_factory=CiliumState)  # what faults have done to Cilium
    # What lies on ops01 and is more than files.
    operations: BastionState = field(default_factory=BastionState)
    # What the next connectivity tests find, by decree.
    connectivity: ConnectivityFaults = field(default_factory=ConnectivityFaults)
    ceph_lan: CephLan = field(default_factory=CephLan)  # the network beyond the gateway
    # The storage beyond the nodes, and Secrets as etcd keeps them.
    storage: StorageState = field(default_factory=StorageState)
    gitops: ArgoCdState = field(default_factory=ArgoCdState)  # what Argo CD does
    proxmox: ProxmoxState = field(
        default_factory=ProxmoxState
    )  # the VMs as their Proxmox nodes know them

    def start(self) -> None:
        """Let time pass: from now on, consequences take as long as `pace` says."""
        self.timeline.start()
        for host in self.hosts.values():
            host.files.clock = lambda host=host: self.now(host).timestamp()
        self.controllers.start(self)
        self.cluster.start(self)
        self.election.start(self)
        self.timeline.watch(lambda: self.controllers.reconcile(self))
        self.timeline.watch(lambda: self.election.reconcile(self))

    @property
    def bastion(self) -> Host:
        """The host with the public address."""
        return self.hosts[self.layout.bastion.name]

    @property
    def control_planes(self) -> list[Host]:
        """The control planes, applied or not."""
        return [self.hosts[machine.name] for machine in self.layout.control_planes]

    @property
    def first_control_plane(self) -> Host:
        """The one that bootstraps."""
        return self.control_planes[0]

    def now(self, host: Host | None = None) -> datetime:
        """The time on that host's clock."""
        return datetime.now(UTC) + timedelta(seconds=host.clock_offset if host else 0.0)

    def next_serial(self) -> str:
        """A number that nothing in this world has had, to derive a name or UID from."""
        self.serial += 1
        return str(self.serial)

    def get_etcd_cluster(self, host: Host) -> EtcdCluster | None:
        """The etcd cluster whose member runs, or ran, on that host."""
        for cluster in self.etcd:
            if any(member.node == host.name for member in cluster.members):
                return self.refresh_live_members(cluster)
        return None

    def refresh_live_members(self, cluster: EtcdCluster) -> EtcdCluster:
        """The cluster, knowing which of its members run now."""
        cluster.alive_nodes = frozenset(
            host.name
            for host in self.control_planes
            if "etcd" in host.processes and host.link is LinkState.UP
        )
        return cluster

    def get_cluster_store(self, cluster: EtcdCluster) -> ObjectStore:
        """The objects in that cluster: its own, else the world's."""
        store = self.objects if cluster.objects is None else cluster.objects
        if not store.read_hooks:
            node_heartbeat.register_heartbeat_views(self, store)
        return store

    def get_host_store(self, host: Host) -> ObjectStore:
        """The objects as the API of that control plane reads them from its own etcd."""
        cluster = self.get_etcd_cluster(host)
        return self.objects if cluster is None else self.get_cluster_store(cluster)

    def is_api_ready(self, host: Host) -> bool:
        """Whether the host's own API says `ok`: it needs its own etcd member and quorum."""
        return (
            "kube-apiserver" in host.processes
            and not host.api_hangs
            and self.is_etcd_available(host)
        )

    def is_etcd_available(self, host: Host) -> bool:
        """Whether the member on that host can commit."""
        cluster = self.get_etcd_cluster(host) if "etcd" in host.processes else None
        return cluster is not None and cluster.has_quorum and not cluster.leaderless

    def is_vip_check_passing(self, host: Host) -> bool:
        """Whether keepalived's check script succeeds there (runbook, phase B)."""
        return self.is_api_ready(host) and "supervisor" in host.processes

    def list_vip_holders(self) -> list[Host]:
        """The control planes with the VIP on an interface, by keepalived's own rules."""
        if self.vip_override is not None:
            return [self.hosts[name] for name in self.vip_override]
        masters = self.election.get_masters(self)
        return [host for host in self.control_planes if host.has_stale_vip or host.name in masters]

    def has_vip(self, host: Host) -> bool:
        """Whether the VIP is on one of the host's interfaces."""
        return any(holder is host for holder in self.list_vip_holders())

    def find_host_by_address(self, address: str, source: Host) -> Host | None:
        """The machine that answers ARP for an address, as `source` would see it."""
        if address == layout.VIP:
            holders = [host for host in self.list_vip_holders() if host.link is LinkState.UP]
            return source if source in holders else next(iter(holders), None)
        for host in self.hosts.values():
            if address in (host.machine.address, *(extra.address for extra in host.addresses)):
                return host
        return None

    def connect(self, source: Host, address: str, port: int) -> ConnectionAttempt:
        """What a TCP connection from `source` meets."""
        local = address.startswith("127.")
        if not local and is_ceph_address(address):
            return self._connect_to_ceph_monitor(source, address, port)
        host = source if local else self.find_host_by_address(address, source)
        if host is None or (host.link is LinkState.DOWN and host is not source):
            return ConnectionAttempt(TcpOutcome.NO_ROUTE)
        drops = host.link is LinkState.DROPPED or (host.name, port) in self.cilium.dropped_ports
        if drops and host is not source:
            return ConnectionAttempt(TcpOutcome.DROPPED, host)
        return ConnectionAttempt(
            TcpOutcome.OPEN if self.is_listening(host, port) else TcpOutcome.REFUSED, host
        )

    def _connect_to_ceph_monitor(self, source: Host, address: str, port: int) -> ConnectionAttempt:
        if not self.ceph_lan.can_reach_monitor(self, source, address):
            on_link = is_gateway(source) and self.ceph_lan.has_interface
            return ConnectionAttempt(TcpOutcome.NO_ROUTE if on_link else TcpOutcome.DROPPED)
        open_ = port in self.ceph_lan.monitor_ports[address]
        return ConnectionAttempt(TcpOutcome.OPEN if open_ else TcpOutcome.REFUSED)

    def is_listening(self, host: Host, port: int) -> bool:
        """Whether something accepts on that port of the host."""
        if port == SSH_PORT:
            return host.ssh is not SshdState.REFUSED
        if port == HUBBLE_PORT:
            return is_hubble_serving(self, host)
        return PROCESS_BY_PORT.get(port, "") in host.processes


class WorldProvider(Protocol):
    """Who holds the world; it is another one after each phase that is applied."""

    world: World
