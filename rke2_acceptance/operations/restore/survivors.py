"""The rules of `--keep-data`: when it is allowed, and whose data is the newest. This is pure.

A database file has no cluster id, so the members' ids and names tell whether two survivors belong
to one cluster.
"""

import shlex
from collections.abc import Iterator, Mapping
from typing import Final

from rke2_acceptance.cluster.queries.findings import NO_HINT, Finding, Hint, Level
from rke2_acceptance.components.etcd.majority import count_quorum
lazy from rke2_acceptance.components.backup.member_database import DatabasePosition
lazy from rke2_acceptance.operations.restore.attempt import Attempt
lazy from rke2_acceptance.operations.restore.state import NodeState, Observation

UNREADABLE_INDEX: Final = -1
"""Stands for the index of a database that cannot be read."""


def find_database(state: NodeState, observation: Observation) -> str:
    """Return the path of the server's database, or "" if it has none.

    One that a restore has set aside counts only until the reset of that restore.
    """
    directory = f"{state.paths.data_dir}/server/db"
    if state.has_database:
        return f"{directory}/etcd/member/snap/db"
    has_reset = any(
        entry.has_reset for entry in observation.history if entry.record.id == state.record.id
    )
    if state.keeps_database and not has_reset:
        return f"{directory}/etcd-before-{state.record.id}/member/snap/db"
    return ""


def list_survivors(observation: Observation) -> list[NodeState]:
    """Return the etcd servers that have answered and have a database."""
    return [
        state
        for state in observation.servers
        if state.node.runs_etcd and find_database(state, observation)
    ]


def list_servers_with_quorum(observation: Observation) -> list[str]:
    """Return the servers whose API is ready, or that run a majority of their cluster's voters.

    The second case covers a cluster whose etcd works while its API servers do not.
    """
    servers = observation.servers
    running = {member for state in servers for member in state.members if member.node == state.name}
    names = []
    for state in servers:
        voters = {member for member in state.members if not member.is_learner}
        if state.is_api_ready or len(voters & running) >= count_quorum(voters):
            names.append(state.name)
    return names


def check_quorum_is_lost(observation: Observation) -> Iterator[Finding]:
    """Yield a finding if etcd has quorum, because its data could then change after the copy."""
    if names := list_servers_with_quorum(observation):
        yield Finding(
            f"etcd has quorum on {', '.join(names)}, and --keep-data is only for a lost quorum",
            details=["an API server is ready, or a majority of the voting members is running"],
            hint=Hint(
                "repair or replace the broken servers, which loses no data\n"
                "`rke2-acceptance health` shows what is broken\n"
                "if a server has founded a cluster of its own, power it off, and add --off"
            ),
        )


def check_quorum_stays_lost(attempt: Attempt, observation: Observation) -> Iterator[Finding]:
    """Yield a finding if the restore keeps a survivor's data, and etcd has quorum again."""
    if attempt.keeps_data and (names := list_servers_with_quorum(observation)):
        yield Finding(
            f"etcd has regained its quorum on {', '.join(names)}",
            details=[f"the copy of {attempt.server}'s database lacks whatever is written now"],
            hint=Hint("run `rke2-acceptance restore abandon`, which keeps the cluster as it is"),
        )


def check_member_is_voter(observation: Observation, name: str) -> Iterator[Finding]:
    """Yield a finding if the server's member was removed from its cluster, or is a learner."""
    state = observation.nodes[name]
    if "db/etcd/tombstone" in state.files:
        yield Finding(
            "its database has a tombstone, because the member was removed from the cluster",
            where=name,
            details=["it lacks every write since that removal"],
        )
    # Old releases of etcd 3.5 did not record promotions in the database, so a running etcd decides.
    learner_flags = [member.is_learner for member in state.members if member.node == name]
    hint = (
        NO_HINT
        if state.members
        else Hint("if it is a voter after all, start RKE2, so that etcd can say so")
    )
    own_name = state.member_name
    if not learner_flags:
        # Without the file that has it, a member's name is known only to start with the node's.
        learner_flags = [
            member.is_learner
            for member in observation.positions[name].members
            if (member.name == own_name if own_name else member.name.startswith(f"{name}-"))
        ]
    if any(learner_flags):
        observed = "its etcd member is a learner, which may never have caught up with the cluster"
        yield Finding(observed, where=name, hint=hint)
    elif own_name and not learner_flags:
        observed = "its database does not list it as a member: it was removed, or is still joining"
        yield Finding(observed, where=name, hint=hint)


def list_newest_per_cluster(positions: Mapping[str, DatabasePosition]) -> list[str]:
    """Return the server with the highest index in each cluster. The first one wins a tie."""
    newest: list[str] = []
    for name in sorted(positions, key=lambda name: -positions[name].index):
        if not any(positions[name].is_same_cluster(positions[other]) for other in newest):
            newest.append(name)
    return newest


def is_comparison_due(attempt: Attempt, observation: Observation) -> bool:
    """Return whether the restore keeps a survivor's data, and is between its stop and its reset."""
    has_stopped = bool(observation.list_marked(attempt.id, "stopped"))
    return attempt.keeps_data and has_stopped and not observation.list_marked(attempt.id, "reset")


def format_copy_hint(attempt: Attempt) -> Hint:
    """Return how to restore the copy that an open restore has made, in place of that restore."""
    snapshot = shlex.quote(f"--snapshot={attempt.snapshot_file}")
    return Hint(
        f"to restore the copy as it is, run `restore before` with `{snapshot}` "
        f'instead of --keep-data, and add `--replace="{attempt.id}: REASON"`'
    )


def check_copy_is_current(attempt: Attempt, observation: Observation) -> Iterator[Finding]:
    """Yield a finding if a stopped database has data that `before` has not seen."""
    if not attempt.keeps_data:
        return
    replace = f'--replace="{attempt.id}: REASON"'
    hint = Hint(
        f"to copy the newest data, run `restore before --keep-data` again, and add `{replace}`\n"
        "`rke2-acceptance restore abandon` takes the restore back"
    )
    kept_index = attempt.database_indexes.get(attempt.server)
    kept = observation.positions.get(attempt.server)
    if kept is None:
        reason = observation.unreadable_databases.get(attempt.server, "it is gone")
        yield Finding(
            f"its database cannot be compared with the copy: {reason}",
            where=attempt.server,
            hint=Hint(f"{hint}\n{format_copy_hint(attempt)}"),
            level=Level.UNKNOWN,
        )
        return
    if kept.index != kept_index:
        yield Finding(
            f"its database has changed since it was copied: its consistent_index is {kept.index}",
            where=attempt.server,
            expected=f"expected {kept_index}",
            hint=hint,
        )
        return
    for name, reason in observation.unreadable_databases.items():
        if attempt.database_indexes.get(name) != UNREADABLE_INDEX:
            observed = f"its database may be newer than the copy, and cannot be read: {reason}"
            yield Finding(observed, where=name, hint=hint, level=Level.UNKNOWN)
    for name, position in observation.positions.items():
        if position.index == attempt.database_indexes.get(name):
            continue
        if not position.is_same_cluster(kept):
            observed = "its database is from another etcd cluster, and `before` has not seen it"
            yield Finding(observed, where=name, hint=hint)
        elif position.index > kept.index:
            yield Finding(
                f"its database is newer than the copy: its consistent_index is {position.index}",
                where=name,
                expected=f"expected at most {kept.index}, as on {attempt.server}",
                hint=hint,
            )
