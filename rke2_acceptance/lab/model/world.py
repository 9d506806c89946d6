"""The state of the whole simulated cluster, and the behaviour that follows from it.

Commands and API calls read and change this state: stopping keepalived moves the VIP, and a dead
etcd member makes its node's API not ready. Responses are computed from the state, not canned.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from enum import Enum, auto
from typing import Protocol

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.lab.cluster import networking
from rke2_acceptance.lab.cluster.containers import ContainerRuntime
from rke2_acceptance.lab.components.argocd.state import ArgoCdState
from rke2_acceptance.lab.components.ceph.network import CephLan, is_ceph_address, is_gateway
from rke2_acceptance.lab.components.ceph.storage import StorageState
from rke2_acceptance.lab.components.cilium.cilium import HUBBLE_PORT, CiliumState, is_hubble_serving
from rke2_acceptance.lab.components.cilium.traffic import ConnectivityFaults, FlowState
from rke2_acceptance.lab.components.network.state import PodNetwork
from rke2_acceptance.lab.components.nodes import controllers
from rke2_acceptance.lab.components.nodes.controllers import NodeControllers
from rke2_acceptance.lab.components.preconditions.bastion_state import BastionState
from rke2_acceptance.lab.components.preconditions.proxmox import ProxmoxState
from rke2_acceptance.lab.components.rolls.state import (
    MaintenanceState,
    RollState,
    UpgradeControllerState,
)
from rke2_acceptance.lab.components.vip.election import VipElection
from rke2_acceptance.lab.model.host import Host, LinkState, SshdState
from rke2_acceptance.lab.model.injected_faults import InjectedFaults
from rke2_acceptance.lab.model.layout import normalize_ip_address
from rke2_acceptance.lab.model.timeline import Delays, Timeline
lazy from rke2_acceptance.lab.api.objects import ObjectStore
lazy from rke2_acceptance.lab.api.rules import ApiFaultRule
lazy from rke2_acceptance.lab.cluster.pod_index import PodIndex
lazy from rke2_acceptance.lab.cluster.work_queue import WorkQueue
lazy from rke2_acceptance.lab.command_log import CommandLog
lazy from rke2_acceptance.lab.components.etcd.etcd import EtcdCluster
lazy from rke2_acceptance.lab.model.layout import Layout
lazy from rke2_acceptance.lab.model.phase import Phase
lazy from rke2_acceptance.lab.model.pki import Pki
lazy from rke2_acceptance.lab.model.seed import Seed
lazy from rke2_acceptance.lab.replies import CannedReply, PendingLinkCut, StderrNoise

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
    """The outcome of a TCP connection attempt."""

    OPEN = auto()
    REFUSED = auto()
    NO_ROUTE = auto()
    DROPPED = auto()


_TCP_OUTCOMES = {
    networking.PodConnectionOutcome.SERVED: TcpOutcome.OPEN,
    networking.PodConnectionOutcome.REFUSED: TcpOutcome.REFUSED,
    networking.PodConnectionOutcome.DROPPED: TcpOutcome.DROPPED,
}


@dataclass(frozen=True, slots=True)
class ConnectionAttempt:
    """The result of a connection attempt. `host` is the machine that it reaches, if any."""

    outcome: TcpOutcome
    host: Host | None = None
    # The port on that machine, which a load balancer may have translated.
    port: int = 0


class ClusterControllers(Protocol):
    """The scheduler, kubelets and controllers. `ClusterManager` implements this protocol."""

    work_queue: WorkQueue
    pod_index: PodIndex
    pullable_images: set[str]
    terminated_pod_uids: set[str]
    deferred_kubelet_steps: dict[str, list[Callable[[], None]]]

    def start(self, world: World) -> None:
        """Start reacting to changes of the simulated cluster's Kubernetes objects."""

    def resume_kubelet(self, host: Host) -> None:
        """Let the host's kubelet catch up once it can reach the API again."""


