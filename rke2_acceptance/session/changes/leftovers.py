"""Finds the cordons, taints and stopped keepaliveds that a user's drills have left behind.

They are measured before and after each test, so it does not matter how the test caused them.

A cordon is identified by the time of its taint, so that one which a person lifts and makes again is
not taken for the drill's leftover.
"""

import re
import shlex
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import Final

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.cluster.queries.findings import Finding, Fix, Level
from rke2_acceptance.cluster.queries.host.units import Units, get_rke2_unit_name
from rke2_acceptance.cluster.queries.polling import poll_until
from rke2_acceptance.cluster.queries.query import or_unknown, run_queries
from rke2_acceptance.cluster.queries.results import Unknown
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.findings.verdicts import CheckFailedError
from rke2_acceptance.common.messages.text import sanitize
from rke2_acceptance.components.control_plane.servers import Servers
from rke2_acceptance.drills.advice import adapt_advice
from rke2_acceptance.drills.disruptive_commands import CommandEffect
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.queries.host.units import Unit
lazy from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode
lazy from rke2_acceptance.cluster.queries.polling import OnWait
lazy from rke2_acceptance.cluster.queries.requests import Client
lazy from rke2_acceptance.cluster.transport.remote_client import RemoteClient

# The apply log stores these names.
CORDON: Final = "cordon"
KEEPALIVED: Final = "keepalived"
TAINT: Final = "taint "
"""It is followed by `KEY:EFFECT`. By itself, it marks a node whose taints are known."""

_LEFTOVER_KINDS: Final = {
    CommandEffect.CORDON: CORDON,
    CommandEffect.DRAIN: CORDON,
    CommandEffect.STOP_KEEPALIVED: KEEPALIVED,
    CommandEffect.RESTART_KEEPALIVED: KEEPALIVED,
}
_CORDON_TAINT: Final = "node.kubernetes.io/unschedulable"
_AUTOMATIC_TAINT_PATTERN: Final = re.compile(
    r"node\.kubernetes\.io/(?:not-ready|unreachable|unschedulable|network-unavailable)"
    r"|node\.kubernetes\.io/\w+-pressure"
    r"|node\.cloudprovider\.kubernetes\.io/.*|.*cilium\.io/agent-not-ready"
)
"""Matches the keys of the taints that Kubernetes and Cilium set and remove themselves."""
_ADDED_TAINT_PATTERN: Final = re.compile(
    r"""(?<=[\s'"])([\w./-]+)(?:=[\w.-]*)?(:NoSchedule|:NoExecute)(?!-)"""
)
_MAX_TAINT_LENGTH: Final = 330

_LASTING_CORDON: Final = (
    "a cordon that is meant to last is made by hand first: uncordon the node, cordon it again "
    "yourself, and repeat the drill"
)
_LASTING_TAINT: Final = (
    "a taint that is meant to last is set by hand first: remove it, confirm that with "
    "--clear-latch, set it again yourself, and repeat the drill"
)

type Leftover = tuple[str, str]
"""A node's name, and `CORDON`, `KEEPALIVED` or a `TAINT`."""
type _State = str | Unknown | None
"""None if the node is in service. Otherwise, the time of its cordon or keepalived's state."""


def read_states(cluster: Cluster, client: Client) -> dict[Leftover, _State]:
    """Return each node's cordon and taints, and whether each server's keepalived runs."""
    servers = cluster.api_servers if cluster.has(Part.KEEPALIVED) else ()
    read_unit = Units(cluster, client).keepalived.subquery
    units = run_queries(client, {node.name: or_unknown(read_unit(node)) for node in servers})
    registered = Servers(cluster, client).registered_nodes()
    states: dict[Leftover, _State] = {}
    for node in cluster.nodes:
        states[node.name, CORDON] = registered if isinstance(registered, Unknown) else None
        if not isinstance(registered, Unknown) and node.name in registered:
            states |= _list_node_states(registered[node.name])
    return states | {(name, KEEPALIVED): _get_unit_state(unit) for name, unit in units.items()}


def _list_node_states(node: RegisteredNode) -> dict[Leftover, _State]:
    """Return the node's cordon, and each taint with which someone keeps pods off it."""
    states: dict[Leftover, _State] = {(node.name, TAINT): None}
    if node.unschedulable:
        times = (taint.time_added or "" for taint in node.spec.taints if taint.key == _CORDON_TAINT)
        states[node.name, CORDON] = next(times, "")
    for taint in node.spec.taints:
        is_automatic = _AUTOMATIC_TAINT_PATTERN.fullmatch(taint.key)
        if taint.effect in {"NoSchedule", "NoExecute"} and not is_automatic:
            name = sanitize(f"{taint.key}:{taint.effect}", _MAX_TAINT_LENGTH)
            states[node.name, TAINT + name] = ""
    return states


