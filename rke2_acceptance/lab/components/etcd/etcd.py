"""The lab's model of etcd: members, liveness, quorum and separate clusters."""

from dataclasses import dataclass, field, replace

from rke2_acceptance.cluster.inventory.access import Endpoint
from rke2_acceptance.lab.api.objects import KubeObject, ObjectStore
from rke2_acceptance.lab.model.layout import Machine
from rke2_acceptance.lab.model.seed import Seed


@dataclass(frozen=True, slots=True)
class AppliedState:
    """What a member has written to its database, up to this index of the cluster's log."""

    index: int
    objects: list[KubeObject]
    members: list[EtcdMember]
    alarm: str | None


@dataclass(slots=True)
class EtcdMember:
    """An etcd member, as one row of `etcdctl member list` shows it."""

    id: int
    name: str
    # The server that it runs on. The member is alive if etcd is running there.
    node: str
    address: str
    learner: bool = False
    # Whether it has ever published its name. A dead member stays `started`.
    started: bool = True
    # What its database holds while it is down or has no quorum. It is None while it applies writes.
    final_state: AppliedState | None = field(default=None, compare=False, repr=False)

    @property
    def peer_url(self) -> str:
        """Return the URL at which other members reach this member."""
        return f"https://{Endpoint(self.address, 2380)}"

    @property
    def client_url(self) -> str:
        """Return the URL at which clients reach this member."""
        return f"https://{Endpoint(self.address, 2379)}"


@dataclass(slots=True)
class EtcdCluster:
    """The etcd members that share one cluster ID."""

    id: int
    term: int
    revision: int
    members: list[EtcdMember] = field(default_factory=list)
    # The world sets this from the running processes.
    alive_nodes: frozenset[str] = frozenset()
    alarm: str | None = None
    # This identifies the cluster in the database of each member.
    key: str = ""
    # The objects that its API servers read. None stands for the world's own store.
    objects: ObjectStore | None = None
    # Whether an election is in progress, during which nothing is committed.
    leaderless: bool = False
    # The node whose member is the leader for as long as it is alive.
    leader_node: str = ""
    quota_used_percent: int = 0

    def _list_live_voters(self) -> list[EtcdMember]:
        """Return the voting etcd members that have started and are still running."""
        return [
            member
            for member in self.members
            if member.started and not member.learner and member.node in self.alive_nodes
        ]

    @property
    def has_quorum(self) -> bool:
        """Return whether more than half of the voting members are alive."""
        return (
            len(self._list_live_voters()) > sum(not member.learner for member in self.members) // 2
        )

    @property
    def leader(self) -> EtcdMember | None:
        """Return the previous leader, or else the first live voter.

        Return None without quorum or during an election.
        """
        if not self.has_quorum or self.leaderless:
            return None
        return max(self._list_live_voters(), key=lambda member: member.node == self.leader_node)

    def capture_state(self, store: ObjectStore) -> AppliedState:
        """Return what a member that is up to date has in its database."""
        members = [replace(member, final_state=None) for member in self.members]
        return AppliedState(store.version, store.peek_all(), members, self.alarm)

    def update_final_states(self, store: ObjectStore) -> None:
        """Let the members that can apply writes catch up, and keep the others where they are."""
        has_quorum = self.has_quorum
        for member in self.members:
            if has_quorum and member.node in self.alive_nodes:
                member.final_state = None
            elif member.final_state is None:
                member.final_state = self.capture_state(store)

    def list_members_on(self, node: str) -> list[EtcdMember]:
        """Return the members that run on the node, of which there is at most one."""
        return [member for member in self.members if member.node == node]

    def detach_node(self, node: str) -> None:
        """Mark the node's member as running nowhere, without removing it from the cluster."""
        for member in self.list_members_on(node):
            member.node = ""


def build_etcd_cluster(seed: Seed, name: str, machines: tuple[Machine, ...]) -> EtcdCluster:
    """Return a healthy etcd cluster of these machines, with reproducible IDs and names."""
    members = []
    for machine in machines:
        member_name = f"{machine.name}-{seed.derive_hex('etcd name', name, machine.name, digits=8)}"
        members.append(
            EtcdMember(
                seed.derive_integer("etcd", name, machine.name),
                member_name,
                machine.name,
                machine.address,
            )
        )
    members.sort(key=lambda member: member.id)
    term, revision = 2 + len(machines), 1200 * max(1, len(machines))
    cluster_id = seed.derive_integer("etcd", name)
    # The leader affects which server C.6 stops, so it must not depend on the seed.
    leader = machines[0].name if machines else ""
    return EtcdCluster(cluster_id, term, revision, members, key=name, leader_node=leader)
