"""H7 to H10: etcd's room, agreement, speed and voters."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from rke2_acceptance.asking.answers import excerpt
from rke2_acceptance.asking.findings import Finding
from rke2_acceptance.asking.kube.nodes import Nodes
from rke2_acceptance.inventory.verdicts import Undecided
from rke2_acceptance.subjects.etcd.etcd import Etcd, voters_on_every_control_plane
from rke2_acceptance.subjects.etcd.status import EtcdStatus, MemberStatus, caught_up, voting
from rke2_acceptance.subjects.health import questions as ask
from rke2_acceptance.subjects.health.look import Found, Look, Remark

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Node

_FULL: Final = 0.8
_DEFAULT_QUOTA: Final = 2 << 30
_SLOW: Final = {"wal_fsync": 0.5, "backend_commit": 0.25}
"""Seconds of the 99th percentile at which etcd's own rules raise an alert."""
_ELECTIONS: Final = 4


def room(look: Look, node: Node) -> Found:
    """A full one takes no write."""
    status = _own(look, node)
    share = status.db_size / (status.quota or _DEFAULT_QUOTA)
    then = f"defragment, one node at a time; on {node.name}: sudo systemctl restart rke2-server"
    if share >= _FULL:
        said = f"etcd is at {100 * share:.0f} % of its quota"
        yield Finding(said, where=node.name, look=f"find what fills it; {then}")
    elif 100_000_000 < status.in_use < status.db_size / 2:
        yield Remark("less than half of etcd's file is in use", where=node.name, look=then)
    for error in status.errors:
        said = f"etcd complains of {excerpt(error)}"
        yield Finding(said, where=node.name, look="`etcdctl alarm list`")


def _own(look: Look, node: Node) -> MemberStatus:
    for status in EtcdStatus(look.cluster, look.asker).seen_from(node).statuses:
        if f"//{node.address}:" in status.endpoint:
            return status
    raise Undecided(Finding("etcd gives no status", where=node.name, look="see H10"))


def agreement(look: Look) -> Found:
    """Members are asked one after the other while the cluster writes: a gap counts if it stays."""
    cluster = look.cluster
    sample = EtcdStatus(cluster, look.asker).everywhere.polling()

    def differing() -> tuple[str, ...]:
        seen, revisions = sample(), dict[int, set[int]]()
        for view in seen:
            for status in getattr(view.progress, "statuses", ()):
                revisions.setdefault(status.applied, set()).add(status.revision)
        if any(len(each) > 1 for each in revisions.values()):
            seen_apart = "members with the same entries applied have different revisions"
            then = "change nothing; with the lowest as N: etcdctl endpoint hashkv --cluster --rev N"
            return (Finding(seen_apart, look=then),)
        return caught_up(seen, cluster, cluster.control_planes)

    yield from look.as_a_gate("etcd", lambda: differing() and differing())


def speed(look: Look, node: Node) -> Found:
    """Its disk since it started; elections and slow requests of the last day."""
    text, then = look.text(node, ask.METRICS), "look at the node's disk and at what shares it"
    for name, limit in _SLOW.items():
        rows = re.findall(rf'etcd_disk_{name}_duration_seconds_bucket{{le="(.+)"}} (.+)', text)
        buckets = sorted((float(bound), float(count)) for bound, count in rows)
        nearly_all = 0.99 * buckets[-1][1]
        slower = max((bound for bound, count in buckets if count < nearly_all), default=0)
        if slower >= (0.01 if name == "wal_fsync" else limit):
            seen = f"more than 1 in 100 of etcd's {name} take over {slower:g} s"
            yield (Remark if slower < limit else Finding)(seen, where=node.name, look=then)
    totals = dict(re.findall(r"etcd_server_(\w+)_total (.+)", text))
    for what, name in (("elections", "leader_changes_seen"), ("slow requests", "slow_apply")):
        if grown := look.grown(f"{node.name} {what}", int(float(totals[name]))):
            few = what != "elections" or grown < _ELECTIONS
            kind = Remark if few else Finding
            yield kind(f"etcd's {what} in 24 hours: {grown}", where=node.name, look=then)


def voters(look: Look) -> Found:
    """As C.1, and as the nodes' conditions have it."""
    cluster, asker = look.cluster, look.asker
    yield from look.as_a_gate(
        "etcd", lambda: voters_on_every_control_plane(Etcd(cluster, asker).membership(), cluster)
    )
    yield from look.as_a_gate(
        "etcd", lambda: voting(Nodes(cluster, asker).listed(), cluster.control_planes)
    )
