"""What etcd's leader and the controllers do about members and nodes that come and go."""

from __future__ import annotations

from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from rke2_acceptance.lab.api.kinds import stamp
from rke2_acceptance.lab.cluster import nodes

if TYPE_CHECKING:
    from rke2_acceptance.lab.api.objects import Object
    from rke2_acceptance.lab.model.host import Host
    from rke2_acceptance.lab.model.world import World
    from rke2_acceptance.lab.subjects.etcd.etcd import EtcdCluster


@dataclass(slots=True)
class Controllers:
    """Writes only changes: what a scenario put there stays until the state behind it changes.

    `returning` are machines that have booted, whose nodes are brought back elsewhere.
    """

    returning: set[str] = field(default_factory=set)
    _standings: dict[tuple[str, str], tuple[str, str]] = field(default_factory=dict)
    _posting: dict[tuple[str, str], bool] = field(default_factory=dict)
    _before: dict[tuple[str, str], Object] = field(default_factory=dict)
    _speaking: dict[str, bool] = field(default_factory=dict)
    _due: set[tuple[str, ...]] = field(default_factory=set)

    def begin(self, world: World) -> None:
        """Take the present state as written, and the present leaders as elected."""
        for cluster in world.etcd:
            leader = world.with_life(cluster).leader
            if cluster.led_by not in cluster.alive:
                cluster.led_by = leader.node if leader else ""
            for host in world.control_planes:
                self._standings[cluster.key, host.name] = _standing(cluster, host)
            self._posting |= {(cluster.key, name): host.posts for name, host in world.hosts.items()}
        self._speaking = {host.name: host.posts for host in world.hosts.values()}

    def react(self, world: World) -> None:
        """Elect where a leader died; write, after a while, what has changed."""
        for host in world.hosts.values():
            self._listen(world, host)
        for cluster in list(world.etcd):
            _elect(world, world.with_life(cluster))
            if not cluster.quorum:
                continue
            for host in world.control_planes:
                if self._standings.get((cluster.key, host.name)) != _standing(cluster, host):
                    self._soon(world, world.pace.status, ("member", cluster.key, host.name))
            for host in world.hosts.values():
                if self._posting.get((cluster.key, host.name), True) != host.posts:
                    wait = world.pace.status if host.posts else world.pace.grace
                    self._soon(world, wait, ("kubelet", cluster.key, host.name))

    def _listen(self, world: World, host: Host) -> None:
        """Remember when a kubelet falls silent, and when it speaks again."""
        if self._speaking.get(host.name) == host.posts:
            return
        self._speaking[host.name] = host.posts
        if host.posts:
            host.speaks_since = world.now(host)
            world.cluster.speaks(host)
        else:
            host.silent_since = world.now(host)

    def _soon(self, world: World, wait: float, what: tuple[str, ...]) -> None:
        if what in self._due:
            return

        def fire() -> None:
            self._due.discard(what)
            kind, key, name = what
            cluster = next((each for each in world.etcd if each.key == key), None)
            if cluster is not None and world.with_life(cluster).quorum:
                write = self._write if kind == "member" else self._post
                write(world, cluster, world.hosts[name])

        self._due.add(what)
        world.timeline.later(wait, fire)

    def _write(self, world: World, cluster: EtcdCluster, host: Host) -> None:
        store = world.store_of(cluster)
        member, reason = self._standings[cluster.key, host.name] = _standing(cluster, host)
        voter = reason == "MemberNotLearner"
        condition = {
            "type": "EtcdIsVoter",
            "status": str(voter),
            "reason": reason,
            "message": f"Node is {'a' if voter else 'not a'} voting member of the etcd cluster",
            "lastTransitionTime": stamp(datetime.now(UTC)),
        }
        patch: Object = {"status": {"conditions": [condition]}}
        if member:
            patch["metadata"] = {"annotations": {"etcd.rke2.cattle.io/node-name": member}}
        if store.peek("Node", "", host.name):
            store.merge("Node", "", host.name, patch)

    def _post(self, world: World, cluster: EtcdCluster, host: Host) -> None:
        store, key = world.store_of(cluster), (cluster.key, host.name)
        node = store.get("Node", "", host.name)
        if node is None or self._posting.get(key, True) == host.posts:
            return
        self._posting[key] = host.posts
        if not host.posts:
            conditions = node["status"]["conditions"]
            self._before[key] = next((each for each in conditions if each["type"] == "Ready"), {})
            nodes.silent(world, store, host.name)
            return
        before = self._before.pop(key, {})
        if host.name in self.returning:
            # A machine that booted says step by step what it is again.
            return
        if before.get("status") == "True":
            nodes.ready(world, store, host.name)
        else:
            why = {name: str(before[name]) for name in ("message", "reason") if name in before}
            nodes.not_ready(world, store, host.name, **why)
        nodes.heard(world, store, host.name)


def _elect(world: World, cluster: EtcdCluster) -> None:
    if cluster.leaderless or not cluster.quorum or cluster.led_by in cluster.alive:
        return
    first = not cluster.led_by
    cluster.leaderless = True

    def elected() -> None:
        cluster.leaderless = False
        cluster.term += 1
        leader = world.with_life(cluster).leader
        cluster.led_by = leader.node if leader else ""

    if first or world.timeline.later(world.pace.election, elected) is None:
        elected()


def _standing(cluster: EtcdCluster, host: Host) -> tuple[str, str]:
    """What the leader sees of a node: its member's name and state."""
    member = next((each for each in cluster.members if each.node == host.name), None)
    if member is None:
        return "", "NotAMember"
    state = "MemberIsLearner" if member.learner else "MemberNotLearner"
    return member.name, state if host.name in cluster.alive else "Unhealthy"
