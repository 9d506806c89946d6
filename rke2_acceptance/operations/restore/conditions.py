"""Checks and descriptions of an observation that several steps of a restore share."""

from collections.abc import Iterable, Iterator, Mapping

from rke2_acceptance.cluster.queries.findings import Finding, Fix, Hint, Level, split_into_findings
from rke2_acceptance.cluster.queries.known_causes import Log
from rke2_acceptance.common.messages.text import format_first_names
from rke2_acceptance.components.etcd.majority import count_quorum
from rke2_acceptance.operations.diagnosis.examination.log_reader import format_log_command
from rke2_acceptance.operations.restore.actions import Wait
from rke2_acceptance.operations.restore.scripts import STATE_DIR
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.operations.restore.attempt import Attempt
lazy from rke2_acceptance.operations.restore.state import NodeState, Observation


def format_acceptance_hint(name: str) -> Hint:
    """Return the advice on how a named person accepts a risk."""
    return Hint(f'to go on all the same, add `--accept="{name}: REASON" --authorize=NAME`')


def format_off_hint(name: str) -> Hint:
    """Return the advice on how to leave a node behind."""
    return Hint(
        f'to go on without it, power it off and add `--off="{name}: REASON" --authorize=NAME`'
    )


def format_reset_hint(server: NodeState) -> Hint:
    """Return the commands that show what a reset is doing. Its etcd is a static pod."""
    return Hint(
        f"on {server.name}: sudo tail -n 50 {STATE_DIR}/{server.record.id}/reset.log\n"
        f"on {server.name}: {format_log_command(server.node, Log.ETCD)}"
    )


def wait_for_command(state: NodeState) -> Wait:
    """Return the wait for a printed command that is still running."""
    hint = f"on {state.name}: ps -ef --forest"
    # The restored etcd may need a server that has started.
    if not (state.is_server and "started" in state.markers):
        hint += f"\nif it hangs, as an unmount can, reboot {state.name}"
    return Wait(f"the command on {state.name} has ended", Hint(hint))


def describe_abandonment(attempt: Attempt) -> Finding:
    """Return the finding about a restore that someone has given up."""
    hint = Hint("`rke2-acceptance restore abandon` shows what is left of the way back")
    return Finding(f"restore {attempt.id} was abandoned", hint=hint)


def has_stopped_server(attempt_id: str, observation: Observation) -> bool:
    """Return whether the attempt has begun to stop the servers."""
    running = observation.list_unmarked(attempt_id, "stopping", "stopped")
    return sum(state.is_server for state in running) < len(observation.servers)


def check_off_servers_are_minority(
    cluster: Cluster, attempt: Attempt, unreachable: Iterable[str] = ()
) -> Iterator[Finding]:
    """Yield a finding if the servers that are off or unreachable could form a quorum."""
    intact = {*attempt.off, *unreachable} - attempt.destroyed.keys()
    names = [node.name for node in cluster.etcd_nodes if node.name in intact]
    if len(names) >= count_quorum(min_voters=len(cluster.etcd_nodes)):
        yield Finding(
            f"{', '.join(names)} could form a quorum, and running agents would follow them",
            details=["make sure that they are powered off, and not just unreachable"],
        )


def check_nodes_accounted_for(
    observation: Observation, *, keeps_data: bool = False
) -> Iterator[Finding]:
    """Yield a finding unless every node has been observed, or is declared off and is silent.

    Args:
        observation: The present state of the nodes.
        keeps_data: Whether a survivor's database is about to be copied, so the newest is wanted.
    """
    for name, source in observation.answering.items():
        danger = "with its old database, it can form a second cluster"
        hint = f"power it off, or let it take part in the restore by adding `--back={name}`"
        if keeps_data:
            danger = "it may have newer data, or etcd may need it for its quorum"
            hint = "leave it running, and run this command again without its --off or --destroyed"
        observed = f"{name} is declared off, but answers {source}"
        yield Finding(observed, details=[danger], hint=Fix(hint))
    yield from describe_unreachable(observation.unreachable)


