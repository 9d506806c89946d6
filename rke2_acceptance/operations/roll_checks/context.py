"""The context of a gate of a roll, which adds the roll, the node, acceptances and health."""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from typing import Any, Final, cast

from rke2_acceptance.cluster.inventory.access import (
    Reason,
    ReasonCode,
    not_checked_because,
)
from rke2_acceptance.cluster.inventory.health_checks import explain_left_out
from rke2_acceptance.cluster.queries.context import VALUES, Context
from rke2_acceptance.cluster.queries.findings import Finding, Findings, Level, Urgency, get_level
from rke2_acceptance.cluster.queries.polling import WaitPolicy
from rke2_acceptance.cluster.queries.prefetch import (
    BatchClient,
    RefreshingClient,
    end_speculation,
    prefetch,
)
from rke2_acceptance.cluster.queries.query import Query
from rke2_acceptance.common.findings.catalog import all_codes_have_policy
from rke2_acceptance.common.findings.catalog.policy import Policy
from rke2_acceptance.common.messages.text import sanitize
from rke2_acceptance.components.etcd.majority import count_quorum
from rke2_acceptance.operations.diagnosis.causes import ETCD_QUORUM_CAUSE
from rke2_acceptance.operations.disruption.acceptances import (
    find_acceptance,
    list_accepted_names,
    offer_acceptance,
)
from rke2_acceptance.operations.health import registry
from rke2_acceptance.operations.health.context import HealthContext
from rke2_acceptance.procedures.rolls.events import RollKind
from rke2_acceptance.procedures.rolls.state import NodeStatus
from rke2_acceptance.records.applylog.health.results import LEFT_OUT
lazy from rke2_acceptance.cluster.inventory.cluster import Node
lazy from rke2_acceptance.procedures.rolls.state import Roll
lazy from rke2_acceptance.records.applylog.record import GateRecord

type RollCheck = Callable[[RollContext], Query[Findings]]
"""A check that yields its requests, like a query, and returns its findings."""

_PINS_OF_RKE2: Final = frozenset({"rke2", "kubernetes", "etcd"})
_MAX_SENTENCE_LENGTH: Final = 600


