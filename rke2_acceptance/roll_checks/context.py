"""The context of a gate of a roll: the cluster, the roll, the node, and ways to give a verdict."""

from __future__ import annotations

import shlex
from collections.abc import Callable
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from typing import TYPE_CHECKING, Any, TypeAlias, TypeVar

from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import (
    Finding,
    Findings,
    combine_findings,
    require_no_findings,
)
from rke2_acceptance.queries.query import Query, Uncached, or_unknown, run_query
from rke2_acceptance.queries.results import Unknown
from rke2_acceptance.queries.settling import WaitPolicy, check_eventually

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from rke2_acceptance.inventory.cluster import Cluster, Limits, Node
    from rke2_acceptance.queries.findings import Wait
    from rke2_acceptance.queries.query import Observer
    from rke2_acceptance.queries.requests import Client
    from rke2_acceptance.rolls.state import Roll

ObserverT = TypeVar("ObserverT", bound="Observer")
RollCheck: TypeAlias = Callable[["RollContext"], Query[Findings]]
"""A generator that yields requests, like a query, and returns its findings."""


@dataclass(frozen=True, slots=True)
class RollContext:
    """The context of one running gate of a roll.

    Attributes:
        state: The roll. During the first `before`, it has no events, because it is not open yet.
        gate_id: The id of the gate, such as `next.quorum`.
        current_node: The node of a rolling step. Use `node`.
        facts: The facts for the gate's line in the apply log.
        saved: The facts to keep with the roll if the step passes, shared by the step's gates.
            They must be small. `before` adds them to `state.facts`, and the other steps store them
            in their event.
        baseline: The baseline, which only the gates of the first `before` fill, each under its own
            key. The `node` step has none, so that its cost does not grow with the cluster.
        options: The values of the command's further options, by their names in Python.
        acceptable: Whether the roll's acceptances apply to this gate.
        note: Shows a sentence to the operator, such as what to do next.
    """

    cluster: Cluster
    client: Client
    state: Roll
    gate_id: str
    wait: Wait
    current_node: Node | None = None
    facts: dict[str, Any] = field(default_factory=dict)
    saved: dict[str, Any] = field(default_factory=dict)
    baseline: dict[str, Any] = field(default_factory=dict)
    options: Mapping[str, Any] = field(default_factory=dict)
    acceptable: bool = False
    note: Callable[[str], None] = lambda _: None

    @property
    def limits(self) -> Limits:
        """Return the thresholds and timeouts of this cluster."""
        return self.cluster.limits

    @property
    def node(self) -> Node:
        """Return the node of the rolling step."""
        assert self.current_node is not None
        return self.current_node

    @property
    def is_opening(self) -> bool:
        """Return whether this is the `before` that opens the roll, and not one that resumes it."""
        return not self.state.events

    def query(self, observer: type[ObserverT]) -> ObserverT:
        """Return an observer, such as `Nodes`, whose subqueries a check can yield."""
        return observer(self.cluster, self.client)

    def evaluate(self, *checks: RollCheck, refresh: bool = False) -> Findings:
        """Run the checks concurrently, and return their findings that are not accepted.

        Raises:
            InconclusiveError: There are no findings, but a check was inconclusive.
        """

        def run_all() -> Query[list[Findings | Unknown]]:
            subqueries = [or_unknown(check(self)) for check in checks]
            results: list[Findings | Unknown] = yield (
                Uncached(subqueries) if refresh else subqueries
            )
            return results

        return self.combine_results(run_query(self.client, run_all()))

    def combine_results(self, results: Sequence[Findings | Unknown]) -> Findings:
        """Return the findings that are not accepted. An accepted one hides no unknown result."""
        findings = (
            finding for result in results if isinstance(result, tuple) for finding in result
        )
        return combine_findings(
            self.drop_accepted(findings),
            (result.reason for result in results if isinstance(result, Unknown)),
        )

    def drop_accepted(self, findings: Iterable[str]) -> Findings:
        """Return the findings that were not accepted, and turn the others into warnings."""
        remaining = []
        for finding in findings:
            if reason := self._find_acceptance(Finding(finding).where):
                parts = Finding(finding)
                brief = Finding(parts.observed, where=parts.where, expected=parts.expected)
                warnings = [*self.facts.get("remarks", ()), f"accepted ({reason}): {brief}"]
                self.facts["remarks"] = list(dict.fromkeys(warnings))
            else:
                remaining.append(self._offer_acceptance(finding) if self.acceptable else finding)
        return tuple(remaining)

    def _offer_acceptance(self, finding: str) -> str:
        """Return the finding with the option that would accept it as the last step of its hint."""
        if not isinstance(finding, Finding) or "--accept" in finding.hint:
            return finding
        is_one_object = finding.where and " " not in finding.where
        name = f"{self.gate_id}={finding.where}" if is_one_object else self.gate_id
        step = f"to accept it for this roll, add --accept={shlex.quote(f'{name}: REASON')}"
        hint = type(finding.hint)("\n".join(filter(None, (finding.hint, step))))
        return type(finding)(finding, hint=hint)

    def _find_acceptance(self, where: str) -> str | None:
        """Return the reason with which a finding about these objects was accepted, if it was."""
        step, _, name = self.gate_id.partition(".")
        # What was accepted before the first node holds when it is measured again for each node.
        gate_ids = [self.gate_id, f"before.{name}"] if step == "next" else [self.gate_id]
        accepted = self.state.accepted if self.acceptable else {}

        def find_reason(name: str) -> str | None:
            # A pattern covers objects whose names change, such as Longhorn's budgets.
            patterns = (entry for entry in accepted if "=" in entry and fnmatchcase(name, entry))
            return accepted.get(name) or next((accepted[entry] for entry in patterns), None)

        for gate_id in gate_ids:
            reasons = [where and find_reason(f"{gate_id}={item}") for item in where.split(", ")]
            if reason := accepted.get(gate_id) or (all(reasons) and reasons[0]):
                return reason
        return None

    def require(self, *checks: RollCheck) -> None:
        """Run the checks once, and raise unless they all pass."""
        require_no_findings(self.evaluate(*checks))

    def require_eventually(self, *checks: RollCheck, description: str, within: float) -> None:
        """Repeat the checks until they all pass, and raise if `within` seconds go by first.

        The gates of a step share that time. An inconclusive attempt is repeated too, because a node
        that is restarting is unreachable for a while. A `PermanentFinding` ends the wait.
        """
        attempts = 0

        def attempt() -> Findings:
            nonlocal attempts
            attempts += 1
            if attempts == 1:
                try:
                    return self.evaluate(*checks)
                except InconclusiveError as error:
                    # `check_eventually` would give up on an inconclusive first attempt.
                    return (str(error),)
            return self.evaluate(*checks, refresh=True)

        policy = WaitPolicy("roll", within, self.limits.roll_poll, self.limits.roll_settle)
        require_no_findings(check_eventually(attempt, self.wait, policy, description))
