"""Measures what each server is, and protects the members of the restored etcd. This is pure.

A declaration says what a server was. Afterwards a new machine can join under its name or another
one, and advice that stops such a member or deletes its Node can take etcd's quorum away. The old
servers also look like members once they have overwritten the restored data, so that is ruled out
first.
"""

import re
from collections.abc import Iterator
from dataclasses import replace

from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.cluster.queries.findings import Finding, Fix, Hint, Level, split_into_findings
from rke2_acceptance.components.etcd.majority import count_quorum
from rke2_acceptance.operations.restore import conditions, scripts, sightings
from rke2_acceptance.operations.restore.actions import Action, NodeCommand
lazy from rke2_acceptance.operations.restore.attempt import Attempt
lazy from rke2_acceptance.operations.restore.state import EtcdMember, NodeState, Observation


def list_members(attempt: Attempt, observation: Observation) -> tuple[EtcdMember, ...] | None:
    """Return the members of the restored etcd, or None if it has started and they are not known."""
    started = [state for state in observation.list_marked(attempt.id, "started") if state.is_server]
    first = next(iter(observation.list_marked(attempt.id, "reset")), None)
    if first and "started" not in first.markers:
        return ()
    member_lists = [first.members, observation.recorded_members] if first else []
    if first and is_overwritten(attempt, observation):
        # Its etcd can crash halfway through the old cluster's log, with only some of the members.
        member_lists[1:1] = [state.members for state in _list_old_members(attempt, observation)]
    member_lists += [state.members for state in started]
    if members := next(filter(None, member_lists), None):
        return members
    if first:
        return None if first.has_database else ()
    # Other servers may have joined before the restored one was lost, declared off or rebuilt.
    server = observation.nodes.get(attempt.server)
    is_missing = server is None or (observation.answering and not server.record.id)
    return None if attempt.has_reset and is_missing else ()


def needs_recorded_members(attempt: Attempt, observation: Observation, first: NodeState) -> bool:
    """Return whether the restored server's etcd is down, while advice depends on its members."""
    waiting = observation.list_unmarked(attempt.id, "started")
    has_doubt = observation.answering or observation.unreachable or attempt.is_overwritten
    may_have_joined = has_doubt or any(state.has_database for state in waiting)
    return "started" in first.markers and not first.members and bool(may_have_joined)


def list_member_nodes(attempt: Attempt, observation: Observation) -> set[str]:
    """Return the servers for which the restored etcd lists a member, even a learner."""
    members = list_members(attempt, observation) or ()
    return {name for member in members for name in (member.node, get_node_name(member)) if name}


def get_node_name(member: EtcdMember) -> str:
    """Return the name of the Node after which RKE2 has named the member, or ""."""
    match = re.fullmatch(r"([a-z0-9][a-z0-9.-]*)-[0-9a-f]{8}", member.name)
    return match[1] if match else ""


def list_strangers(attempt: Attempt, observation: Observation) -> list[EtcdMember]:
    """Return the members that the inventory lacks. One may have the address of a lost server."""
    listed = list_members(attempt, observation) or ()
    started = observation.list_marked(attempt.id, "started")
    names = {state.name for state in started if state.node.runs_etcd}
    is_server_joining = bool(names - {member.node for member in listed})
    strangers = []
    for member in listed:
        # Until a member has published its name, its address may match no node of the inventory.
        if member.node in names or (is_server_joining and not (member.name or member.node)):
            continue
        # Old releases of RKE2 used only the first label of the host's name.
        own_names = {"", member.node, member.node.partition(".")[0]}
        if not member.node or get_node_name(member) not in own_names:
            strangers.append(member)
    return strangers


def _get_old_member_id(attempt: Attempt, name: str) -> int | None:
    """Return the ID that a server's member had before the reset, if that is known."""
    return attempt.old_peer_ids.get(name) or attempt.old_member_ids.get(name)


def _list_old_members(attempt: Attempt, observation: Observation) -> list[NodeState]:
    """Return the other servers whose etcd runs as the member that it was before the reset."""
    return [
        state
        for state in (*observation.servers, *observation.off_servers.values())
        if state.name != attempt.server
        if any(member.id == _get_old_member_id(attempt, state.name) for member in state.members)
    ]


def _has_crashed_on_old_log(attempt: Attempt, observation: Observation, first: NodeState) -> bool:
    """Return whether the restored etcd is down, while a majority with the same IDs is running.

    If both logs happen to have the same term at some index, the old leader sends its later entries
    instead of its database. etcd then panics at every start, over a member that it does not know.
    """
    if first.members or first.is_unit_stopped or not attempt.old_peer_ids:
        return False
    quorum = count_quorum(min_voters=len(attempt.old_peer_ids) + 1)
    return len(_list_old_members(attempt, observation)) >= quorum