def describe_unreachable(reasons: Mapping[str, str]) -> Iterator[Finding]:
    """Yield an UNKNOWN finding for each of these nodes, with the way to declare it off."""
    for name, reason in reasons.items():
        cause = split_into_findings(reason)[0]
        declaration = f'`--off="{name}: REASON" --authorize=NAME`'
        advice = (
            f"if {name} is lost, make sure that it is and stays powered off, and add {declaration}"
        )
        yield Finding(
            f"the state of {name} is not known",
            details=[cause.headline, *cause.details],
            hint=Hint("\n".join(filter(None, [cause.hint, advice]))),
            level=Level.UNKNOWN,
        )


def check_inventory_has_attempt(cluster: Cluster, attempt: Attempt) -> Iterator[Finding]:
    """Yield a finding if the inventory lacks a node with which the restore began."""
    # Discovery sees only the Nodes that are registered, and the restore changes those.
    known = {*attempt.destroyed, *(node.name for node in cluster.nodes)}
    if missing := sorted(set(attempt.nodes) - known):
        observed = f"the cluster had {format_first_names(missing, 5)} when `restore before` passed"
        hint = Fix("use the inventory that it named, or add them to yours")
        yield Finding(observed, hint=hint, level=Level.UNKNOWN)


def check_no_other_attempt(attempt: Attempt, observation: Observation) -> Iterator[Finding]:
    """Yield a finding for each node on which another restore has begun since `before`."""
    for state in observation.nodes.values():
        is_other = state.record.id not in {"", attempt.id, *attempt.earlier_ids}
        if is_other and (state.is_server or state.is_held):
            yield Finding(
                f"has the restore {state.record.id}",
                where=state.name,
                expected=f"expected {attempt.id}",
                hint=Hint("talk to whoever began it, and then run `restore before` again"),
            )


def check_quorum(cluster: Cluster, observation: Observation) -> Iterator[Finding]:
    """Yield a finding unless every server is a started voter with a ready API (P1)."""
    expected = {node.name for node in cluster.etcd_nodes}
    for node in cluster.control_planes:
        state = observation.nodes.get(node.name)
        if state is None:
            yield Finding("the server is off", where=node.name)
        elif node.runs_etcd and not state.members:
            yield Finding("etcd does not answer", where=node.name)
        elif node.runs_etcd and state.voters != expected:
            observed = f"etcd has the members {format_members(state)}"
            yield Finding(observed, where=node.name, expected="expected a voter on every server")
        elif node.runs_api_server and not state.is_api_ready:
            yield Finding(f"the API is not ready: {state.readyz or 'no answer'}", where=node.name)


def format_members(server: NodeState) -> str:
    """Return the members that the server's etcd lists."""
    names = (
        (member.node or member.name or "unnamed") + (" (learner)" if member.is_learner else "")
        for member in server.members
    )
    return ", ".join(sorted(names))


def describe_server(server: NodeState) -> str:
    """Return the unit, the reset flag, the database, the members and `/readyz` in one line."""
    is_guarded = server.has_guard and "blocked" in server.markers
    database = "incomplete database" if "db/etcd" in server.files else "no database"
    parts = [
        f"RKE2 {server.version} {server.unit_state}",
        "guarded" if is_guarded else "",
        f"{server.running_reset} is running" if server.running_reset else "",
        *(f"drill marker {marker}" for marker in server.drill_markers),
        "reset-flag present" if "db/reset-flag" in server.files else "no reset-flag",
        "database present" if server.has_database else database,
        "tombstone present" if "db/etcd/tombstone" in server.files else "",
        f"members {format_members(server)}" if server.members else "etcd does not answer",
        f"/readyz {'ok' if server.is_api_ready else server.readyz or 'does not answer'}",
    ]
    return f"{server.name}: {'; '.join(filter(None, parts))}"


def list_preserved_data(attempt: Attempt, observation: Observation) -> list[str]:
    """Return every database that was moved aside, and every archive on the workstation."""
    servers = observation.servers
    archives = (attempt.get_saved_path(state.name) for state in servers if attempt.save_directory)
    return [
        *(f"{state.name}: {path}" for state in servers for path in state.preserved),
        *(f"this workstation: {path}" for path in archives if path.exists()),
    ]