@dataclass(frozen=True, slots=True, kw_only=True)
class RollContext(Context):
    """The context of one running gate of a roll.

    Attributes:
        state: The roll. During the first `before`, it has no events, because it is not open yet.
        current_node: The node of a rolling step. Use `node`.
        saved: The facts to keep with the roll if the step passes, shared by the step's gates.
            They must be small. `before` adds them to `state.facts`, and the other steps store them
            in their event.
        baseline: The baseline, which only the gates of the first `before` fill, each under its own
            key. The `node` step has none, so that its cost does not grow with the cluster.
        options: The values of the command's further options, by their names in Python.
        acceptable: Whether the roll's acceptances apply to this gate.
        note: Shows a sentence to the operator, such as what to do next.
        add_history: Gives the context of a health check what this workstation's log knows.
        list_open_undos: Returns the undos that are still open in this workstation's log.
        get_open_restore: Returns the id of the restore that is open in that log, or "".
        require_custom_checks: Runs the operator's own checks, and raises unless they pass.
        require_working_network: Runs the network test, and raises unless it passes.
        remove_test_pods: Removes what network tests have left, and raises unless it is gone.
    """

    now: datetime = field(default_factory=lambda: datetime.now(UTC))
    facts: dict[str, Any] = field(default_factory=dict)
    state: Roll
    current_node: Node | None = None
    saved: dict[str, Any] = field(default_factory=dict)
    baseline: dict[str, Any] = field(default_factory=dict)
    options: Mapping[str, Any] = field(default_factory=dict)
    acceptable: bool = False
    note: Callable[[str], None] = lambda _: None
    add_history: Callable[[HealthContext], HealthContext] = lambda context: context
    list_open_undos: Callable[[], Iterable[GateRecord]] = tuple
    get_open_restore: Callable[[], str] = str
    require_custom_checks: Callable[[RollContext], None] = end_speculation
    require_working_network: Callable[[RollContext], None] = end_speculation
    remove_test_pods: Callable[[RollContext], None] = end_speculation

    @property
    def node(self) -> Node:
        """Return the node of the rolling step."""
        assert self.current_node is not None
        return self.current_node

    @property
    def is_opening(self) -> bool:
        """Return whether this is the `before` that opens the roll, and not one that resumes it."""
        return not self.state.events

    def record_observed(self, sentence: str, *gate_ids: str) -> None:
        """Record what a check has read, for the report's row of one of these gates.

        Other gates repeat the same check among several others, or for many nodes.
        """
        if self.check in gate_ids:
            self.facts["observed"] = sanitize(sentence, _MAX_SENTENCE_LENGTH)

    def leave_unchecked(self, portion: str, reason: str) -> None:
        """Record that a portion of the gate, or `WHOLE_CHECK`, was not checked.

        It is not a warning, so that a role which was enough stays enough when a release adds a
        request. The run's last line names it.
        """
        self.facts.setdefault(LEFT_OUT, {})[portion] = not_checked_because(reason)
        if portion:
            self.note(f"Not checked: {portion}, because {reason}.")

    def check_health(
        self,
        *check_ids: str,
        node: Node | None = None,
        hosts: Collection[str] | None = None,
        excuse_roll: bool = False,
        after_change: bool = False,
    ) -> list[Finding]:
        """Run built-in health checks, and return their findings of every level.

        The checks use the history in the log, but add nothing to it. A check for a part that the
        cluster does not have is left out.

        Args:
            check_ids: The ids of the checks, such as `H13`.
            node: Leaves out the findings that are only about other nodes.
            hosts: The only nodes on which the checks of single nodes run.
            excuse_roll: Whether a finding that the roll explains becomes a warning.
            after_change: Whether a fault counts at once, without health's grace period. The checks
                then share the results of the step's other gates instead of asking again.
        """
        # The inventory names either the old version or the new one. The roll's gates check both.
        pins = {key: pin for key, pin in self.cluster.versions.items() if key not in _PINS_OF_RKE2}
        cluster = replace(self.cluster.with_skipped_nodes, versions=pins)
        without_grace = replace(cluster, limits=replace(cluster.limits, transition=0.0))
        hosts = [node.name] if node else hosts
        checks = registry.list_speculative_checks(cluster, check_ids, hosts)
        client = cast("BatchClient", self.client if after_change else RefreshingClient(self.client))
        # This ends a speculative run. The step's batch is sent again whenever a gate has waited,
        # and health's many requests are needed only once.
        client.prefetch([])
        now = prefetch(client, checks, include_secrets=True)
        findings: list[Finding] = []
        changed = {
            name
            for name, progress in self.state.nodes.items()
            if progress.status is not NodeStatus.PENDING
        }
        replaced = self.state.nodes.keys() - changed if self.state.kind is RollKind.REPLACE else ()
        consistency_facts: Mapping[str, Any] = {}
        for check_id in check_ids:
            if explain_left_out(cluster, check_id) and not cluster.discovery_errors:
                continue
            keeps_grace = all_codes_have_policy(check_id, Policy.KEEPS_GRACE_PERIOD)
            has_grace = keeps_grace or not after_change
            checked = cluster if has_grace else without_grace
            ctx = self.add_history(HealthContext.without_history(checked, client, check_id))
            ctx = replace(ctx, now=now, hosts=hosts, roll=self.state if excuse_roll else None)
            ctx = replace(ctx, skipped=self.state.skipped, changed=changed, to_be_replaced=replaced)
            findings += registry.run_health_check(ctx, node)
            for portion, reason in ctx.facts.get(LEFT_OUT, {}).items():
                if Reason(reason).code == ReasonCode.NOT_CHECKED:
                    self.leave_unchecked(portion, reason.obstacle)
            if check_id == "H8":
                consistency_facts = ctx.facts
        is_reported = any(finding.code == "H10.quorum" for finding in findings)
        # A failed discovery has asked no member, so it is no reason to suspect etcd.
        if not is_reported and not cluster.is_undiscovered:
            findings += _check_quorum(consistency_facts)
        return findings

    def drop_accepted(self, findings: Iterable[Finding], *, by_name_only: bool = False) -> Findings:
        """Return the findings that were not accepted, and turn the others into warnings.

        With `by_name_only`, accepting the whole gate is not enough: the object must be named.
        """
        accepted = {
            entry: reason
            for entry, reason in self.state.accepted.items()
            if "=" in entry or not by_name_only
        }
        gate_ids = list_accepted_names(self.check)
        remaining = []
        for finding in findings:
            parts = Finding(finding)
            if not self.acceptable or get_level(finding) is not Level.FAIL:
                remaining.append(finding)
            elif reason := find_acceptance(accepted, gate_ids, parts.nodes):
                brief = Finding(parts.observed, where=parts.where, expected=parts.expected)
                self.warn(f"accepted ({reason}): {brief}")
            else:
                remaining.append(offer_acceptance(finding, self.check, "roll"))
        return tuple(remaining)

    def _apply_policy(self, findings: list[Finding]) -> Iterable[Finding]:
        """Return the findings that are not accepted. An accepted one hides no unknown result."""
        return self.drop_accepted(Context._apply_policy(self, findings))

    def _get_wait_policy(self, within: float) -> WaitPolicy:
        """Return the policy under which the gates of a step share one timeout."""
        return WaitPolicy("roll", within, self.limits.roll_poll, self.limits.roll_settle)


def _check_quorum(consistency_facts: Mapping[str, Any]) -> Iterator[Finding]:
    """Yield a finding unless H8 saw a majority of members that have a leader.

    Otherwise accepting the findings about each unreachable member would accept lost quorum.
    """
    for row in consistency_facts.get(VALUES, ()):
        is_about_leader = row["name"] == "etcd_members_with_leader"
        if is_about_leader and row["value"] < count_quorum(min_voters=int(row["minimum"])):
            message = f"only {row['value']:g} of {row['minimum']:g} members report a leader"
            yield Finding(
                message,
                code="H10.quorum",
                where="etcd",
                level=Level.UNKNOWN,
                urgency=Urgency.CLUSTER_DOWN,
                expected="so etcd may have lost its quorum",
                cause=ETCD_QUORUM_CAUSE,
            )
