"""What the suite has observed of the nodes during a restore. These are plain values."""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime
from typing import Final

from rke2_acceptance.cluster.inventory.access import Rke2Paths
from rke2_acceptance.cluster.inventory.cluster import Role
from rke2_acceptance.components.nodes.rke2_config import CONFIG_PATH
from rke2_acceptance.operations.restore.attempt import Attempt
lazy from rke2_acceptance.cluster.inventory.cluster import Node
lazy from rke2_acceptance.components.backup.member_database import DatabasePosition
lazy from rke2_acceptance.components.nodes.api import Readyz
lazy from rke2_acceptance.components.nodes.setting_values import TokenDigest
lazy from rke2_acceptance.operations.diagnosis.examination.failed_start import FailedStart

MEMBER_SIGN_PREFIX: Final = "member "
"""It begins the one of a server's `reset_signs` that has the name of its etcd member."""


@dataclass(frozen=True, slots=True)
class AttemptRecord:
    """What a node has recorded about its latest restore. `Attempt` describes the fields."""

    id: str = ""
    server: str = ""
    digest: str = ""
    version: str = ""
    replaces: tuple[str, ...] = ()

    def to_attempt(self) -> Attempt:
        """Return an attempt that has only what the node has recorded."""
        return Attempt(
            id=self.id,
            server=self.server,
            digest=self.digest,
            version=self.version,
            replaces=self.replaces,
        )


@dataclass(frozen=True, slots=True)
class HistoryEntry:
    """One of all the restores that a server has taken part in, with the files that it has left."""

    record: AttemptRecord
    markers: frozenset[str]

    @property
    def has_reset(self) -> bool:
        """Return whether the server knows that this restore's reset has begun."""
        return not self.markers.isdisjoint({"reset", "started"})

    @property
    def is_over(self) -> bool:
        """Return whether it has ended. Release 0.4.0 recorded only the removal of the guard."""
        return ("is_over" if "shared.json" in self.markers else "closed") in self.markers


@dataclass(frozen=True, slots=True)
class EtcdMember:
    """A member as etcd lists it.

    Attributes:
        node: Its node, or "" if the inventory does not have it.
        has_restored_id: Whether it has the ID that every restore on its node gives it.
        address: The host of its peer URL, or "" unless that is safe in a command.
    """

    id: int
    name: str
    node: str
    is_learner: bool = False
    has_restored_id: bool = False
    address: str = ""


@dataclass(frozen=True, slots=True)
class NodeSettings:
    """The settings with which RKE2 would start on a node.

    Attributes:
        server_url: The effective value of `server`.
        server_origin: Where that value is set.
        has_server_drop_in: Whether the restore's own file for `server` exists.
        joins_by_itself: Whether `server` is set without that file.
        token: The token in the configuration.
        stored_token: The token that a server wrote at its last start.
        error: Why the settings could not be read.
    """

    config_file: str = CONFIG_PATH
    snapshot_directory: str = ""
    server_url: str = ""
    server_origin: str = ""
    has_server_drop_in: bool = False
    joins_by_itself: bool = False
    token: TokenDigest | None = None
    stored_token: TokenDigest | None = None
    error: str = ""


