"""Whether a restore brought back the snapshot's cluster, and only that (gate F6-3).

A new cluster id proves nothing either way (facts, section Restore, 12): the markers, the new member
names and one common cluster id do.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from rke2_acceptance.components.etcd.etcd import check_etcd_voter_on_every_server, get_member_list
from rke2_acceptance.queries.findings import Finding, check_all
from rke2_acceptance.queries.host.machine import SERVER_DB_DIR, EtcdRemnants, MachineIdentity
from rke2_acceptance.queries.results import Unknown, excerpt

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rke2_acceptance.components.etcd.etcd import Member, Membership
    from rke2_acceptance.components.restore.snapshot.markers import Marker
    from rke2_acceptance.drills.units import ServerServices
    from rke2_acceptance.inventory.cluster import Cluster, Node
    from rke2_acceptance.queries.findings import Findings
    from rke2_acceptance.queries.host.units import Unit


def _build_stop_finding(observed: str, *details: str, where: str = "") -> Finding:
    look = "STOP, start nothing more; runbook F6-3, recovery options"
    return Finding(observed, where=where, details=details, hint=look)


def check_both_markers_exist(first: Marker | None, second: Marker | None) -> Findings:
    """Both markers are read back before the stop: else their later absence proves nothing."""
    return tuple(
        Finding(f"marker {number} is gone before the restore", hint="find out who removed it")
        for number, marker in ((1, first), (2, second))
        if marker is None
    )


def check_markers_restored(
    original: Marker, first: Marker | None, second: Marker | None
) -> Findings:
    """Marker 1 is the very object from `original` the snapshot, marker 2 is gone."""
    found = []
    if first is None:
        gone = f"marker {original.name} from before the snapshot is gone"
        found.append(
            _build_stop_finding(
                "the cluster is not the snapshot's, it may have started empty", gone
            )
        )
    elif first.uid != original.uid:
        other = f"{original.name} has UID {excerpt(first.uid)}, not {excerpt(original.uid)}"
        found.append(_build_stop_finding("somebody made the snapshot's marker again", other))
    if second is not None:
        stays = f"marker {second.name} from after the snapshot is still there"
        found.append(
            _build_stop_finding(
                "the snapshot was not restored, as by a reset without its restore path", stays
            )
        )
    return tuple(found)


def check_same_cluster_identity(before: str | None, after: str | None) -> Findings:
    """Server CA and the UID of kube-system are those from before the restore."""
    if before is not None and before == after:
        return ()
    was, now = excerpt(before or "unreadable"), excerpt(after or "unreadable")
    return (_build_stop_finding("this is another cluster", f"its identity is {now}, it was {was}"),)


def check_single_new_member(
    membership: Membership, node: Node, old_names: frozenset[str]
) -> Findings:
    """On the restored node etcd has one member, its own, voting, under no name from `old_names`."""
    members = get_member_list(membership, node).members
    if len(members) != 1:
        seen = f"etcd has {len(members)} members, must have its own alone"
    elif not members[0].started or members[0].learner:
        seen = "the only member has not started as a voter"
    elif not re.fullmatch(rf"{re.escape(node.name)}-[0-9a-f]{{8}}", members[0].name):
        seen = "the only member is not this node's"
    elif members[0].name in old_names:
        seen = "etcd was not reset: the only member still has its old name"
    else:
        return ()
    return (_build_stop_finding(seen, _format_members(members), where=node.name),)


def check_voting_members(
    membership: Membership, queried_node: Node, expected_nodes: Sequence[Node]
) -> Findings:
    """Seen from that node, exactly these nodes have a started voter."""
    members, wanted = (
        get_member_list(membership, queried_node).members,
        {node.name for node in expected_nodes},
    )
    voters = [each.name for each in members if each.started and not each.learner]
    voting = {re.sub(r"-[0-9a-f]{8}$", "", name) for name in voters}
    if voting == wanted and len(members) == len(expected_nodes):
        return ()
    seen = f"{len(voters)} of {len(members)} etcd members vote"
    right = f"must be those of {', '.join(sorted(wanted))}"
    return (
        Finding(seen, where=queried_node.name, expected=right, details=[_format_members(members)]),
    )


def _format_members(members: Sequence[Member]) -> str:
    names = (f"{m.name or 'unstarted'}{' (learner)' if m.learner else ''}" for m in members)
    return excerpt(", ".join(names))


def check_members_rejoined(
    membership: Membership, old_names: frozenset[str], cluster: Cluster
) -> Findings:
    """Three living voters in one cluster, all under new names.

    Two clusters that both look healthy differ in nothing but the cluster id.
    """
    return check_all(
        lambda: check_etcd_voter_on_every_server(membership, cluster),
        lambda: _check_member_names_changed(membership, old_names),
    )


def _check_member_names_changed(membership: Membership, old_names: frozenset[str]) -> Findings:
    old = {
        member.name
        for view in membership.views
        if not isinstance(view.member_list, Unknown)
        for member in view.member_list.members
        if member.name in old_names
    }
    names = excerpt(", ".join(sorted(old)))
    return (
        (_build_stop_finding("members kept their names from before the restore", names),)
        if old
        else ()
    )


def check_services_unchanged(host: str, before: ServerServices, after: ServerServices) -> Findings:
    """Both services run and are enabled as they were; nothing is masked any more."""
    return tuple(
        Finding(
            f"{new.name} is {excerpt(_format_unit_state(new))}",
            where=host,
            details=[f"before the drill {excerpt(_format_unit_state(old))}"],
            hint=f"on {host}: systemctl status {new.name}",
        )
        for old, new in ((before.keepalived, after.keepalived), (before.server, after.server))
        if _format_unit_state(old) != _format_unit_state(new)
    )


def _format_unit_state(unit: Unit) -> str:
    return f"{unit.load}, {unit.active} ({unit.sub}), {unit.file_state or 'without a unit file'}"


def check_safe_to_move_database(
    node: Node,
    before: MachineIdentity,
    current: MachineIdentity,
    services: ServerServices,
    remains: EtcdRemnants,
) -> Findings:
    """It is that peer, its server is stopped, no etcd lives, and the path is what it says."""
    found: list[str] = []
    if current != before:
        found.append(
            f"machine {excerpt(current.machine_id)} ({excerpt(current.hostname)}) answers, "
            f"before the drill it was {before.machine_id} ({before.hostname})"
        )
    if services.server.active not in {"inactive", "failed"}:
        found.append(f"rke2-server is {services.server.active}")
    if remains.processes:
        seen = excerpt("; ".join(remains.processes))
        found.append(f"an etcd process still lives ({seen})")
    if remains.db != SERVER_DB_DIR:
        found.append(f"{SERVER_DB_DIR} leads to {excerpt(remains.db)}: a symlink")
    return tuple(
        Finding(each, where=node.name, details=["its database is left alone"]) for each in found
    )
