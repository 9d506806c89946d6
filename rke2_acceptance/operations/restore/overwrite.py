"""Chooses the actions that keep the cluster which has overwritten the restored data. This is pure.

The restored server's etcd is then a member of the old cluster again. But its API server, and every
client that has used it, still has the restored data in its cache.
"""

from collections.abc import Iterator
from typing import Final

from rke2_acceptance.cluster.queries.findings import Finding, Hint
from rke2_acceptance.components.etcd.majority import count_quorum
from rke2_acceptance.operations.restore import conditions, members, scripts
from rke2_acceptance.operations.restore.actions import Action, NodeCommand, Stop, Wait, build_stop
lazy from rke2_acceptance.operations.restore.actions import Decision
lazy from rke2_acceptance.operations.restore.attempt import Attempt
lazy from rke2_acceptance.operations.restore.rejoin import Rejoin
lazy from rke2_acceptance.operations.restore.state import NodeState, Observation

LOSS: Final = "Every write since the reset is lost."


def _list_servers_to_restart(attempt: Attempt, observation: Observation) -> list[NodeState]:
    """Return the servers that have served the restored data, or were stopped for it.

    The restored server comes last, because the others add to the quorum that has to spare it.
    """
    running = {state.name for state in members.list_running_members(attempt, observation)}
    touched = {state.name for state in observation.list_marked(attempt.id, "stopping")}
    servers = [
        state
        for state in observation.list_unmarked(attempt.id, "kept-cluster")
        if state.is_server and (state.name in touched or state.name not in running)
    ]
    return sorted(servers, key=lambda state: state.name == attempt.server)


def _list_other_voters(attempt: Attempt, observation: Observation, name: str) -> list[NodeState]:
    """Return the other servers that have been read, and have a voter's database."""
    return [
        state
        for state in members.list_running_members(attempt, observation)
        if state.name != name
        if (member := members.find_own_member(attempt, observation, state))
        if not member.is_learner
    ]


def check_cluster_can_be_kept(attempt: Attempt, observation: Observation) -> Iterator[Finding]:
    """Yield the reasons why `abandon` cannot keep the cluster that runs."""
    if not attempt.keeps_data:
        yield Finding("the old cluster has the data that this restore was meant to replace")
        return
    if attempt.is_over:
        yield Finding("the restore has ended")
        return
    if attempt.server not in observation.nodes:
        yield Finding(f"{attempt.server} cannot be read")
        return
    first = observation.nodes[attempt.server]
    if not first.members and "cancelled" not in first.markers:
        yield Finding(f"etcd on {first.name} does not run, and its database may be damaged")
        return
    names = members.list_member_nodes(attempt, observation)
    running = {state.name for state in members.list_running_members(attempt, observation)}
    for state in _list_servers_to_restart(attempt, observation):
        is_recorded = state.record.id == attempt.id
        has_old_database = state.name in running or (
            f"db/etcd-before-{attempt.id}/member/wal" in state.files
        )
        if is_recorded and "can-keep-cluster" not in state.markers:
            yield Finding(f"an earlier release wrote the restore's steps on {state.name}")
        elif state.node.runs_etcd and not (state.name in names and has_old_database):
            yield Finding(f"{state.name} has no database of the old cluster")
    has_restarted = "kept-cluster" in first.markers
    others = _list_other_voters(attempt, observation, attempt.server)
    quorum = count_quorum(members.list_members(attempt, observation) or ())
    if not has_restarted and len(others) < quorum:
        missing = ", ".join(sorted(names - running)) or "the other voters"
        yield Finding(f"etcd cannot spare {attempt.server} without {missing}")


def list_decisions(rejoin: Rejoin) -> Iterator[Decision | None]:
    """Yield the decision for each step that gives the restore up and keeps the old cluster."""
    attempt = rejoin.attempt
    observation = rejoin.observation
    findings = tuple(members.check_nodes_known(attempt, observation))
    if findings or any(check_cluster_can_be_kept(attempt, observation)):
        yield Stop((*members.check_not_overwritten(attempt, observation), *findings))
    yield from (
        conditions.wait_for_command(state) for state in observation.nodes.values() if state.is_busy
    )
    for state in observation.list_marked(attempt.id, "kept-cluster"):
        if not state.is_unit_stopped:
            yield rejoin.wait_until_joined(state)
    for state in _list_servers_to_restart(attempt, observation):
        yield _restart_server(attempt, observation, state)
    yield members.build_admission(attempt, observation)
    yield build_stop(members.check_members_recorded(attempt, observation))
    yield from rejoin.list_decisions()


def _restart_server(attempt: Attempt, observation: Observation, state: NodeState) -> Decision:
    """Return the action that restarts one server's control plane, once etcd can spare it."""
    addresses: tuple[str, ...] = ()
    if state.name == attempt.server or members.find_own_member(attempt, observation, state):
        listed = members.list_members(attempt, observation) or ()
        member_ids = {member.id for member in listed}
        quorum = count_quorum(listed)
        ready = [
            other
            for other in _list_other_voters(attempt, observation, state.name)
            if {member.id for member in other.members} == member_ids
            if other.is_api_ready or not other.node.runs_api_server
        ]
        if len(ready) < quorum:
            return Wait(
                f"etcd can spare {state.name}",
                Hint(
                    "start RKE2 on the old servers if it is stopped there\n"
                    "`rke2-acceptance restore status` shows the state of each server"
                ),
                reason=f"{len(ready)} of the other voters are ready, and it needs {quorum}",
            )
        addresses = tuple(scripts.get_node_address(other.node) for other in ready)
    commands = [NodeCommand(state.name, "keep-cluster", addresses)]
    if state.record.id != attempt.id:
        commands.insert(0, NodeCommand(state.name, "guard"))
    title = f"Restart RKE2 and the control plane on {state.name}, with the old servers' data"
    note = f"This keeps the cluster that runs. {LOSS} All other pods keep running."
    return Action(title, tuple(commands), note)
