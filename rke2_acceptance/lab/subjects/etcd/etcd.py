"""The etcd of the lab: members, who is alive, quorum, and clusters that split."""

from dataclasses import dataclass, field

from rke2_acceptance.lab.api.objects import Store
from rke2_acceptance.lab.model.layout import Machine
from rke2_acceptance.lab.model.seed import Seed


@dataclass(slots=True)
class Member:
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
    members: list[Member] = field(default_factory=list)
    alive: frozenset[str] = frozenset()  # set by the world from the processes that run
    alarm: str | None = None
    key: str = ""  # names it in the database of each of its members
    objects: Store | None = None  # what its API servers read; None means the world's own
    leaderless: bool = False  # an election is on, nothing is committed
    led_by: str = ""  # the node whose member leads as long as it lives
    filled: int = 0  # per cent of its quota

    def _voting(self) -> list[Member]:
        return [m for m in self.members if m.started and not m.learner and m.node in self.alive]

    @property
    def quorum(self) -> bool:
        """Whether more than half of the voters live."""
        return len(self._voting()) > sum(not member.learner for member in self.members) // 2

    @property
    def leader(self) -> Member | None:
        """The member that led before, else the first living voter, while there is quorum."""
        if not self.quorum or self.leaderless:
            return None
        return max(self._voting(), key=lambda member: member.node == self.led_by)

    def on(self, node: str) -> list[Member]:
        """The member that runs on the node, or none."""
        return [member for member in self.members if member.node == node]

    def leave(self, node: str) -> None:
        """The member on `node` runs nowhere from now on; it stays a member."""
        for member in self.on(node):
            member.node = ""


def new_cluster(seed: Seed, name: str, machines: tuple[Machine, ...]) -> EtcdCluster:
    """A healthy cluster of these machines; ids and name suffixes come from the seed."""
    members = []
    for each in machines:
        named = f"{each.name}-{seed.hex('etcd name', name, each.name, digits=8)}"
        members.append(
            Member(seed.integer("etcd", name, each.name), named, each.name, each.address)
        )
    members.sort(key=lambda member: member.id)
    term, revision = 2 + len(machines), 1200 * max(1, len(machines))
    return EtcdCluster(seed.integer("etcd", name), term, revision, members, key=name)
