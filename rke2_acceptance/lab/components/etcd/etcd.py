"""The etcd of the lab: members, who is alive, quorum, and clusters that split."""

from dataclasses import dataclass, field

from rke2_acceptance.lab.api.objects import ObjectStore
from rke2_acceptance.lab.model.layout import Machine
from rke2_acceptance.lab.model.seed import Seed


@dataclass(slots=True)
class EtcdMember:
    """One row of `member list`."""

    id: int
    name: str
    node: str  # the control plane it runs on; its process decides whether it is alive
    address: str
    learner: bool = False
    started: bool = True  # it has published its name once; a dead member stays `started`

    @property
    def peer_url(self) -> str:
        """Where other members reach it."""
        return f"https://{self.address}:2380"

    @property
    def client_url(self) -> str:
        """Where clients reach it."""
        return f"https://{self.address}:2379"


@dataclass(slots=True)
class EtcdCluster:
    """Members under one cluster id."""

    id: int
    term: int
    revision: int
    members: list[EtcdMember] = field(default_factory=list)
    alive_nodes: frozenset[str] = frozenset()  # set by the world from the processes that run
    alarm: str | None = None
    key: str = ""  # names it in the database of each of its members
    objects: ObjectStore | None = None  # what its API servers read; None means the world's own
    leaderless: bool = False  # an election is on, nothing is committed
    leader_node: str = ""  # the node whose member leads as long as it lives
    quota_used_percent: int = 0  # per cent of its quota

    def _list_live_voters(self) -> list[EtcdMember]:
        return [
            m for m in self.members if m.started and not m.learner and m.node in self.alive_nodes
        ]

    @property
    def has_quorum(self) -> bool:
        """Whether more than half of the voters live."""
        return (
            len(self._list_live_voters()) > sum(not member.learner for member in self.members) // 2
        )

    @property
    def leader(self) -> EtcdMember | None:
        """The member that led before, else the first living voter, while there is quorum."""
        if not self.has_quorum or self.leaderless:
            return None
        return max(self._list_live_voters(), key=lambda member: member.node == self.leader_node)

    def list_members_on(self, node: str) -> list[EtcdMember]:
        """The member that runs on the node, or none."""
        return [member for member in self.members if member.node == node]

    def detach_node(self, node: str) -> None:
        """The member on `node` runs nowhere from now on; it stays a member."""
        for member in self.list_members_on(node):
            member.node = ""


def build_etcd_cluster(seed: Seed, name: str, machines: tuple[Machine, ...]) -> EtcdCluster:
    """A healthy cluster of these machines; ids and name suffixes come from the seed."""
    members = []
    for each in machines:
        named = f"{each.name}-{seed.derive_hex('etcd name', name, each.name, digits=8)}"
        members.append(
            EtcdMember(seed.derive_integer("etcd", name, each.name), named, each.name, each.address)
        )
    members.sort(key=lambda member: member.id)
    term, revision = 2 + len(machines), 1200 * max(1, len(machines))
    return EtcdCluster(seed.derive_integer("etcd", name), term, revision, members, key=name)
