"""Chooses the next step out of a restore drill that has not finished. This is pure.

Only the servers are asked, so every operator gets the same answer, whichever log they have. The
commands of an `Action` are steps of the drill's `seal.sh`.
"""

from collections.abc import Iterator
from dataclasses import dataclass

from rke2_acceptance.cluster.queries.findings import Finding, Hint
from rke2_acceptance.operations.restore import conditions
from rke2_acceptance.operations.restore.actions import Action, Done, NodeCommand, Stop, Wait
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.operations.restore.actions import Decision
lazy from rke2_acceptance.operations.restore.state import NodeState, Observation


def list_drill_runs(observation: Observation) -> list[str]:
    """Return the runs that have sealed or reset a server, or else the last one that has begun."""
    servers = observation.servers
    runs = {marker.partition("-")[2] for state in servers for marker in state.drill_markers}
    return sorted(runs) or sorted(run for state in servers for run in state.unsealed_runs)[-1:]


@dataclass(frozen=True, slots=True)
class DrillState:
    """What was measured after a restore drill. Every server is in the observation.

    Attributes:
        run: The id of the drill's run, or "" if only its guard is left.
        is_fully_restored: Whether the reset's output shows that it has restored the snapshot.
        serves_snapshot: Whether the first server's API has the marker from before the snapshot,
            and lacks the one from after it.
    """

    cluster: Cluster
    observation: Observation
    run: str
    is_fully_restored: bool = False
    serves_snapshot: bool = False

    @property
    def first(self) -> NodeState:
        """Return the server on which the drill resets etcd."""
        return self.observation.servers[0]

    @property
    def peers(self) -> list[NodeState]:
        """Return the other servers."""
        return self.observation.servers[1:]

    @property
    def may_have_reset(self) -> bool:
        """Return False only if the first server proves that no reset began."""
        return self.run not in self.first.unsealed_runs

    @property
    def has_started_normally(self) -> bool:
        """Return whether option 1 has succeeded. The reset's own pods may serve the API earlier."""
        is_running = self.first.unit_state == "active" and not self.first.running_reset
        return self.serves_snapshot and is_running and not self.is_sealed(self.first)

    @property
    def is_replaced(self) -> bool:
        """Return whether the drill has no mark left, or a gated restore has taken over from it."""
        if any(state.drill_markers for state in self.observation.servers):
            return False
        resets = (entry for entry in self.observation.history if entry.has_reset)
        return not self.run or any(self.run in entry.record.replaces for entry in resets)

    @property
    def is_whole(self) -> bool:
        """Return whether every server is unsealed, runs, votes and has a ready API."""
        servers = self.observation.servers
        if any(self.is_sealed(state) or state.unit_state != "active" for state in servers):
            return False
        return not any(conditions.check_quorum(self.cluster, self.observation))

    def is_sealed(self, server: NodeState) -> bool:
        """Return whether a mark of the drill keeps RKE2 from starting on the server."""
        return not {f"sealed-{self.run}", f"reset-{self.run}"}.isdisjoint(server.drill_markers)

    def has_set_aside(self, peer: NodeState) -> bool:
        """Return whether the peer's old database is where the drill moves it."""
        names = ["sealed"] if self.is_sealed(peer) else ["sealed", "before"]
        endings = tuple(f"/db.{name}-{self.run}/etcd" for name in names)
        return any(path.endswith(endings) for path in peer.preserved)


def has_recovered(cluster: Cluster, observation: Observation) -> bool:
    """Return whether every server was observed, and none needs a further step of a restore."""
    servers = observation.servers
    if len(servers) < len(cluster.control_planes) or any(state.is_held for state in servers):
        return False
    runs = list_drill_runs(observation) or [""]
    return all(DrillState(cluster, observation, run).is_whole for run in runs)


def choose_way_out(drill: DrillState) -> Decision:
    """Return what is safe now, provided that the drill's run is dead."""
    first = drill.first
    if len(runs := list_drill_runs(drill.observation)) > 1:
        return _stop(Finding(f"the servers have marks of several drills: {', '.join(runs)}"))
    if first.running_reset:
        hint = Hint(f"on {first.name}: systemctl show -p ActiveState,Result 'rke2-reset-*'")
        return Wait(f"the reset on {first.name} has ended", hint)
    if drill.is_replaced:
        return Done() if drill.is_whole else _remove_unused_guards(drill)
    if not drill.may_have_reset:
        return Done() if drill.is_whole else _start_on_old_databases(drill)
    if findings := [finding for peer in drill.peers for finding in _check_peer(drill, peer)]:
        return _stop(*findings)
    return _start_first_server(drill) if drill.is_sealed(first) else _rejoin_peers(drill)


def _stop(*findings: Finding) -> Stop:
    """Return a stop after which only the lead may go on."""
    return Stop(findings, has_failed=True)