@dataclass(frozen=True, slots=True)
class NodeState:
    """The state of one node.

    Attributes:
        machine: Its machine ID and its host name.
        markers: The files that the steps of its latest attempt have left. See `node.sh`.
        marker_times: When each was written, in seconds on the node's clock, as is `clock`.
        answers: For each marker that says that another etcd answered the step `reset`, the name
            of that server. It is "" if the inventory does not have the address.
        shared: A server's copy of what operators have decided about that attempt.
        reset_signs: The reset flag, the databases that resets have moved, and the member's name.
        endangered_mounts: The mounts that rke2-killall.sh could remove, if the node is to run it.
        has_guard: Whether the start guard is on the disk and systemd has loaded it.
        is_busy: Whether one of those steps is running.
        files: Which of a few paths below the `server` directory exist.
        preserved: The databases that were moved aside, by whatever means.
        drill_markers: The markers of a restore drill that has not finished.
        unsealed_runs: The runs of that drill whose mark on this server is unused.
        has_drill_guard: Whether the server has that drill's drop-in.
        seal_age: The seconds since a mark of that drill was changed, as its start does.
        has_kubelet_certificate: Whether an agent has one, which it gets when it first joins.
        database_age: The seconds since RKE2 named the etcd member, when it created the database.
        reset_age: The seconds since the reset began.
        started_at: When the printed start was run, in seconds on the node's clock.
        start_age: The seconds since the latest printed start or boot.
        run_age: The seconds for which RKE2's present process has been starting, if it is.
        failed_start: Why RKE2 has exited, if systemd has restarted it and it is not up yet.
        restart_round: Its latest round of restarts. The scripts of 0.4.0 and 0.5.0 record none.
        uid: The UID of kube-system according to the node's own API server.
    """

    node: Node
    machine: str = ""
    paths: Rke2Paths = field(default_factory=Rke2Paths)
    settings: NodeSettings = field(default_factory=NodeSettings)
    record: AttemptRecord = field(default_factory=AttemptRecord)
    markers: frozenset[str] = frozenset()
    marker_times: Mapping[str, int] = field(default_factory=dict)
    clock: int = 0
    answers: Mapping[str, str] = field(default_factory=dict)
    shared: Attempt | None = None
    history: tuple[HistoryEntry, ...] = ()
    reset_signs: tuple[str, ...] = ()
    endangered_mounts: tuple[str, ...] = ()
    has_guard: bool = False
    is_busy: bool = False
    unit_state: str = ""
    has_listeners: bool = False
    version: str = ""
    version_before: str = ""
    volumes: tuple[str, ...] = ()
    files: frozenset[str] = frozenset()
    preserved: tuple[str, ...] = ()
    drill_markers: tuple[str, ...] = ()
    unsealed_runs: tuple[str, ...] = ()
    has_drill_guard: bool = False
    seal_age: int = 0
    has_kubelet_certificate: bool = False
    bootstrap_digests: Mapping[str, str] = field(default_factory=dict, repr=False)
    saved_digest: str = ""
    uploaded_digest: str = ""
    running_reset: str = ""
    database_age: int | None = None
    reset_age: int = 0
    reset_status: int | None = None
    started_at: int = 0
    start_age: int = 0
    run_age: int | None = None
    failed_start: FailedStart | None = None
    restart_round: int | None = None
    members: tuple[EtcdMember, ...] = ()
    readyz: Readyz | None = None
    uid: str = ""

    @property
    def name(self) -> str:
        """Return the node's name."""
        return self.node.name

    @property
    def is_server(self) -> bool:
        """Return whether the node runs rke2-server."""
        return self.node.role is Role.CONTROL_PLANE

    @property
    def member_name(self) -> str:
        """Return the name that RKE2 has stored for the server's etcd member, or ""."""
        for sign in self.reset_signs:
            if sign.startswith(MEMBER_SIGN_PREFIX):
                return sign.removeprefix(MEMBER_SIGN_PREFIX)
        return ""

    @property
    def has_open_attempt(self) -> bool:
        """Return whether a restore has begun on the node and has not ended there."""
        return bool(self.record.id) and "closed" not in self.markers

    @property
    def has_old_script(self) -> bool:
        """Return whether the node's latest attempt has only the steps of release 0.4.0."""
        return bool(self.record.id) and "procedure" not in self.markers

    @property
    def is_held(self) -> bool:
        """Return whether an open restore decides when the node starts."""
        return self.has_open_attempt and "enrolled" not in self.markers

    @property
    def keeps_database(self) -> bool:
        """Return whether the server has a database, in place or set aside by its latest attempt."""
        return self.has_database or f"db/etcd-before-{self.record.id}/member/wal" in self.files

    def needs_killall(self, attempt: Attempt) -> bool:
        """Return whether this attempt stops the node with rke2-killall.sh."""
        is_only_way = self.has_old_script or "needs-killall" in self.markers
        return bool(attempt.version) or (
            self.is_server and self.record.id == attempt.id and is_only_way
        )

    @property
    def is_unit_stopped(self) -> bool:
        """Return whether RKE2's unit is stopped. Its containers may still run."""
        return self.unit_state in {"inactive", "failed"}

    @property
    def is_crash_looping(self) -> bool:
        """Return whether RKE2 exits with the same error at every start."""
        return self.failed_start is not None and self.failed_start.is_loop

    @property
    def has_database(self) -> bool:
        """Return whether RKE2 would start the server as an existing etcd member."""
        return "db/etcd/member/wal" in self.files

    @property
    def is_api_ready(self) -> bool:
        """Return whether the node's own API server is ready."""
        return self.readyz is not None and self.readyz.ready

    @property
    def voters(self) -> frozenset[str]:
        """Return the nodes that have a started, voting member according to this node's etcd."""
        return frozenset(
            member.node for member in self.members if member.name and not member.is_learner
        )