def _get_unit_state(unit: Unit | Unknown) -> _State:
    """Return None if the unit runs, or else its state."""
    if isinstance(unit, Unknown):
        return unit
    return None if unit.active in {"active", "reloading"} else unit.active


def check_cordons_undone(
    cluster: Cluster, client: RemoteClient, logged: Mapping[Leftover, str]
) -> list[Finding]:
    """Return a finding for each cordon or taint that the log shows as left, and that remains."""
    cordons = {leftover: since for leftover, since in logged.items() if leftover[1] != KEEPALIVED}
    if not cordons:
        return []
    leftovers = Leftovers(cluster, client, _states=read_states(cluster, client))
    leftovers.resume(cordons)
    return list(leftovers.list_findings())


@dataclass
class Leftovers:
    """What the drills of one run, or the attempt that it repeats, have taken out of service.

    Attributes:
        remaining: Each leftover, with its state as it was last measured.
        earlier: Those of them that an earlier drill or attempt has left.
    """

    cluster: Cluster
    client: RemoteClient
    remaining: dict[Leftover, str] = field(default_factory=dict)
    earlier: set[Leftover] = field(default_factory=set)
    _expected: set[Leftover] = field(default_factory=set)
    _states: dict[Leftover, _State] = field(default_factory=dict)
    _states_before: dict[Leftover, _State] = field(default_factory=dict)

    def copy_for_next_drill(self) -> Leftovers:
        """Return the leftovers as the run's next drill inherits them."""
        return replace(self, remaining=dict(self.remaining), earlier=set(self.remaining))

    def measure_before_test(self) -> None:
        """Record what is in service, and so must be in service after the test."""
        self._states = self._states_before = read_states(self.cluster, self.client)
        self._expected = {leftover for leftover, state in self._states.items() if state is None}
        self.remaining = {
            leftover: state
            for leftover, state in self.remaining.items()
            if self._get_state(leftover) is not None
        }
        self.earlier.intersection_update(self.remaining)
        self._expected.update(self.remaining)

    def resume(self, logged: Mapping[Leftover, str]) -> None:
        """Expect what an earlier attempt has left behind to be undone, if it still remains."""
        for leftover, since in logged.items():
            state = self._get_state(leftover)
            if state is None or leftover in self.remaining:
                continue
            # Someone who has lifted the drill's cordon and has made another means it to last.
            has_both_times = leftover[1] == CORDON and since and isinstance(state, str) and state
            if has_both_times and state != since:
                continue
            self.remaining[leftover] = since
            self.earlier.add(leftover)
            self._expected.add(leftover)

    def was_in_service(self, name: str, kind: str) -> bool:
        """Return whether the node was in service in this respect before the drills changed it."""
        return (name, kind) in self._expected

    def announce(self, name: str, effect: CommandEffect) -> None:
        """Count a change that is about to be sent, in case the run is killed before it measures."""
        if (kind := _LEFTOVER_KINDS.get(effect)) and self.was_in_service(name, kind):
            self.remaining.setdefault((name, kind), "")
            self.earlier.discard((name, kind))

    def announce_taints(self, name: str, script: str) -> None:
        """Count the new taints that a script is about to set, for the same reason."""
        for key, effect in _ADDED_TAINT_PATTERN.findall(script):
            leftover = (name, f"{TAINT}{key}{effect}")
            if (name, TAINT) in self._states_before and leftover not in self._states_before:
                self.remaining.setdefault(leftover, "")

    def list_own_changes(self, kind: str) -> set[str]:
        """Return the names of the nodes that the drills have taken out of service by now."""
        self.client.clear_cache()
        states = read_states(self.cluster, self.client)
        return {
            name
            for (name, other_kind), state in states.items()
            if other_kind == kind and isinstance(state, str) and self.was_in_service(name, kind)
        }

    def measure(self, retired: Collection[str] = ()) -> None:
        """Measure what remains. A retired server, such as a deleted one, needs no keepalived."""
        self._states = read_states(self.cluster, self.client)
        self._expected -= {(name, KEEPALIVED) for name in retired}
        # A node that has joined during the test has the taints of its configuration.
        self._expected |= {
            (name, kind)
            for name, kind in self._states.keys() - self._states_before.keys()
            if kind.startswith(TAINT) and (name, TAINT) in self._states_before
        }
        self.remaining = {
            leftover: state
            for leftover in sorted(self._expected)
            if isinstance(state := self._get_last_known_state(leftover), str)
        }

    def _get_state(self, leftover: Leftover) -> _State:
        """Return the latest state. A taint that is not listed is gone, unless no node was read."""
        name, kind = leftover
        cordon = self._states.get((name, CORDON))
        is_unread = kind.startswith(TAINT) and isinstance(cordon, Unknown)
        return cordon if is_unread else self._states.get(leftover)

    def _get_last_known_state(self, leftover: Leftover) -> _State:
        """Return the present state, or the earlier one if the present one is unknown."""
        state = self._get_state(leftover)
        return self.remaining.get(leftover) if isinstance(state, Unknown) else state

    def to_log_field(self) -> list[dict[str, str]]:
        """Return the leftovers as `find_leftovers` reads them."""
        return [
            {"node": name, "kind": kind, "state": state}
            for (name, kind), state in self.remaining.items()
        ]

    def check(
        self,
        on_wait: OnWait,
        *,
        has_later_drill: bool,
        has_later_host: bool,
        may_return: bool,
        is_cluster_down: bool,
    ) -> tuple[list[Finding], list[str]]:
        """Return the findings about the latest measurement, and warnings about what is excused.

        Args:
            on_wait: Shows the progress of a wait.
            has_later_drill: Whether another drill follows, which may undo any leftover.
            has_later_host: Whether this drill goes on, and so may undo an earlier drill's.
            may_return: Whether something that the drill has set in motion may yet undo one.
            is_cluster_down: Whether a node is down, which explains a state that is unknown.
        """
        excused = set(self.earlier) if has_later_host else set()
        if has_later_drill:
            excused.update(self.remaining)
        if is_cluster_down:
            excused.update(
                key for key in self._expected if isinstance(self._get_state(key), Unknown)
            )
        limits = self.cluster.limits

        def is_settled() -> bool:
            states = [self._get_state(leftover) for leftover in self._expected - excused]
            return not any(
                may_return or isinstance(state, Unknown) or state == "activating"
                for state in states
                if state is not None
            )

        def measure_again() -> bool:
            self.client.clear_cache()
            self.measure()
            return is_settled()

        if not is_settled():
            with suppress(CheckFailedError):
                poll_until(
                    measure_again,
                    bool,
                    within=limits.peer_rejoin,
                    every=limits.vip_poll,
                    description="the nodes are uncordoned and keepalived runs, as before",
                    on_wait=on_wait,
                )
        warnings = [
            f"{self.format_result(leftover)}, and a later drill of this run must undo that"
            for leftover in self.remaining
            if leftover in excused
        ]
        return list(self.list_findings(excused)), warnings

    def list_findings(self, excused: Collection[Leftover] = ()) -> Iterator[Finding]:
        """Yield a finding for each leftover, and an UNKNOWN one for each state that is unknown."""
        unknown: dict[str, str] = {}
        checked = sorted(self._expected.difference(excused))
        last_of_kind = {key[1].partition(" ")[0]: key for key in checked if key in self.remaining}
        for leftover in checked:
            name, kind = leftover
            if isinstance(state := self._get_state(leftover), Unknown):
                question = (
                    f"keepalived runs on {name}" if kind == KEEPALIVED else "a node is cordoned"
                )
                unknown[question] = state.reason
            elif state is not None:
                yield self._describe(leftover, is_last=leftover in last_of_kind.values())
        for question, reason in unknown.items():
            yield Finding(
                f"after the drill, it could not be checked whether {question}",
                details=[Finding(reason).observed],
                hint=Finding(reason).hint,
                level=Level.UNKNOWN,
            )

    def format_result(self, leftover: Leftover) -> str:
        """Return which drill has left what, as in `the drill has left agent-1 cordoned`."""
        drill = "an earlier drill" if leftover in self.earlier else "the drill"
        return f"{drill} has left {format_leftover(leftover)}"

    def _describe(self, leftover: Leftover, *, is_last: bool) -> Finding:
        """Return the finding about one leftover, with the command that undoes it."""
        name, kind = leftover
        if kind != KEEPALIVED:
            texts = [f"kubectl uncordon {name}", _LASTING_CORDON]
            if kind != CORDON:
                removal = shlex.quote(f"{kind.removeprefix(TAINT)}-")
                texts = [f"kubectl taint nodes {name} {removal}", _LASTING_TAINT]
            steps = [Fix(text, Effect.CHANGES_ETCD) for text in (texts if is_last else texts[:1])]
        else:
            start = Fix(f"on {name}: sudo systemctl start --no-block keepalived", Effect.STARTS)
            steps = [adapt_advice(self.cluster, start)]
        return Finding(self.format_result(leftover), where=name, fix=steps)


def describe_stop(cluster: Cluster, node: Node, *, is_earlier: bool, can_start: bool) -> Finding:
    """Return the finding about a node that this drill, or an earlier one, has left stopped."""
    unit = get_rke2_unit_name(node).removesuffix(".service")
    start = Fix(f"on {node.name}: sudo systemctl start --no-block {unit}")
    return Finding(
        f"{'an earlier drill' if is_earlier else 'the drill'} has left {node.name} stopped",
        where=node.name,
        hint=adapt_advice(cluster, start) if can_start else Fix(f"power {node.name} on"),
    )


def format_leftover(leftover: Leftover) -> str:
    """Return a leftover as the object of `has left`."""
    name, kind = leftover
    if kind.startswith(TAINT):
        return f"{name} with the {kind}"
    return f"{name} cordoned" if kind == CORDON else f"keepalived stopped on {name}"