def check_not_overwritten(attempt: Attempt, observation: Observation) -> Iterator[Finding]:
    """Yield a finding if the old cluster has taken the restored server back as its member.

    `reused_ids.py` explains how that happens. Their database has the server's earlier name, until
    its etcd restarts. It also has the IDs of the old members, which no join gives out again.
    """
    signs = []
    for first in observation.list_marked(attempt.id, "reset"):
        if "started" not in first.markers:
            continue
        members = first.members or observation.recorded_members
        peers = [member for member in members if member.node != first.name]
        signs += [
            f"etcd lists {peer.node} with the member ID that it had before the reset"
            for peer in peers
            if peer.id == _get_old_member_id(attempt, peer.node)
        ]
        signs += [
            f"etcd lists it as {member.name}, but the reset named it {first.member_name}"
            for member in members
            if peers and member.name and member.node == first.name
            if first.member_name not in {"", member.name}
        ]
        if _has_crashed_on_old_log(attempt, observation, first):
            signs.append("its etcd does not run, and the old servers count it as their member")
    if signs or attempt.is_overwritten:
        yield Finding(
            "the old servers have overwritten the restored data with their own",
            where=attempt.server,
            details=[
                *signs[:1],
                "the restore is undone, and so is every write since the reset",
                "until that is resolved, the API servers can serve different data",
            ],
            hint=Hint(
                "leave every server as it is, and let the lead choose one of the printed options"
            ),
        )


def is_overwritten(attempt: Attempt, observation: Observation) -> bool:
    """Return whether the old servers have overwritten the restored data."""
    return any(check_not_overwritten(attempt, observation))


def find_own_member(
    attempt: Attempt, observation: Observation, state: NodeState
) -> EtcdMember | None:
    """Return the listed member whose database this machine has, or None."""
    strangers = list_strangers(attempt, observation)
    for member in list_members(attempt, observation) or ():
        is_same_name = member.name == state.member_name or not (member.name and state.member_name)
        if member.node == state.name and state.has_database and is_same_name:
            return None if member in strangers else member
    return None


def _has_joined(attempt: Attempt, observation: Observation, state: NodeState) -> bool:
    """Return whether there is evidence that the server's member was added after the reset."""
    if state.record.id == attempt.id and "started" in state.markers:
        return True
    member = find_own_member(attempt, observation, state)
    if member is None:
        return False
    if _get_old_member_id(attempt, state.name) not in {None, member.id}:
        return True
    # Each age is measured on its own node, so the clocks need not agree.
    age = state.database_age
    resets = observation.list_marked(attempt.id, "reset")
    return age is not None and any(0 <= age <= first.reset_age for first in resets)


def list_running_members(attempt: Attempt, observation: Observation) -> list[NodeState]:
    """Return the servers that have been read and are members, whatever was declared about them.

    After an overwrite these include the old servers, whose cluster is then the one that runs.
    """
    names = list_member_nodes(attempt, observation)
    states = [*observation.servers, *observation.off_servers.values()]
    listed = [state for state in states if state.name in names]
    if is_overwritten(attempt, observation):
        return [state for state in listed if find_own_member(attempt, observation, state)]
    return [state for state in listed if _has_joined(attempt, observation, state)]


def check_servers(attempt: Attempt, observation: Observation) -> Iterator[Finding]:
    """Yield findings unless the restored data is intact, and it is known what each node is."""
    overwrite = list(check_not_overwritten(attempt, observation))
    if overwrite and observation.list_marked(attempt.id, "cancelled"):
        yield conditions.describe_abandonment(attempt)
        return
    yield from overwrite
    yield from check_nodes_known(attempt, observation)


