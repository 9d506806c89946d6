"""Finds out whether a reset would keep etcd's IDs, with which the old servers can undo a restore.

A restored member's ID is a hash of its peer URL, and the cluster's ID is a hash of that. A second
restore on one server therefore keeps both. If the old servers then boot and elect a leader, it
takes the restored server for a follower that lags, and sends it the old database.
"""

from collections.abc import Iterable, Iterator
from typing import Final

from rke2_acceptance.cluster.queries.findings import Finding, Hint
from rke2_acceptance.components.etcd.majority import count_quorum
from rke2_acceptance.operations.restore.positions import read_recorded_members
from rke2_acceptance.operations.restore.survivors import list_survivors
lazy from rke2_acceptance.operations.restore.attempt import Attempt
lazy from rke2_acceptance.operations.restore.context import RestoreContext
lazy from rke2_acceptance.operations.restore.state import EtcdMember

RISK: Final = "reused-ids"
_UNKNOWN_ID: Final = 0


def record_old_peers(ctx: RestoreContext) -> None:
    """Record the old cluster's members, and whether the reset would keep that cluster's IDs."""
    attempt = ctx.attempt
    if ctx.run.settled:
        # This is a takeover, and the server may have the restored database already.
        return
    attempt.old_peer_ids = {}
    server = ctx.observation.nodes.get(attempt.server)
    if server is None:
        return
    is_repeated = server.record.id in attempt.replaces and server.record.server == server.name
    if is_repeated and server.shared:
        attempt.old_peer_ids |= server.shared.old_peer_ids
    member_lists = _read_member_lists(ctx)
    attempt.old_member_ids = {
        member.node: member.id for members in member_lists for member in members if member.node
    }
    for members in member_lists:
        if any(member.node == server.name and member.has_restored_id for member in members):
            peers = (member for member in members if member.node not in {"", server.name})
            attempt.old_peer_ids |= {peer.node: peer.id for peer in peers if not peer.is_learner}
    was_restored = any(
        entry.has_reset and entry.is_over and entry.record.server == server.name
        for entry in ctx.observation.history
    )
    # A server that was reset by hand, or has founded a new cluster, no longer lists its old peers.
    if was_restored and all(len(members) <= 1 for members in member_lists):
        names = (node.name for node in ctx.cluster.etcd_nodes if node.name != server.name)
        attempt.old_peer_ids = dict.fromkeys(names, _UNKNOWN_ID) | attempt.old_peer_ids


def _read_member_lists(ctx: RestoreContext) -> list[tuple[EtcdMember, ...]]:
    """Return the members that each server's etcd lists, or its database if etcd is not running."""
    return [
        state.members
        or read_recorded_members(ctx.cluster, ctx.run.client, ctx.observation, state.name)
        for state in list_survivors(ctx.observation)
    ]


def check_cannot_be_overwritten(
    attempt: Attempt, alternatives: Iterable[str] = ()
) -> Iterator[Finding]:
    """Yield a finding if the servers that are off are a majority of a cluster with the same IDs.

    Args:
        attempt: The restore, with the servers that are declared off.
        alternatives: The other servers on which the restore could still be done.
    """
    intact = attempt.off.keys() - attempt.destroyed.keys()
    names = sorted(intact & attempt.old_peer_ids.keys())
    if len(names) < count_quorum(min_voters=len(attempt.old_peer_ids) + 1):
        return
    hints = [f"to prevent that, restore on {name} with --server={name}" for name in alternatives]
    hints += [
        "if their data no longer exists, use --destroyed instead of --off",
        "otherwise unplug them or disable their autostart, so that they cannot boot by themselves",
        "after the restore, boot one at a time, and let it rejoin with --back before the next",
    ]
    yield Finding(
        f"{', '.join(names)} would overwrite the restored data if they booted together",
        details=[
            f"etcd was restored on {attempt.server} before, so the reset keeps its etcd IDs",
            "the old servers would take it for their member, and send it their own data",
        ],
        hint=Hint("\n".join(hints)),
    )
