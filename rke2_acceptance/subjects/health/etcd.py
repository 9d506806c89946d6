"""H7 to H10: etcd's room, agreement, speed and voters."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from rke2_acceptance.asking.answers import excerpt, succeeded
from rke2_acceptance.asking.findings import Finding
from rke2_acceptance.asking.host.units import look_at
from rke2_acceptance.asking.kube.nodes import Nodes
from rke2_acceptance.asking.question import Asking, Observer, question
from rke2_acceptance.inventory.verdicts import Undecided
from rke2_acceptance.subjects.etcd.etcd import Etcd, voters_on_every_control_plane
from rke2_acceptance.subjects.etcd.status import EtcdStatus, MemberStatus, caught_up, voting
from rke2_acceptance.subjects.health.look import Found, Look, Remark

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Node

_FULL: Final = 0.8
_DEFAULT_QUOTA: Final = 2 << 30
_SLOW: Final = {"wal_fsync": 0.5, "backend_commit": 0.25}
"""Seconds of the 99th percentile at which etcd's own rules raise an alert."""
_ELECTIONS: Final = 4
_METRICS: Final = (
    "curl -sS --max-time 5 http://127.0.0.1:2381/metrics | grep -E "
    "'^etcd_(disk_(wal_fsync|backend_commit)_duration_seconds_bucket|server_(leader_ch|slow_ap))'"
)


class Metrics(Observer):
    """What etcd measures of itself."""

    @question
    def of(self, node: Node) -> Asking[str]:
        """Its lines about disk, elections and slow requests."""
        return succeeded((yield self.command_on(node.name, _METRICS))).text


def room(look: Look, node: Node) -> Found:
    """A full one takes no write."""
    status = _own(look, node)
    share = status.db_size / (status.quota or _DEFAULT_QUOTA)
    then = f"defragment, one node at a time; on {node.name}: sudo systemctl restart rke2-server"
    if share >= _FULL:
        said = f"etcd is at {100 * share:.0f} % of its quota"
        yield Finding(said, where=node.name, look=f"find what fills it;\n{then}")
    elif 100_000_000 < status.in_use < status.db_size / 2:
        yield Remark("less than half of etcd's file is in use", where=node.name, look=then)
    for error in status.errors:
        said = f"etcd complains of {excerpt(error)}"
        yield Finding(said, where=node.name, look="in its pod: etcdctl alarm list")


def _own(look: Look, node: Node) -> MemberStatus:
    for status in look.beside(EtcdStatus).seen_from(node).statuses:
        if f"//{node.address}:" in status.endpoint:
            return status
    raise Undecided(
        Finding("etcd gives no status", where=node.name, look=look_at(node.name, "rke2-server"))
    )


def agreement(look: Look) -> Found:
    """Members are asked one after the other while the cluster writes: a gap counts if it stays."""
    cluster = look.cluster
    sample = look.beside(EtcdStatus).everywhere.polling()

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
    text = look.beside(Metrics).of(node)
    then = f"what shares etcd's disk? On {node.name}: vmstat 1 5"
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
    cluster, members = look.cluster, look.beside(Etcd).membership
    nodes = look.beside(Nodes).listed
    yield from look.as_a_gate("etcd", lambda: voters_on_every_control_plane(members(), cluster))
    yield from look.as_a_gate("etcd", lambda: voting(nodes(), cluster.control_planes))