def check_nodes_known(attempt: Attempt, observation: Observation) -> Iterator[Finding]:
    """Yield a finding unless every node has been observed, or is declared off and is silent."""
    if findings := list(sightings.check_lost_servers_are_silent(attempt, observation)):
        yield from findings
        return
    if not attempt.id:
        yield from _check_nodes_without_restore(observation)
        return
    if list_members(attempt, observation) is None:
        waiting = observation.list_unmarked(attempt.id, "started", "stopping", "stopped")
        doubtful = {state.name for state in waiting if state.has_database}
        doubtful |= {*observation.answering, *observation.unreachable}
        if attempt.server in observation.unreachable:
            yield _describe_unread_restored_server(attempt, observation.unreachable[attempt.server])
        for name in sorted(doubtful - {attempt.server}):
            yield _describe_unknown_membership(attempt, name)
        if attempt.server in observation.answering:
            observed = f"{attempt.server} is declared off, but answers, and has the restored data"
            yield Finding(observed, hint=Fix(f"add `--back={attempt.server}` to `next`"))
    else:
        doubtful = list_member_nodes(attempt, observation)
        yield from _check_members(attempt, observation)
        for name in sorted(observation.answering.keys() - doubtful):
            if finding := _describe_new_machine(observation, name):
                doubtful.add(name)
                yield finding
    others = replace(
        observation,
        answering={name: by for name, by in observation.answering.items() if name not in doubtful},
        unreachable={
            name: reason for name, reason in observation.unreachable.items() if name not in doubtful
        },
    )
    yield from conditions.check_nodes_accounted_for(others)


def _check_nodes_without_restore(observation: Observation) -> Iterator[Finding]:
    """Yield a finding for each node that was not read. With no restore open, etcd may need it."""
    for name, source in observation.answering.items():
        hint = Fix("leave it running, and run this command again without its --off or --destroyed")
        yield Finding(f"{name} is declared off, but answers {source}", hint=hint)
    for reason in observation.unreachable.values():
        yield Finding(reason, level=Level.UNKNOWN)


def _format_second_restore_hint(attempt: Attempt) -> str:
    """Return the last resort."""
    return f'the lead may restore again: add `--replace="{attempt.id}: REASON"` to `restore before`'


def _describe_unread_restored_server(attempt: Attempt, reason: str) -> Finding:
    """Return why the restored server cannot be read. It may be etcd's only voter."""
    cause = split_into_findings(reason)[0]
    hints = [cause.hint, f"if {attempt.server} is lost, {_format_second_restore_hint(attempt)}"]
    return cause.copy_with(hint=Hint("\n".join(filter(None, hints))), level=Level.UNKNOWN)


def _describe_unknown_membership(attempt: Attempt, name: str) -> Finding:
    """Return the finding about a server while the restored etcd's members cannot be listed."""
    return Finding(
        f"it is not known whether {name} has joined the restored etcd",
        details=[f"neither etcd on {attempt.server} nor its database could be read"],
        hint=Hint(
            f"leave {name} as it is, bring {attempt.server} back, and run this command again\n"
            f"if {attempt.server} is lost, {_format_second_restore_hint(attempt)}"
        ),
        level=Level.UNKNOWN,
    )


def _check_members(attempt: Attempt, observation: Observation) -> Iterator[Finding]:
    """Yield an UNKNOWN finding for each member that has not been shown to be a known server."""
    strangers = list_strangers(attempt, observation)
    confirmed = {state.name for state in list_running_members(attempt, observation)}
    is_old_cluster = is_overwritten(attempt, observation)
    reasons = {**observation.unreadable_off_servers, **observation.unreachable}
    for member in list_members(attempt, observation) or ():
        is_silent = member.node in attempt.off and member.node not in observation.answering
        is_read = member.node in {*observation.nodes, *observation.off_servers}
        if member in strangers:
            yield _describe_stranger(attempt, member)
        elif member.node in {"", *confirmed} or (is_old_cluster and (is_silent or is_read)):
            continue
        elif is_read:
            yield _describe_missing_evidence(attempt, member)
        else:
            silence = Finding("it answers no other node", code=FindingCode.SSH_UNREACHABLE)
            reason = reasons.get(member.node, silence)
            yield _describe_unread_member(attempt, member.node, reason)


def _describe_stranger(attempt: Attempt, member: EtcdMember) -> Finding:
    """Return the finding about a member that the inventory lacks."""
    name = get_node_name(member)
    if not name:
        hint = "if it is still joining, run this command again in a minute, or else add it"
    elif member.node in attempt.destroyed:
        hint = f"rename {member.node} to {name} in the inventory, and run this command again"
    elif member.node:
        hint = (
            f"it has the address of {member.node}: if that server's data no longer exists, add "
            f'`--destroyed="{member.node}: HOW" --authorize=NAME` to `next`'
        )
    else:
        hint = f"add {name} to the inventory, and run this command again"
    server = f"the server {name}" if name else "a server"
    return Finding(
        f"the inventory lacks {server} at {member.address or 'an unknown address'}",
        details=["etcd lists it as a member, so leave it running"],
        hint=Fix(hint),
        level=Level.UNKNOWN,
    )