@dataclass(frozen=True, slots=True)
class ResetResult:
    """How a reset ended.

    Attributes:
        failure: The finding about its failure, or "" if it succeeded.
        is_fully_restored: Whether the snapshot is in place, and only the startup failed.
    """

    failure: str
    is_fully_restored: bool


@dataclass(frozen=True, slots=True)
class RestoredObjects:
    """What needs attention in the restored API.

    Attributes:
        unheld_plans: The Plans that could upgrade a node again after a rollback.
        rejected_nodes: The nodes whose password is not the one in the snapshot.
        absent_nodes: The Nodes that came back with the snapshot, but whose machines are gone.
    """

    unheld_plans: tuple[str, ...] = ()
    rejected_nodes: tuple[str, ...] = ()
    absent_nodes: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Observation:
    """Everything on which the choice of the next action depends.

    Attributes:
        nodes: The nodes that have answered and are not declared off, by name.
        unreachable: For each node whose state is not known, the reason.
        unreachable_agents: The same for the agents, if the restore can go on without them.
        unjoined_agents: The agents that have never joined, and that the restore leaves alone.
        registration: For each waiting agent, the registration addresses that answer it.
        answering: For each server that is declared off but answers, who has reached it.
        off_servers: The states of those servers. They are read once a restored etcd has started.
        unreadable_off_servers: For each of them that could not be read, the reason.
        recorded_members: The members in the restored server's database, if its etcd is not running.
        saved: The servers whose archive is on the workstation, with the digest that they report.
        reset: The result of the reset, from its end until its server is started.
        objects: None until the restored API has answered.
        positions: How far each server's database has come. Only `--keep-data` reads that.
        unreadable_databases: For each database whose position could not be read, the reason.
    """

    now: datetime
    nodes: Mapping[str, NodeState]
    unreachable: Mapping[str, str] = field(default_factory=dict)
    answering: Mapping[str, str] = field(default_factory=dict)
    saved: frozenset[str] = frozenset()
    reset: ResetResult | None = None
    objects: RestoredObjects | None = None
    unreachable_agents: Mapping[str, str] = field(default_factory=dict)
    registration: Mapping[str, frozenset[str]] = field(default_factory=dict)
    positions: Mapping[str, DatabasePosition] = field(default_factory=dict)
    unreadable_databases: Mapping[str, str] = field(default_factory=dict)
    off_servers: Mapping[str, NodeState] = field(default_factory=dict)
    unreadable_off_servers: Mapping[str, str] = field(default_factory=dict)
    recorded_members: tuple[EtcdMember, ...] = ()
    unjoined_agents: tuple[str, ...] = ()

    def without_unjoined_agents(self, attempt: Attempt) -> Observation:
        """Return the observation without the agents that a start would add to the cluster."""
        unjoined = [
            name
            for name, state in self.nodes.items()
            if name in attempt.agents_without_node and not state.has_open_attempt
            if state.is_unit_stopped and not state.has_kubelet_certificate
        ]
        nodes = {name: state for name, state in self.nodes.items() if name not in unjoined}
        return replace(self, nodes=nodes, unjoined_agents=(*self.unjoined_agents, *unjoined))

    @property
    def servers(self) -> list[NodeState]:
        """Return the states of the servers, in the inventory's order."""
        return [state for state in self.nodes.values() if state.is_server]

    @property
    def history(self) -> list[HistoryEntry]:
        """Return what each server has kept of each restore."""
        return [entry for state in self.servers for entry in state.history]

    def reaches_own_server(self, agent: NodeState) -> bool:
        """Return whether the registration address in the agent's settings answers it."""
        return agent.settings.server_url in self.registration.get(agent.name, ())

    def list_unmarked(self, attempt_id: str, *markers: str) -> list[NodeState]:
        """Return the nodes that have none of these markers of the attempt."""
        return [
            state
            for state in self.nodes.values()
            if state.record.id != attempt_id or state.markers.isdisjoint(markers)
        ]

    def list_marked(self, attempt_id: str, marker: str) -> list[NodeState]:
        """Return the nodes on which a step of this attempt has left the marker."""
        return [
            state
            for state in self.nodes.values()
            if state.record.id == attempt_id and marker in state.markers
        ]

    def find_api_server(self, uid: str) -> NodeState | None:
        """Return a server whose API is ready and serves the cluster with this UID."""
        serving = (state for state in self.servers if state.is_api_ready and state.uid == uid)
        return next(serving, None)
