"""Faults of etcd."""

from rke2_acceptance.lab.components.etcd.etcd import EtcdMember, build_etcd_cluster
from rke2_acceptance.lab.faults.registry import FaultError, fault, require_host
from rke2_acceptance.lab.model import actions
from rke2_acceptance.lab.model.world import World


@fault("etcd-member-down", "etcd is down on the node, but its member is still listed as `started`")
def inject_etcd_member_down(world: World, node: str) -> None:
    """Stop etcd on the node while its mirror pod stays Running."""
    actions.stop_processes(require_host(world, node), "etcd")


@fault("etcd-quorum-lost", "etcd is down on these nodes, by default on all but the first")
def inject_etcd_quorum_lost(world: World, nodes: list[str] | None = None) -> None:
    """Stop etcd on these nodes, so that lists and writes time out."""
    members = world.layout.etcd_nodes
    for name in nodes or [machine.name for machine in members[1:] or members]:
        actions.stop_processes(require_host(world, name), "etcd")


@fault(
    "etcd-learner",
    "the node's member is a learner; without `node`, a fourth member is added as one",
)
def inject_etcd_learner(world: World, node: str | None = None) -> None:
    """Make the node's member, or a new fourth member, a non-voting learner."""
    for member in _find_or_add_member(world, node):
        member.learner = True


@fault("etcd-unstarted", "a member was added and never started")
def inject_etcd_unstarted(world: World, node: str | None = None) -> None:
    """Mark a member as unstarted.

    It has no name, and `endpoint health --cluster` omits it.
    """
    for member in _find_or_add_member(world, node):
        member.started = False


@fault("etcd-extra-member", "the cluster has a fourth voting member, which is down")
def inject_etcd_extra_member(world: World) -> None:
    """Add a dead member, as if a node had left without being removed from etcd."""
    _find_or_add_member(world, None)


@fault("etcd-member-missing", "the node's member was removed, but its etcd keeps running alone")
def inject_etcd_member_missing(world: World, node: str) -> None:
    """Move the node's member to its own cluster, so that the others list one member fewer."""
    _move_to_new_cluster(world, [node], "left alone")


@fault(
    "etcd-two-clusters",
    "these nodes form a second cluster; every side lists only its own members as started",
)
def inject_etcd_two_clusters(world: World, nodes: list[str]) -> None:
    """Split the members into two healthy clusters with different IDs (rke2#2858)."""
    if world.etcd:
        _move_to_new_cluster(world, nodes, "second")


@fault(
    "etcd-split-brain",
    "these nodes run on their old database: they list all three members, under another cluster id",
)
def inject_etcd_split_brain(world: World, nodes: list[str]) -> None:
    """Move these nodes to an old cluster that still lists all three members.

    As measured on a real cluster, readyz is ok on all three nodes and only the cluster ID differs.
    """
    if world.etcd:
        _move_to_new_cluster(world, nodes, "old")
        old = world.etcd[-1] = build_etcd_cluster(world.seed, "old", world.layout.etcd_nodes)
        # A member of the old cluster on a node that left it is dead there, yet listed as started.
        for node in {member.node for member in old.members}.difference(nodes):
            old.detach_node(node)


@fault(
    "etcd-alarm",
    "etcd has an alarm (NOSPACE or CORRUPT), so every member reports that it is unhealthy",
)
def inject_etcd_alarm(world: World, alarm: str = "NOSPACE") -> None:
    """Raise the alarm in every etcd cluster. The default means that the database is full."""
    if alarm not in ("NOSPACE", "CORRUPT"):
        raise FaultError(f"`alarm` is NOSPACE or CORRUPT, not `{alarm}`")
    for cluster in world.etcd:
        cluster.alarm = alarm


def _move_to_new_cluster(world: World, nodes: list[str], key: str) -> None:
    """Remove these nodes from the first etcd cluster and form a new one from them."""
    machines = tuple(require_host(world, name).machine for name in nodes)
    for first in world.etcd[:1]:
        first.members = [member for member in first.members if member.node not in nodes]
    world.etcd.append(build_etcd_cluster(world.seed, key, machines))


def _find_or_add_member(world: World, node: str | None) -> list[EtcdMember]:
    """Return a list with the node's member, or with a new fourth member if `node` is None.

    The list is empty if there is no cluster yet.
    """
    if not world.etcd:
        return []
    cluster = world.etcd[0]
    if node is not None:
        return cluster.list_members_on(require_host(world, node).name)
    number = world.seed.derive_integer("etcd", "stranger", str(cluster.id))
    name = f"rke-cp04-{world.seed.derive_hex('stranger', digits=8)}"
    cluster.members.append(EtcdMember(number, name, "rke-cp04", "10.72.0.24"))
    return cluster.members[-1:]