@dataclass(slots=True)
class World:
    """The complete state of the lab."""

    seed: Seed
    layout: Layout
    phase: Phase
    hosts: dict[str, Host]
    # A healthy world has one etcd cluster, and a split brain has more. Every server
    # belongs to one.
    etcd: list[EtcdCluster]
    objects: ObjectStore
    pki: Pki
    # The simulated Kubernetes scheduler, kubelets and controllers.
    cluster: ClusterControllers
    # VIP holders that a fault sets regardless of the election.
    vip_override: tuple[str, ...] | None = None
    # Canned replies, which take precedence over the simulation.
    replies: list[CannedReply] = field(default_factory=list)
    # Functions that get the host and the line of each command or API request that has succeeded.
    triggers: list[Callable[[str, str], None]] = field(default_factory=list)
    # How many more connections the bastion accepts. None means no limit.
    bastion_connections_remaining: int | None = None
    bastion_resets: bool = False
    # Whether the admin certificate in every rke2.yaml has expired.
    admin_expired: bool = False
    # The number of pings to the VIP that are lost, regardless of the sender.
    lost_ping_count: int = 0
    # Extra text that commands print on stderr.
    stderr_noises: list[StderrNoise] = field(default_factory=list)
    # Connections that drop after a command has run.
    pending_link_cuts: list[PendingLinkCut] = field(default_factory=list)
    # Faults in individual API requests.
    api_rules: list[ApiFaultRule] = field(default_factory=list)
    # Limits of the inventory that a fault or a scenario changes.
    limits: dict[str, float] = field(default_factory=dict)
    delays: Delays = field(default_factory=Delays)
    timeline: Timeline = field(default_factory=Timeline)
    election: VipElection = field(default_factory=VipElection)
    controllers: NodeControllers = field(default_factory=NodeControllers)
    # Faults that take effect on a later action.
    faults: InjectedFaults = field(default_factory=InjectedFaults)
    # The containers of all pods, with their logs.
    containers: ContainerRuntime = field(default_factory=ContainerRuntime)
    # Where background jobs record commands that the lab does not model.
    log: CommandLog | None = None
    # Counts objects created after the build, to give them unique names.
    serial: int = 0
    # The traffic between pods, for Hubble.
    flows: FlowState = field(default_factory=FlowState)
    pod_network: PodNetwork = field(default_factory=PodNetwork)
    # The changes that injected faults have made to Cilium.
    cilium: CiliumState = field(default_factory=CiliumState)
    # The bastion's state apart from its files.
    operations: BastionState = field(default_factory=BastionState)
    # The injected results of the next connectivity tests.
    connectivity: ConnectivityFaults = field(default_factory=ConnectivityFaults)
    # The Ceph network, which lies behind the gateway.
    ceph_lan: CephLan = field(default_factory=CephLan)
    # The Ceph storage, and the format in which etcd stores Secrets.
    storage: StorageState = field(default_factory=StorageState)
    gitops: ArgoCdState = field(default_factory=ArgoCdState)  # The simulated state of Argo CD.
    # The VMs as their Proxmox nodes report them.
    proxmox: ProxmoxState = field(default_factory=ProxmoxState)
    upgrade_controller: UpgradeControllerState = field(default_factory=UpgradeControllerState)
    # The progress and the faults of an upgrade or of maintenance.
    rolls: RollState = field(default_factory=RollState)
    maintenance: MaintenanceState = field(default_factory=MaintenanceState)

    def start(self) -> None:
        """Start the simulation and its controllers, after which changes take time to happen."""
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
        """Return the bastion, or the node that stands in for it."""
        return self.hosts[self.layout.admin_host.name]

    @property
    def front_door(self) -> Host:
        """Return the host whose SSH server is on loopback."""
        return self.hosts[self.layout.front_door.name]

    @property
    def control_planes(self) -> list[Host]:
        """Return the servers, including those that have not joined yet."""
        return [self.hosts[machine.name] for machine in self.layout.control_planes]

    @property
    def first_control_plane(self) -> Host:
        """Return the server that bootstraps the cluster."""
        return self.control_planes[0]

    def now(self, host: Host | None = None) -> datetime:
        """Return the current time on the host's clock, or the true time without a host."""
        return datetime.now(UTC) + timedelta(seconds=host.clock_offset if host else 0.0)

    def next_serial(self) -> str:
        """Return a new number that is unique in this simulation, for deriving a name or UID."""
        self.serial += 1
        return str(self.serial)

    def get_etcd_cluster(self, host: Host) -> EtcdCluster | None:
        """Return the etcd cluster whose member runs, or ran, on that host."""
        for cluster in self.etcd:
            if any(member.node == host.name for member in cluster.members):
                return self.refresh_live_members(cluster)
        return None

    def _get_datastore(self, host: Host) -> EtcdCluster | None:
        """Return the etcd cluster that the server uses, which is remote if it has no member."""
        if host.machine.has_etcd or not self.etcd:
            return self.get_etcd_cluster(host)
        return self.refresh_live_members(self.etcd[0])

    def refresh_live_members(self, cluster: EtcdCluster) -> EtcdCluster:
        """Update which members of the etcd cluster are running, and return the cluster."""
        cluster.alive_nodes = frozenset(
            host.name
            for host in self.control_planes
            if "etcd" in host.processes and host.link is LinkState.UP
        )
        cluster.update_final_states(self.objects if cluster.objects is None else cluster.objects)
        return cluster

    def get_cluster_store(self, cluster: EtcdCluster) -> ObjectStore:
        """Return the etcd cluster's own store of Kubernetes objects, or else the main store."""
        store = self.objects if cluster.objects is None else cluster.objects
        if not store.read_hooks:
            controllers.register_heartbeat_views(self, store)
        return store

    def run_triggers(self, host: str, line: str) -> None:
        """Apply the changes that the scenarios make after this command or API request."""
        for trigger in self.triggers:
            trigger(host, line)

    def get_host_store(self, host: Host) -> ObjectStore:
        """Return the object store that the host's API server reads from its etcd member."""
        if host.name in self.faults.stale_api_stores:
            return self.faults.stale_api_stores[host.name]
        cluster = self._get_datastore(host)
        return self.objects if cluster is None else self.get_cluster_store(cluster)

    def is_api_ready(self, host: Host) -> bool:
        """Return whether the host's API server is ready, which needs its etcd member and quorum."""
        return (
            "kube-apiserver" in host.processes
            and not host.api_hangs
            and self.is_etcd_available(host)
        )

    def is_etcd_available(self, host: Host) -> bool:
        """Return whether the etcd that the server uses is running and can commit writes."""
        if not self.layout.has(Part.ETCD):
            return True  # The datastore is outside the cluster, and the lab has no faults for it.
        if host.machine.has_etcd and "etcd" not in host.processes:
            return False
        cluster = self._get_datastore(host)
        return cluster is not None and cluster.has_quorum and not cluster.leaderless

    def is_vip_check_passing(self, host: Host) -> bool:
        """Return whether keepalived's check script succeeds on the host (runbook, phase B)."""
        return self.is_api_ready(host) and "supervisor" in host.processes

    def list_vip_holders(self) -> list[Host]:
        """Return the servers that have the VIP on an interface."""
        if self.vip_override is not None:
            return [self.hosts[name] for name in self.vip_override]
        masters = self.election.get_masters(self)
        return [host for host in self.control_planes if host.has_stale_vip or host.name in masters]

    def has_vip(self, host: Host) -> bool:
        """Return whether the VIP is on one of the host's interfaces."""
        return any(holder is host for holder in self.list_vip_holders())

    def resolve(self, name: str) -> str | None:
        """Return the simulated IP address for a name or address, or None for an unknown name."""
        return self.layout.address_by_name.get(name.lower()) or normalize_ip_address(name)

    def find_host_by_address(self, address: str, source: Host) -> Host | None:
        """Return the host that responds to ARP requests from `source` for an address, or None."""
        if address == "::1" or address.startswith("127."):
            return source
        if address == self.layout.vip:
            holders = [host for host in self.list_vip_holders() if host.link is LinkState.UP]
            return source if source in holders else next(iter(holders), None)
        for host in self.hosts.values():
            if address in (*host.machine.ip_addresses, *(item.address for item in host.addresses)):
                return host
        return None

    def connect(self, source: Host, name: str, port: int) -> ConnectionAttempt:
        """Simulate a TCP connection from `source` to a name or address, and return the result."""
        layout, address = self.layout, self.resolve(name)
        host = self.find_host_by_address(address, source) if address else None
        if host is None and address and self.is_on_ceph_network(address):
            return self._connect_to_ceph_monitor(source, address, port)
        if host is None and (to_pod := networking.connect_from_host(self, source.name, name, port)):
            return ConnectionAttempt(_TCP_OUTCOMES[to_pod])
        if host is None or (host.link is LinkState.DOWN and host is not source):
            return ConnectionAttempt(TcpOutcome.NO_ROUTE)
        drops = host.link is LinkState.DROPPED or (host.name, port) in self.cilium.dropped_ports
        if drops and host is not source:
            return ConnectionAttempt(TcpOutcome.DROPPED, host)
        if (address, port) == (layout.endpoint_address, layout.api_endpoint.port):
            port = API_PORT
        if host.machine is layout.load_balancer:
            return self._connect_to_backend(port)
        outcome = TcpOutcome.OPEN if self.is_listening(host, port) else TcpOutcome.REFUSED
        return ConnectionAttempt(outcome, host, port)

    def is_on_ceph_network(self, address: str) -> bool:
        """Return whether the cluster has Ceph and the address is in its network."""
        is_monitor = address in self.ceph_lan.monitor_ports
        return self.layout.has(Part.CEPH) and (is_monitor or is_ceph_address(address))

    def _connect_to_backend(self, port: int) -> ConnectionAttempt:
        """Pass a connection on to the first server that passes the load balancer's health check.

        If none does, use one that still accepts connections, as load balancers that fail open do.
        """
        backends = [
            host
            for host in self.control_planes
            if port in (API_PORT, SUPERVISOR_PORT)
            and host.link is LinkState.UP
            and self.is_listening(host, port)
        ]
        if not backends:
            return ConnectionAttempt(TcpOutcome.REFUSED)
        return ConnectionAttempt(TcpOutcome.OPEN, max(backends, key=self.is_api_ready), port)

    def _connect_to_ceph_monitor(self, source: Host, address: str, port: int) -> ConnectionAttempt:
        """Simulate a TCP connection from the host to a Ceph monitor and return the outcome."""
        if not self.ceph_lan.can_reach_monitor(self, source, address):
            on_link = is_gateway(source) and self.ceph_lan.has_interface
            return ConnectionAttempt(TcpOutcome.NO_ROUTE if on_link else TcpOutcome.DROPPED)
        open_ = port in self.ceph_lan.list_open_ports(address)
        return ConnectionAttempt(TcpOutcome.OPEN if open_ else TcpOutcome.REFUSED)

    def is_listening(self, host: Host, port: int) -> bool:
        """Return whether a process on the host listens on this port."""
        if port == host.machine.port:
            return host.ssh is not SshdState.REFUSED
        if port == HUBBLE_PORT:
            return is_hubble_serving(self, host)
        return PROCESS_BY_PORT.get(port, "") in host.processes


class WorldProvider(Protocol):
    """The owner of the current world, which is replaced whenever a phase is applied."""

    world: World
