"""Protects the servers during a user's drill, however its test sends its commands.

Such a drill may be a repair, one half of a procedure, or a deliberate total outage. So it may begin
on an unhealthy cluster, and it may leave a server stopped if it never tries to start it.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING, Final

from rke2_acceptance.cluster.queries.findings import (
    Finding,
    Fix,
    Level,
    format_findings,
    get_level,
    split_into_findings,
)
from rke2_acceptance.cluster.queries.host.machine import Machines
from rke2_acceptance.cluster.queries.host.units import format_unit_hint
from rke2_acceptance.cluster.queries.polling import Deadline, poll_until
from rke2_acceptance.cluster.queries.results import Unknown, value_or_unknown
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.control_plane.servers import Servers
from rke2_acceptance.components.etcd.majority import count_quorum
from rke2_acceptance.drills.advice import adapt_advice
from rke2_acceptance.drills.disruptive_commands import CommandEffect
from rke2_acceptance.drills.locks import DrillRefusedError
from rke2_acceptance.drills.safety import DISRUPTION_KINDS

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
    from rke2_acceptance.cluster.queries.polling import OnWait
    from rke2_acceptance.cluster.transport.remote_client import RemoteClient
    from rke2_acceptance.components.control_plane.servers import ServerState
    from rke2_acceptance.drills.plan import PlanningClient

_LASTING_STOPS: Final = frozenset({CommandEffect.STOP, CommandEffect.KILLALL})
_SHUTDOWNS: Final = frozenset({CommandEffect.REBOOT, CommandEffect.POWER_OFF})
_STOPS: Final = _LASTING_STOPS | _SHUTDOWNS | {CommandEffect.RESTART}


def _describe_missing_server(node: Node, regressions: Sequence[str]) -> Finding:
    """Return the finding that a server was healthy before the drill, and is not healthy now."""
    return Finding(
        f"{node.name} did not return after the drill",
        where=node.name,
        details=[finding.observed for finding in split_into_findings(*regressions)],
        hint=format_unit_hint(node.name, "rke2-server"),
    )


def plan_server_reads(cluster: Cluster, client: PlanningClient, nodes: Sequence[Node]) -> None:
    """Plan what `ServerGuard` reads around each test, and before one of these nodes goes down."""
    from rke2_acceptance.operations.disruption.assessment import assess
    from rke2_acceptance.operations.disruption.model import Disruption
    from rke2_acceptance.operations.disruption.policy import POLICIES, Caller

    client.clear_cache()
    Servers(cluster, client).states()
    Servers(cluster, client).votes()
    client.add_note("after each test, these reads repeat until the servers have returned")
    with client.grouping("one of your own commands would take a node down"):
        for node in nodes:
            for kind in dict.fromkeys(DISRUPTION_KINDS.values()):
                assess(cluster, client, Disruption([node], kind), POLICIES[Caller.PLAIN_DRILL])
            Machines(cluster, client).boot_id(node)
    client.add_note("the same is read for any other node that your commands would take down")
    client.add_note("if RKE2's settings name further files, users or sysctls, these are read too")


@dataclass
class ServerGuard:
    """Follows the servers through one drill, on all of its hosts.

    Attributes:
        warnings: The warnings about the current host's test.
        is_repeat: Whether the current host's test repeats one that has left the latch.
        may_be_undoing: Whether the test has stopped a server or is in its teardown. A stop may then
            be a part of its undo, so only an unsafe killall script is refused.
    """

    cluster: Cluster
    client: RemoteClient
    add_note: Callable[[str], object]
    warnings: list[str] = field(default_factory=list)
    is_repeat: bool = False
    may_be_undoing: bool = False
    _unhealthy: dict[Node, ServerState] = field(default_factory=dict)
    _healthy: dict[Node, ServerState] = field(default_factory=dict)
    _votes: dict[str, bool] = field(default_factory=dict)
    _stopped: set[Node] = field(default_factory=set)
    _stopped_earlier: set[Node] = field(default_factory=set)
    _absent: dict[Node, ServerState] = field(default_factory=dict)
    _old_boot_ids: dict[Node, str] = field(default_factory=dict)

    def take_over(self, previous: ServerGuard) -> None:
        """Follow the servers that the run's previous drill has left stopped or without a quorum.

        Otherwise the second half of a procedure would pass, although no server has returned.
        """
        self._healthy = dict(previous._absent)
        self._absent = dict(previous._absent)
        self._stopped = previous._stopped.intersection(previous._absent)
        self._stopped_earlier = set(self._stopped)

    def measure_before_test(self) -> None:
        """Record which servers are healthy, and which of etcd's members are up."""
        self.warnings = []
        self.may_be_undoing = False
        self._old_boot_ids = {}
        states = self._read_states()
        self._votes = Servers(self.cluster, self.client).votes()
        # A server that an earlier host's test has taken down is still expected to return.
        self._healthy |= {node: state for node, state in states.items() if state.is_healthy}
        self._unhealthy = {node: states[node] for node in states if node not in self._healthy}

    def is_running(self, node: Node) -> bool:
        """Return whether the node is a healthy server that this drill has not stopped."""
        return node in self._healthy and node not in self._stopped

    def admit_commands(self, effects: Mapping[Node, Sequence[CommandEffect]]) -> None:
        """Record the effects of commands that are about to be sent together.

        Raises:
            DrillRefusedError: None of the commands may be sent.
        """
        servers = [node for node in effects if node in self.cluster.control_planes]
        stopping = [node for node in servers if _STOPS.intersection(effects[node])]
        if stopping and not self.may_be_undoing:
            self._require_quorum_survives(stopping)
        for node, node_effects in effects.items():
            self._check_obstacles(node, node_effects)
        self.may_be_undoing |= bool(stopping)
        for node in servers:
            for effect in effects[node]:
                self._record_effect(node, effect)

    def _check_obstacles(self, node: Node, effects: Sequence[CommandEffect]) -> None:
        """Refuse an unsafe killall script, and warn about every other obstacle."""
        # The start rules take time to import, and most runs take no node down.
        from rke2_acceptance.operations.disruption.assessment import assess
        from rke2_acceptance.operations.disruption.model import Disruption, Question
        from rke2_acceptance.operations.disruption.policy import POLICIES, Caller

        policy = POLICIES[Caller.PLAIN_DRILL]
        if self.may_be_undoing:
            policy = {Question.KILLALL: policy[Question.KILLALL]}
        list_hosts_behind = self.client.bastion.list_hosts_behind
        for kind in dict.fromkeys(filter(None, map(DISRUPTION_KINDS.get, effects))):
            disruption = Disruption([node], kind, list_hosts_behind=list_hosts_behind)
            assessment = assess(self.cluster, self.client, disruption, policy)
            killall = assessment.refusals.get(Question.KILLALL, ())
            # Broken settings make the script's effect unknown, and a repair must still run.
            if unsafe := [finding for finding in killall if get_level(finding) is Level.FAIL]:
                raise DrillRefusedError(format_findings(unsafe))
            for note in assessment.notes:
                self.add_note(note)
            self.warnings += (finding.copy_with(hint="") for _, finding in assessment.warnings)
            for findings in assessment.refusals.values():
                self.warnings += (Finding(finding).copy_with(hint="") for finding in findings)

    def _require_quorum_survives(self, stopping: Sequence[Node]) -> None:
        """Refuse a stop that costs the quorum only because a member was already down."""
        down = {name for name, is_up in self._votes.items() if not is_up}
        down -= {node.name for node in self._stopped - self._stopped_earlier}
        if not down:
            return
        # The test may have repaired that member in the meantime.
        self.client.clear_cache()
        votes = Servers(self.cluster, self.client).votes() or self._votes
        voting = {name for name, is_up in votes.items() if is_up}
        down &= votes.keys() - voting
        targets = voting & {node.name for node in stopping if node in self._healthy}
        remaining = len(voting - targets)
        quorum = count_quorum(min_voters=len(votes))
        if len(voting) >= quorum and remaining < quorum <= remaining + len(down):
            down_names = ", ".join(sorted(down))
            target_names = ", ".join(sorted(targets))
            raise DrillRefusedError(
                Finding(
                    f"the command that stops {target_names} is refused, "
                    f"because etcd is already down on {down_names}",
                    details=[f"{remaining} of {len(votes)} members would remain"],
                    expected=f"expected {quorum} members for a quorum",
                    hint=Fix(f"repair {down_names}, and then authorize the drill again"),
                )
            )

    def _record_effect(self, node: Node, effect: CommandEffect) -> None:
        """Record whether the server is now meant to stay stopped, and whether it will reboot."""
        if effect in _LASTING_STOPS:
            self._stopped.add(node)
        elif effect is not CommandEffect.DRAIN:
            self._stopped.discard(node)
            self._stopped_earlier.discard(node)
            # Otherwise a repeat would pass, and clear the latch, on the server that it had lost.
            if self.is_repeat and any(self._votes.values()) and node in self._unhealthy:
                self._healthy[node] = self._unhealthy.pop(node).as_repaired()
        if effect in _SHUTDOWNS and not isinstance(boot_id := self._read_boot_id(node), Unknown):
            self._old_boot_ids[node] = boot_id

    def wait_for_servers(self, on_wait: OnWait) -> None:
        """Wait for the servers that were healthy, and warn about those that stay stopped.

        Raises:
            CheckFailedError: A server has not returned in time.
            InconclusiveError: No server can be reached.
        """
        for node, state in self._unhealthy.items():
            problem = "unhealthy" if state.is_reachable else "unreachable"
            self.warnings.append(
                f"{node.name} was {problem} before the drill, so the suite did not wait for it"
            )
        limits = self.cluster.limits
        shutdown_deadline = Deadline.after(limits.server_stop)
        warnings: list[str] = []

        def check_servers() -> str:
            warnings.clear()
            pending = self._list_pending_reboots()
            if pending and not shutdown_deadline.expired:
                return format_findings(pending)
            # The reboot may have been conditional, cancelled, or scheduled for later.
            warnings.extend(pending)
            return self._check_servers(warnings)

        try:
            poll_until(
                check_servers,
                lambda problems: not problems,
                within=limits.peer_rejoin + (limits.reboot if self._old_boot_ids else 0),
                every=limits.vip_poll,
                description="the servers are healthy again",
                on_wait=on_wait,
            )
        finally:
            self.warnings += warnings

    def _list_pending_reboots(self) -> list[str]:
        """Describe each server that still runs, because a command returns before its reboot."""
        return [
            f"{node.name} has not rebooted, although the drill sent a command that may reboot it"
            for node, boot_id in self._old_boot_ids.items()
            if self._read_boot_id(node) == boot_id
        ]

    def _check_servers(self, warnings: list[str]) -> str:
        """Return what is wrong with the servers that must return, and add warnings about others."""
        states = self._read_states()
        has_lost_quorum = self._has_given_up_quorum(states)
        findings: list[str] = []
        self._absent = {}
        for node, before in self._healthy.items():
            if not (regressions := states[node].list_regressions(before)):
                continue
            self._absent[node] = before
            if node in self._stopped:
                start = Fix(f"on {node.name}: sudo systemctl start --no-block rke2-server")
                command = adapt_advice(self.cluster, start)
                drill = "an earlier drill" if node in self._stopped_earlier else "the drill"
                warnings.append(f"{drill} has left {node.name} stopped; start it {command}")
            elif has_lost_quorum and states[node].is_reachable:
                warnings.append(f"{node.name} has no quorum until the stopped servers are started")
            else:
                findings.append(_describe_missing_server(node, regressions))
        if not findings:
            return ""
        if not any(state.is_reachable for state in states.values()):
            raise InconclusiveError(format_findings(findings, "no server answers after the drill"))
        return format_findings(findings)

    def _has_given_up_quorum(self, states: Mapping[Node, ServerState]) -> bool:
        """Return whether etcd has no quorum, and cannot have one without the stopped servers."""
        members = self.cluster.etcd_nodes
        if self._stopped.isdisjoint(members):
            return False
        # A member may outlive `systemctl stop`, so a stop alone does not prove the loss.
        if any(state.has_etcd_leader for state in states.values()):
            return False
        quorum = count_quorum(min_voters=max(len(members), len(self._votes)))
        return sum(map(self.is_running, members)) < quorum

    def _read_states(self) -> dict[Node, ServerState]:
        """Return the present state of each server."""
        self.client.clear_cache()
        return Servers(self.cluster, self.client).states()

    def _read_boot_id(self, node: Node) -> str | Unknown:
        """Return the server's present boot ID."""
        return value_or_unknown(partial(Machines(self.cluster, self.client).boot_id.refresh, node))