def _remove_unused_guards(drill: DrillState) -> Decision:
    """Return the commands that remove a guard which seals nothing, but makes health give no fix."""
    guarded = [state for state in drill.observation.servers if state.has_drill_guard]
    commands = tuple(NodeCommand(state.name, "end") for state in reversed(guarded))
    note = "This starts nothing. The servers are not healthy, so check their health afterwards."
    return Action("No server is sealed, so remove the drill's guard", commands, note)


def _start_on_old_databases(drill: DrillState) -> Decision:
    """Return the commands that undo a drill whose reset never began."""
    stopped = [peer for peer in drill.peers if peer.is_unit_stopped or drill.is_sealed(peer)]
    if not (stopped or drill.first.is_unit_stopped):
        hint = Hint(f"on {drill.first.name}: sudo journalctl -u rke2-server -n 50")
        return Wait("all servers vote and have a ready API", hint)
    # The first server goes first even if it runs, because `free` also rules out a late reset.
    commands = tuple(NodeCommand(state.name, "free") for state in (drill.first, *stopped))
    note = "Run these in order, and the others only if the first exits 0."
    return Action(
        "Its reset never began, so start the servers on their old databases", commands, note
    )


def _check_peer(drill: DrillState, peer: NodeState) -> Iterator[Finding]:
    """Yield a finding if the peer has, or could start, another etcd than the restored one."""
    is_sealed = drill.is_sealed(peer)
    restored_ids = {member.id for member in drill.first.members}
    own_ids = {member.id for member in peer.members}
    observed = ""
    if not drill.has_set_aside(peer):
        observed = "its old database has not been set aside"
    elif is_sealed and (peer.has_listeners or not peer.is_unit_stopped):
        observed = "RKE2 or its control plane runs, although the server is sealed"
    elif is_sealed and "db/etcd" in peer.files:
        observed = "has a database again, although its old one was set aside"
    elif is_sealed and not peer.settings.server_url:
        observed = "no `server` could be read in its settings, so it may found an empty cluster"
    elif not is_sealed and drill.is_sealed(drill.first):
        observed = f"its seal was removed before {drill.first.name} was started"
    elif restored_ids and own_ids and restored_ids.isdisjoint(own_ids):
        observed = f"runs another etcd cluster than {drill.first.name}"
    if observed:
        yield Finding(observed, where=peer.name)


def _start_first_server(drill: DrillState) -> Decision:
    """Return the normal start of the first server, if it would come up with the snapshot."""
    first = drill.first
    if not drill.is_fully_restored:
        return _stop(Finding("the snapshot was not fully restored", where=first.name))
    if not first.is_unit_stopped:
        return _stop(Finding("RKE2 runs, although the server is sealed", where=first.name))
    return Action(f"Start {first.name} normally", (NodeCommand(first.name, "lift"),))


def _rejoin_peers(drill: DrillState) -> Decision:
    """Return the start of one peer, once all servers before it serve the snapshot."""
    first = drill.first
    limits = drill.cluster.limits
    started = [peer for peer in drill.peers if not drill.is_sealed(peer)]
    if first.is_api_ready and not drill.serves_snapshot:
        observed = "does not serve the snapshot, and may have started as an empty cluster"
        return _stop(Finding(observed, where=first.name))
    for peer in started:
        if not (peer.name in first.voters and peer.is_api_ready and peer.unit_state == "active"):
            return _wait_for(peer, "is a voting etcd member", limits.peer_rejoin)
    if not (drill.serves_snapshot and first.unit_state == "active"):
        return _wait_for(first, "serves the snapshot", limits.api_port_open)
    expected = {state.name for state in (first, *started)}
    if first.voters != expected or len(first.members) != len(expected):
        observed = f"etcd lists {conditions.format_members(first) or 'no members'}"
        names = ", ".join(sorted(expected))
        return _stop(Finding(observed, where=first.name, expected=f"expected {names}"))
    if sealed := next(filter(drill.is_sealed, drill.peers), None):
        return Action(f"Let {sealed.name} rejoin", (NodeCommand(sealed.name, "lift"),))
    findings = list(conditions.check_quorum(drill.cluster, drill.observation))
    return _stop(*findings) if findings else Done()


def _wait_for(server: NodeState, condition: str, limit: float) -> Decision:
    """Return a wait for a server that is starting, or a stop if its start has failed."""
    hint = Hint(f"on {server.name}: sudo journalctl -u rke2-server -n 50")
    if server.is_unit_stopped:
        observed = f"is no longer sealed, but RKE2 is {server.unit_state}"
    elif server.seal_age > limit:
        observed = f"{limit:g} s after its start, nothing proves that it {condition}"
    else:
        return Wait(f"{server.name} {condition}", hint)
    return _stop(Finding(observed, where=server.name, hint=hint))
