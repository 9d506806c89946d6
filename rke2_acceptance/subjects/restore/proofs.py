"""Whether a restore brought back the snapshot's cluster, and only that (gate F6-3).

A new cluster id proves nothing either way (facts, section Restore, 12): the markers, the new member
names and one common cluster id do.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from rke2_acceptance.asking.answers import Unknown, excerpt
from rke2_acceptance.asking.findings import Finding, all_of
from rke2_acceptance.asking.host.machine import DB, Machine, Remains
from rke2_acceptance.subjects.etcd.etcd import listing_of, voters_on_every_control_plane

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rke2_acceptance.asking.findings import Findings
    from rke2_acceptance.asking.host.units import Unit
    from rke2_acceptance.drills.units import Services
    from rke2_acceptance.inventory.cluster import Cluster, Node
    from rke2_acceptance.subjects.etcd.etcd import Member, Membership
    from rke2_acceptance.subjects.restore.snapshot.markers import Marker


def _stop(seen: str, *rows: str, where: str = "") -> Finding:
    look = "STOP, start nothing more; runbook F6-3, recovery options"
    return Finding(seen, where=where, rows=rows, look=look)


def both_there(first: Marker | None, second: Marker | None) -> Findings:
    """Both markers are read back before the stop: else their later absence proves nothing."""
    return tuple(
        Finding(f"marker {number} is gone before the restore", look="find out who removed it")
        for number, marker in ((1, first), (2, second))
        if marker is None
    )


def restored(before: Marker, first: Marker | None, second: Marker | None) -> Findings:
    """Marker 1 is the very object from `before` the snapshot, marker 2 is gone."""
    found = []
    if first is None:
        gone = f"marker {before.name} from before the snapshot is gone"
        found.append(_stop("the cluster is not the snapshot's, it may have started empty", gone))
    elif first.uid != before.uid:
        other = f"{before.name} has UID {excerpt(first.uid)}, not {excerpt(before.uid)}"
        found.append(_stop("somebody made the snapshot's marker again", other))
    if second is not None:
        stays = f"marker {second.name} from after the snapshot is still there"
        found.append(
            _stop("the snapshot was not restored, as by a reset without its restore path", stays)
        )
    return tuple(found)


def same_cluster(before: str | None, after: str | None) -> Findings:
    """Server CA and the UID of kube-system are those from before the restore."""
    if before is not None and before == after:
        return ()
    was, now = excerpt(before or "unreadable"), excerpt(after or "unreadable")
    return (_stop("this is another cluster", f"its identity is {now}, it was {was}"),)


def alone(membership: Membership, node: Node, before: frozenset[str]) -> Findings:
    """On the restored node etcd has one member, its own, voting, under no name from `before`."""
    members = listing_of(membership, node).members
    if len(members) != 1:
        seen = f"etcd has {len(members)} members, must have its own alone"
    elif not members[0].started or members[0].learner:
        seen = "the only member has not started as a voter"
    elif not re.fullmatch(rf"{re.escape(node.name)}-[0-9a-f]{{8}}", members[0].name):
        seen = "the only member is not this node's"
    elif members[0].name in before:
        seen = "etcd was not reset: the only member still has its old name"
    else:
        return ()
    return (_stop(seen, _listed(members), where=node.name),)


def voters_are(membership: Membership, seen_from: Node, nodes: Sequence[Node]) -> Findings:
    """Seen from that node, exactly these nodes have a started voter."""
    members, wanted = listing_of(membership, seen_from).members, {node.name for node in nodes}
    voters = [each.name for each in members if each.started and not each.learner]
    voting = {re.sub(r"-[0-9a-f]{8}$", "", name) for name in voters}
    if voting == wanted and len(members) == len(nodes):
        return ()
    seen = f"{len(voters)} of {len(members)} etcd members vote"
    right = f"must be those of {', '.join(sorted(wanted))}"
    return (Finding(seen, where=seen_from.name, right=right, rows=[_listed(members)]),)


def _listed(members: Sequence[Member]) -> str:
    names = (f"{m.name or 'unstarted'}{' (learner)' if m.learner else ''}" for m in members)
    return excerpt(", ".join(names))


def rejoined(membership: Membership, before: frozenset[str], cluster: Cluster) -> Findings:
    """Three living voters in one cluster, all under new names.

    Two clusters that both look healthy differ in nothing but the cluster id.
    """
    return all_of(
        lambda: voters_on_every_control_plane(membership, cluster),
        lambda: _new_names(membership, before),
    )


def _new_names(membership: Membership, before: frozenset[str]) -> Findings:
    old = {
        member.name
        for view in membership.views
        if not isinstance(view.listing, Unknown)
        for member in view.listing.members
        if member.name in before
    }
    names = excerpt(", ".join(sorted(old)))
    return (_stop("members kept their names from before the restore", names),) if old else ()


def as_before(host: str, before: Services, after: Services) -> Findings:
    """Both services run and are enabled as they were; nothing is masked any more."""
    return tuple(
        Finding(
            f"{new.name} is {excerpt(_state(new))}",
            where=host,
            rows=[f"before the drill {excerpt(_state(old))}"],
            look=f"on {host}: systemctl status {new.name}",
        )
        for old, new in ((before.keepalived, after.keepalived), (before.server, after.server))
        if _state(old) != _state(new)
    )


def _state(unit: Unit) -> str:
    return f"{unit.load}, {unit.active} ({unit.sub}), {unit.file_state or 'without a unit file'}"


def may_be_moved(
    node: Node, before: Machine, now: Machine, services: Services, remains: Remains
) -> Findings:
    """It is that peer, its server is stopped, no etcd lives, and the path is what it says."""
    found: list[str] = []
    if now != before:
        found.append(
            f"machine {excerpt(now.machine_id)} ({excerpt(now.hostname)}) answers, "
            f"before the drill it was {before.machine_id} ({before.hostname})"
        )
    if services.server.active not in {"inactive", "failed"}:
        found.append(f"rke2-server is {services.server.active}")
    if remains.processes:
        seen = excerpt("; ".join(remains.processes))
        found.append(f"an etcd process still lives ({seen})")
    if remains.db != DB:
        found.append(f"{DB} leads to {excerpt(remains.db)}: a symlink")
    return tuple(
        Finding(each, where=node.name, rows=["its database is left alone"]) for each in found
    )