def _describe_unread_member(attempt: Attempt, name: str, reason: str) -> Finding:
    """Return the finding about a member whose server cannot be read."""
    cause = split_into_findings(reason)[0]
    hints = [cause.hint, f"once {name} can be read, run this command again"]
    if cause.code == FindingCode.SSH_UNREACHABLE:
        section = '"An etcd member is dead for good" in docs/troubleshooting.md'
        hints += [
            f"if its machine is lost, see {section}",
            f"if etcd has no quorum without it, {_format_second_restore_hint(attempt)}",
        ]
    finding = Finding(
        f"etcd lists a member for {name}, but that server cannot be read",
        details=[cause.headline, *cause.details, "etcd may need it for its quorum"],
        hint=Hint("\n".join(filter(None, hints))),
        level=Level.UNKNOWN,
    )
    if cause.code != FindingCode.SSH_UNREACHABLE:
        return finding
    # Monitoring knows an unreachable node by the code and the place of the original finding.
    return finding.copy_with(code=cause.code, where=cause.where)


def _describe_missing_evidence(attempt: Attempt, member: EtcdMember) -> Finding:
    """Return the finding about a member that may be from before the reset, or another machine's."""
    return Finding(
        f"etcd lists a member for {member.node}, but nothing shows that it joined after the reset",
        details=["it has neither a new member ID with its own database, nor a new database"],
        hint=Hint(
            f"if {member.node} is still joining, run this command again in a minute\n"
            "otherwise the old servers may have overwritten the restored data, and "
            + _format_second_restore_hint(attempt)
        ),
        level=Level.UNKNOWN,
    )


def _describe_new_machine(observation: Observation, name: str) -> Finding | None:
    """Return a finding if a new machine may answer for a lost server. It can join at any moment."""
    observed = f"{name} is declared off, but answers {observation.answering[name]}"
    state = observation.off_servers.get(name)
    if state and state.node.runs_etcd and not state.has_database:
        hint = "let it join, and run this command again"
        if state.is_unit_stopped:
            hint += f"\nor add `--back={name}` to `next`, which starts RKE2 there in its turn"
        details = ["it has no database, and has not joined the restored etcd yet"]
        return Finding(observed, details=details, hint=Hint(hint), level=Level.UNKNOWN)
    if name not in observation.unreadable_off_servers:
        return None
    cause = split_into_findings(observation.unreadable_off_servers[name])[0]
    hints = [cause.hint, f"once {name} can be read, run this command again"]
    level = Level.UNKNOWN
    if cause.code != FindingCode.OTHER_MACHINE:
        level = Level.FAIL
        hints.append("only if it is the old machine, with its old database, power it off")
    details = [cause.headline, *cause.details]
    return Finding(
        observed, details=details, hint=Hint("\n".join(filter(None, hints))), level=level
    )


def _list_unrecorded(attempt: Attempt, observation: Observation) -> list[NodeState]:
    """Return the members that the restore itself has not started."""
    waiting = {state.name for state in observation.list_unmarked(attempt.id, "started")}
    return [state for state in list_running_members(attempt, observation) if state.name in waiting]


def _can_be_admitted(attempt: Attempt, state: NodeState) -> bool:
    """Return whether the server's script has the step `admit`, and that step would not refuse."""
    was_stopped = not state.markers.isdisjoint({"stopping", "stopped"})
    return state.record.id != attempt.id or not (state.has_old_script or was_stopped)


def build_admission(attempt: Attempt, observation: Observation) -> Action | None:
    """Return the action that records the members which have joined without the restore's steps."""
    commands = tuple(
        NodeCommand(state.name, step)
        for state in _list_unrecorded(attempt, observation)
        if _can_be_admitted(attempt, state)
        for step in ("guard", "admit")
    )
    if not commands:
        return None
    return Action("Record the servers that have rejoined already", commands, "They keep running.")


def check_members_recorded(attempt: Attempt, observation: Observation) -> Iterator[Finding]:
    """Yield a finding for each member that `admit` cannot record. Later steps would stop it."""
    for state in _list_unrecorded(attempt, observation):
        directory = f"{scripts.STATE_DIR}/{attempt.id}"
        command = f"sudo sh -c 'cd {directory} && date +%s >started && rm -f blocked'"
        yield Finding(
            "has joined the restored etcd, although the restore has not started it",
            where=state.name,
            hint=Fix(f"leave it running, and record its start:\non {state.name}: {command}"),
        )
