"""Chooses the actions that bring the nodes back after the reset. This is pure.

None of them needs a valid authorization. A server that fails stops everything. Whatever else fails,
on an agent or at a webhook, is put last, so that it holds back no node that does not need it.

For a rebuilt node, only the password's Secret is deleted, since deleting a server's Node also
removes its etcd member.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import cached_property
from typing import Final

from rke2_acceptance.cluster.queries.findings import Diagnose, Finding, Hint
from rke2_acceptance.cluster.queries.host.units import format_unit_hint, get_rke2_unit_name
from rke2_acceptance.operations.restore import conditions, restarts, scripts, settings
from rke2_acceptance.operations.restore.actions import (
    Action,
    Decision,
    NodeCommand,
    Stop,
    Wait,
    build_action,
    build_stop,
)
from rke2_acceptance.operations.restore.failures import describe_crash_loop
from rke2_acceptance.operations.restore.state import RestoredObjects
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.operations.restore.attempt import Attempt
lazy from rke2_acceptance.operations.restore.state import NodeState, Observation

# An agent usually starts within seconds. The other servers wait this long for one that does not.
_AGENT_START_SECONDS: Final = 90
# The platform's restart waits this long for a server that is joining.
_SERVER_JOIN_SECONDS: Final = 90


def stop_without_restored_database(first: NodeState) -> Stop | None:
    """Return a stop if the restored server would start as an empty cluster."""
    if first.has_database:
        return None
    return Stop((Finding("the restored database is gone", where=first.name),), has_failed=True)


@dataclass(frozen=True)
class Rejoin:
    """The rules after the reset. Like those before it, each relies on the earlier ones."""

    cluster: Cluster
    attempt: Attempt
    observation: Observation
    has_failed: Callable[[NodeCommand], bool]

    @property
    def first(self) -> NodeState:
        """Return the server on which the snapshot was restored."""
        return self.observation.nodes[self.attempt.server]

    @property
    def objects(self) -> RestoredObjects:
        """Return what needs attention in the restored API, as far as that is known."""
        return self.observation.objects or RestoredObjects()

    @cached_property
    def started(self) -> list[NodeState]:
        """Return the nodes that the restore has started or restarted."""
        return self.list_marked("started")

    @cached_property
    def rejected(self) -> list[str]:
        """Return the nodes that cannot register until their old password is deleted."""
        names = self.objects.rejected_nodes
        return [name for name in names if not self.list_marked(f"readmitted-{name}")]

    def list_marked(self, marker: str) -> list[NodeState]:
        """Return the nodes that have this marker of the attempt."""
        return self.observation.list_marked(self.attempt.id, marker)

    def list_decisions(self) -> Iterator[Decision | None]:
        """Yield the decision for each step, in order."""
        yield from self._keep_servers_running()
        waiting = [
            state
            for state in self.observation.list_unmarked(self.attempt.id, "started")
            if state.name not in self.rejected
        ]
        # If the restored server has only etcd, its data can be checked only through another one.
        peers = sorted(
            (state for state in waiting if state.is_server),
            key=lambda state: not state.node.runs_api_server,
        )
        server = self.observation.find_api_server(self.attempt.uid)
        if server is None:
            yield from map(self._start_peer, peers)
            hint = Hint(
                'bring one back; if all are gone for good, see "Replacing lost servers" in '
                "docs/restoring.md"
            )
            yield Stop((Finding("every API server is declared off", hint=hint),))
            return
        if self.observation.objects is None:
            yield Wait(
                f"the API on {server.name} lists its nodes",
                Hint("`rke2-acceptance health` shows why it does not"),
            )
        agents = [state for state in waiting if not state.is_server]
        started_agents = [state for state in self.started if not state.is_server]
        starting = [state for state in started_agents if state.unit_state != "active"]
        hold_plans = self._hold_plans(server)
        readmit = self._readmit(server)

        yield self._unless_failed(hold_plans)
        yield from map(self._unless_failed, self._start_again(started_agents))
        yield from (
            self.wait_until_joined(state)
            for state in starting
            if state.start_age <= min(_AGENT_START_SECONDS, self.cluster.limits.peer_rejoin)
            and not (state.is_unit_stopped or state.is_crash_looping)
        )
        yield self._start_agents(agents, may_redirect=not peers, may_retry=False)
        yield self._restart_agents_again(may_retry=False)
        # The pods on a waiting server are evicted after a few minutes, so the platform comes later.
        for start in map(self._start_peer, peers):
            yield self._unless_failed(start)
            yield from self._restart_platform_early()
            yield start
        yield self._unless_failed(readmit)
        yield from map(self._unless_failed, self._restart_platform())

        yield from (hold_plans, readmit)
        yield from self._restart_platform()
        yield from self._start_again(started_agents)
        yield self._restart_agents_again(may_retry=True)
        yield from map(self.wait_until_joined, starting)
        yield self._start_agents(agents, may_redirect=True, may_retry=True)
        yield build_stop(finding for state in agents for finding in self._check_agent(state))
        yield build_stop(restarts.check_nothing_postponed(self.attempt, self.observation))
        yield build_stop(restarts.check_restarted_by_hand(self.attempt, self.observation))
        yield self._finish(server)

    def _unless_failed(self, decision: Decision | None) -> Action | None:
        """Return the decision if it is an action, and none of its commands has failed before."""
        if isinstance(decision, Action) and not any(map(self.has_failed, decision.commands)):
            return decision
        return None

    def _keep_servers_running(self) -> Iterator[Decision | None]:
        """Yield the start of the restored server, and the waits for every started server."""
        first = self.first
        if reset := self.observation.reset:
            arguments = ["after-failure"] if reset.failure else []
            title = f"Lift the guard and start {first.name}"
            yield build_action(title, [first], "start", *arguments)
        if findings := tuple(self._check_one_restored_cluster()):
            yield Stop(findings, has_failed=True)
        if first.is_unit_stopped:
            yield stop_without_restored_database(first)
        servers = [state for state in self.started if state.is_server]
        if any(map(self._is_join_troubled, servers)):
            yield from self._restart_platform_early()
        yield from self._start_again(servers)
        # The server that keeps exiting may be why an earlier one has no quorum.
        servers.sort(key=lambda state: not state.is_crash_looping)
        yield from map(self.wait_until_joined, servers)
        yield self._wait_for_equal_members()

    def _is_join_troubled(self, server: NodeState) -> bool:
        """Return whether another server's join has failed, or is taking long."""
        if server.name == self.first.name:
            return False
        if server.is_unit_stopped:
            return True
        decision = self.wait_until_joined(server)
        is_slow = isinstance(decision, Wait) and server.start_age > _SERVER_JOIN_SECONDS
        # While one server joins, the earlier ones can be without a quorum.
        is_latest = all(
            server.start_age <= other.start_age for other in self.started if other.is_server
        )
        return isinstance(decision, Stop) or (is_slow and is_latest)

    def _wait_for_equal_members(self) -> Wait | Stop | None:
        """Return a wait while the servers list different members, and a stop if that lasts."""
        servers = [state for state in self.started if state.node.runs_etcd]
        if len({frozenset(member.id for member in state.members) for state in servers}) <= 1:
            return None
        details = [f"{state.name}: {conditions.format_members(state)}" for state in servers]
        remaining = self.cluster.limits.peer_rejoin - min(state.start_age for state in servers)
        if remaining >= 0:
            condition = "all servers list the same etcd members"
            return Wait(condition, reason="; ".join(details), seconds_left=remaining)
        finding = Finding("the servers do not list the same etcd members", details=details)
        return Stop((finding,), has_failed=True)

    def _start_again(self, states: list[NodeState]) -> Iterator[Decision | None]:
        """Yield the action for started nodes that have stopped, or a stop if one keeps failing."""
        stopped = []
        for state in states:
            if state.unit_state == "failed" and "restarted" in state.markers:
                yield _build_join_failure(state, f"RKE2 on {state.name} has failed twice")
            elif state.is_unit_stopped and state.has_open_attempt:
                stopped.append(state)
        yield build_action("Start RKE2 again where it has stopped", stopped, "start-again")

    def _check_one_restored_cluster(self) -> Iterator[Finding]:
        """Yield a finding for each started node that runs anything but the restored cluster."""
        names = {state.name for state in self.started} | self.attempt.off.keys()
        for state in self.started:
            if state.uid not in {"", self.attempt.uid}:
                observed = "serves an empty or another cluster, not the snapshot's"
                details = [f"kube-system has the UID {state.uid}, expected {self.attempt.uid}"]
                yield Finding(observed, where=state.name, details=details)
            elif _are_different_clusters(state, self.first):
                yield Finding("is a member of a second etcd cluster", where=state.name)
            elif any(member.name and member.node not in names for member in state.members):
                observed = "etcd has members that this restore has not started"
                yield Finding(
                    observed, where=state.name, details=[conditions.format_members(state)]
                )
            elif self.attempt.version not in {"", state.version}:
                observed = f"RKE2 {state.version} was installed during the rollback"
                yield Finding(
                    observed, where=state.name, expected=f"expected {self.attempt.version}"
                )

    def wait_until_joined(self, state: NodeState) -> Wait | Stop | None:
        """Return a wait while a started node is joining, and a stop once that takes too long."""
        node = state.node
        if node.runs_etcd and state.name not in self.first.voters & state.voters:
            condition = f"{state.name} is a voting member of the restored etcd"
        elif node.runs_api_server and not (state.is_api_ready and state.uid == self.attempt.uid):
            condition = f"the API on {state.name} is ready and serves the snapshot's cluster"
        elif state.unit_state != "active" and self.observation.find_api_server(self.attempt.uid):
            condition = f"RKE2 on {state.name} has started"
        else:
            return None
        if state.is_crash_looping:
            return Stop((describe_crash_loop(self.attempt, state),))
        # A server that joins or reboots takes the quorum from the earlier ones for a while.
        ages = [other.start_age for other in self.started]
        # The start that follows a repair gets the whole time, however long the repair has taken.
        ages += (
            other.run_age
            for other in self.started
            if other.run_age is not None and (other.is_server or other is state)
        )
        age = min(ages)
        if (remaining := self.cluster.limits.peer_rejoin - age) >= 0:
            hint = format_unit_hint(state.name, get_rke2_unit_name(node))
            return Wait(condition, hint, self._describe_wait(state), remaining)
        return _build_join_failure(state, f"timed out after {age} s waiting until {condition}")

    def _describe_wait(self, state: NodeState) -> str:
        """Return what keeps a started node from being ready, as far as the servers show that."""
        running = {server.name for server in self.observation.servers if server.members}
        if silent := sorted(self.first.voters - running):
            return f"etcd does not answer on {', '.join(silent)}, and may have no quorum"
        if state.is_server:
            return conditions.describe_server(state)
        return f"its unit is {state.unit_state}"

    def _hold_plans(self, server: NodeState) -> Action | None:
        """Return the action that keeps the upgrade controller from undoing a rollback."""
        if not (self.objects.unheld_plans and server.has_open_attempt):
            return None
        return Action(
            "Hold the Plans that would upgrade the nodes again. Do it at once",
            tuple(
                NodeCommand(server.name, "hold-plan", (name,)) for name in self.objects.unheld_plans
            ),
            "This labels the nodes, so it also holds a Plan that Git puts back.",
        )

    def _readmit(self, server: NodeState) -> Action | None:
        """Return the action that lets the rejected nodes register."""
        commands = tuple(NodeCommand(server.name, "readmit", (name,)) for name in self.rejected)
        title = "Delete the old passwords of the nodes that were rebuilt since the snapshot"
        return Action(title, commands) if commands else None

    def _start_agents(
        self, agents: list[NodeState], *, may_redirect: bool, may_retry: bool
    ) -> Action | None:
        """Return the action that starts the stopped agents, or restarts one and then the rest.

        Args:
            agents: The agents that the restore has not started yet.
            may_redirect: Whether no server is left to start, so that a registration address which
                does not answer is replaced with the restored server.
            may_retry: Whether to include the agents on which one of these commands has failed.
        """
        commands = {state.name: self._list_agent_commands(state) for state in agents}
        ready = [
            state
            for state in agents
            if not any(self._check_agent(state))
            and (
                may_redirect or state.is_unit_stopped or self.observation.reaches_own_server(state)
            )
            and (may_retry or not any(map(self.has_failed, commands[state.name])))
        ]
        earlier = [state.unit_state for state in self.started if not state.is_server]
        note = "Their pods keep running."
        if all(state.is_unit_stopped for state in ready):
            title = "Start the agents"
            note = ""
        elif "active" in earlier:
            title = "Restart RKE2 on the other agents"
        elif earlier:
            # What keeps the first agent from starting would take the kubelet from all of them.
            return None
        else:
            ready = [min(ready, key=lambda state: state.unit_state != "active")]
            title = f"Restart RKE2 on the first agent, {ready[0].name}"
            note = "Its pods keep running."
        if not all(map(self.observation.reaches_own_server, ready)):
            note += f" Where `server` does not answer, it is {self.first.name} until the end."
        selected = tuple(command for state in ready for command in commands[state.name])
        return Action(title, selected, note.strip()) if selected else None

    def _check_agent(self, agent: NodeState) -> Iterator[Finding]:
        """Yield a finding for each reason why the agent would not come back from a restart."""
        yield from settings.check_correctable(self.cluster, self.attempt, agent)
        if not self.observation.registration.get(agent.name):
            url = scripts.get_join_url(self.cluster, self.attempt, agent.node)
            yield Finding(
                f"reaches neither its `server` nor {url}",
                where=agent.name,
                hint=Hint(
                    f"check its network and firewall\n{conditions.format_off_hint(agent.name)}"
                ),
            )

    def _list_agent_commands(self, agent: NodeState) -> list[NodeCommand]:
        """Return the commands that correct an agent's settings and give it a new kubelet."""
        name = agent.name
        commands = settings.list_corrections(self.cluster, self.attempt, agent)
        url = agent.settings.server_url
        if not self.observation.reaches_own_server(agent):
            commands.append(NodeCommand(name, "set-server"))
            url = scripts.get_join_url(self.cluster, self.attempt, agent.node)
        if agent.record.id != self.attempt.id or "enrolled" in agent.markers:
            restart = NodeCommand(name, "restart", (settings.get_probe_target(url),))
            return [NodeCommand(name, "enroll"), *commands, restart]
        if not (agent.is_unit_stopped and "stopped" in agent.markers):
            # Release 0.4.0 has guarded this agent, and its `stop` leaves an agent's pods running.
            commands.append(NodeCommand(name, "stop"))
        return [*commands, NodeCommand(name, "start")]

    def _restart_agents_again(self, *, may_retry: bool) -> Action | None:
        """Return the action for the agents that may have followed a server which came back.

        Args:
            may_retry: Whether to include the agents on which the command has failed, or whose
                registration address does not answer.
        """
        stale = restarts.list_stale_agents(self.attempt, self.observation)
        commands = tuple(
            command
            for state in stale
            for command in [restarts.build_agent_restart(self.attempt, state)]
            if may_retry
            or (self.observation.reaches_own_server(state) and not self.has_failed(command))
        )
        if not commands:
            return None
        earlier = [
            state.unit_state
            for state in self.started
            if not (state.is_server or restarts.has_missed_round(self.attempt, state))
        ]
        if "active" in earlier:
            title = "Restart RKE2 again on the other agents"
        elif earlier:
            # What keeps the first agent from starting would take the kubelet from all of them.
            return None
        else:
            commands = commands[:1]
            title = f"Restart RKE2 again on the first agent, {commands[0].node}"
        note = "A server that came back may have served its old data to the agents. "
        return Action(title, commands, note + "Their pods keep running.")

    def _restart_platform(self) -> Iterator[Action | None]:
        """Yield the wait for restarted pods that were not Ready, and the restart of the others."""
        yield restarts.build_platform_restart(self.attempt, self.observation, is_retry=True)
        yield restarts.build_platform_restart(self.attempt, self.observation)

    def _restart_platform_early(self) -> Iterator[Action | None]:
        """Yield the platform's restart ahead of a join, which may need a webhook or the network."""
        if self.observation.find_api_server(self.attempt.uid):
            yield from map(self._unless_failed, self._restart_platform())

    def _start_peer(self, peer: NodeState) -> Action:
        """Return the action that lets one more server join."""
        title = f"Lift the guard and start {peer.name}"
        start = NodeCommand(peer.name, "start")
        differing = tuple(
            path
            for path, digest in sorted(self.attempt.bootstrap_digests.items())
            if peer.bootstrap_digests.get(path, digest) != digest
        )
        if not differing:
            return Action(title, (start,))
        note = (
            "Its CAs and keys that differ from the snapshot's are set aside first, because RKE2 "
            'would exit with "newer than datastore".'
        )
        return Action(title, (NodeCommand(peer.name, "set-aside-files", differing), start), note)

    def _finish(self, server: NodeState) -> Action | None:
        """Return the last action. The deletions come last, because a webhook can refuse them."""
        absent = [
            name for name in self.objects.absent_nodes if not self.list_marked(f"deleted-{name}")
        ]
        needs_snapshot = "new-snapshot" not in self.first.markers
        parts = {
            "remove the guards and put `server` back": [
                NodeCommand(state.name, "finish")
                for state in self.started
                if state.has_open_attempt
            ],
            "take a new snapshot": [NodeCommand(self.first.name, "new-snapshot")]
            if needs_snapshot
            else [],
            "delete the Nodes that are gone": [
                NodeCommand(server.name, "delete-node", (name,)) for name in absent
            ],
        }
        title = ", then ".join(text for text, commands in parts.items() if commands)
        if not title:
            return None
        unlisted = ", ".join(name for name in absent if name not in self.attempt.destroyed)
        note = f"If the machine of {unlisted} still exists, add it to the inventory instead."
        commands = tuple(command for part in parts.values() for command in part)
        return Action(title[0].upper() + title[1:], commands, note if unlisted else "")


def _are_different_clusters(one: NodeState, other: NodeState) -> bool:
    """Return whether the member lists of two servers differ by more than a join would explain.

    A second restore can keep the cluster's ID and the restored member's, but never a peer's.
    """
    pairs = [(left, right) for left in one.members for right in other.members]
    if any(left.node and left.node == right.node and left.id != right.id for left, right in pairs):
        return True
    return bool(pairs) and all(left.id != right.id for left, right in pairs)


def _build_join_failure(state: NodeState, observed: str) -> Stop:
    """Return the stop for a started node that has not joined. Only an agent can be left behind."""
    hint = format_unit_hint(state.name, get_rke2_unit_name(state.node))
    if not state.is_server:
        hint = Diagnose(f"{hint}\n{conditions.format_off_hint(state.name)}")
    return Stop((Finding(observed, hint=hint),), has_failed=state.is_server)
