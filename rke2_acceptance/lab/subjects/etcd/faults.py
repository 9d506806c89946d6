"""Faults of etcd."""

from rke2_acceptance.lab.faults.registry import FaultError, fault, host_of
from rke2_acceptance.lab.model import actions
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.subjects.etcd.etcd import Member, new_cluster


@fault("etcd-member-down", "etcd is dead on the node; its member still prints `started`")
def member_down(world: World, node: str) -> None:
    """The static pod's object stays Running."""
    actions.stop_process(host_of(world, node), "etcd")


@fault("etcd-quorum-lost", "etcd is dead on these nodes, two of three")
def quorum_lost(world: World, nodes: list[str] | None = None) -> None:
    """Lists and writes time out."""
    for name in nodes or [machine.name for machine in world.layout.control_planes[1:]]:
        actions.stop_process(host_of(world, name), "etcd")


@fault("etcd-learner", "the node's member is a learner; without a node, a fourth member is one")
def learner(world: World, node: str | None = None) -> None:
    """A member without a vote."""
    for member in _member(world, node):
        member.learner = True


@fault("etcd-unstarted", "a member was added and never started")
def unstarted(world: World, node: str | None = None) -> None:
    """Empty name; missing in `endpoint health --cluster`."""
    for member in _member(world, node):
        member.started = False


@fault("etcd-extra-member", "a fourth voting member that is dead")
def extra_member(world: World) -> None:
    """A node that left without being removed."""
    _member(world, None)


@fault("etcd-member-missing", "the node's member was removed; its process goes on alone")
def member_missing(world: World, node: str) -> None:
    """The others count one less."""
    _split_off(world, [node], "left alone")


@fault(
    "etcd-two-clusters",
    "these nodes form a second cluster; every side lists only its own members as started",
)
def two_clusters(world: World, nodes: list[str]) -> None:
    """Two cluster ids, all healthy (rke2#2858)."""
    if world.etcd:
        _split_off(world, nodes, "second")


@fault(
    "etcd-split-brain",
    "these nodes run on their old database: they list all three members, under another cluster id",
)
def split_brain(world: World, nodes: list[str]) -> None:
    """All three readyz say ok; only the cluster id differs (measured: real-run 13)."""
    if world.etcd:
        _split_off(world, nodes, "old")
        old = world.etcd[-1] = new_cluster(world.seed, "old", world.layout.control_planes)
        # A member of the old cluster on a node that left it is dead there, yet listed as started.
        for node in {member.node for member in old.members}.difference(nodes):
            old.leave(node)


@fault("etcd-alarm", "etcd has an alarm (NOSPACE, CORRUPT): health is false everywhere")
def alarm(world: World, alarm: str = "NOSPACE") -> None:
    """The database is full."""
    if alarm not in ("NOSPACE", "CORRUPT"):
        raise FaultError(f"`alarm` is NOSPACE or CORRUPT, not `{alarm}`")
    for cluster in world.etcd:
        cluster.alarm = alarm


def _split_off(world: World, nodes: list[str], key: str) -> None:
    machines = tuple(host_of(world, name).machine for name in nodes)
    for first in world.etcd[:1]:
        first.members = [member for member in first.members if member.node not in nodes]
    world.etcd.append(new_cluster(world.seed, key, machines))


def _member(world: World, node: str | None) -> list[Member]:
    """The node's member, or a fourth one that is added; none before there is a cluster."""
    if not world.etcd:
        return []
    cluster = world.etcd[0]
    if node is not None:
        return cluster.on(host_of(world, node).name)
    number = world.seed.integer("etcd", "stranger", str(cluster.id))
    name = f"rke-cp04-{world.seed.hex('stranger', digits=8)}"
    cluster.members.append(Member(number, name, "rke-cp04", "10.72.0.24"))
    return cluster.members[-1:]
