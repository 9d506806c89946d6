"""The context of a health check: the cluster, the check's history, and its verdict."""

from __future__ import annotations

from dataclasses import dataclass, field
from datetime import timedelta
from math import isfinite
from typing import TYPE_CHECKING, Any, Final, TypeVar

from rke2_acceptance.applylog.canonical_json import format_timestamp
from rke2_acceptance.applylog.health.counters import Counter, find_previous_reading
from rke2_acceptance.applylog.health.history import COUNTER_STARTS, COUNTERS, SAMPLES, STATES
from rke2_acceptance.applylog.health.results import (
    LEFT_OUT,
    VALUES,
    Finding,
    Level,
    Measurement,
    node_cause,
)
from rke2_acceptance.health import policy, removed_parts, rolls, verdict
from rke2_acceptance.health.gate_findings import convert_message
from rke2_acceptance.inventory.health.catalog import explain_left_out, explain_missing_part
from rke2_acceptance.inventory.text import sanitize
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.results import excerpt

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
    from datetime import datetime

    from rke2_acceptance.applylog.active_drills import RunningDrill
    from rke2_acceptance.applylog.health.history import CheckHistory, Sample
    from rke2_acceptance.inventory.cluster import Cluster, Limits, Node
    from rke2_acceptance.inventory.parts import Part
    from rke2_acceptance.queries.query import Observer
    from rke2_acceptance.queries.requests import Client
    from rke2_acceptance.rolls.state import Roll

ObserverT = TypeVar("ObserverT", bound="Observer")
_PARSE_ERRORS: Final = (ArithmeticError, AttributeError, LookupError, TypeError, ValueError)
_MAX_SUBJECT_LENGTH: Final = 320


@dataclass(frozen=True, slots=True)
class HealthContext:
    """The context of one running check.

    Attributes:
        cluster: The inventory.
        client: Sends requests, and caches the results of the batch.
        history: The values and findings of earlier runs of this check.
        check: The id of the check.
        now: When the results of the batch of queries arrived.
        facts: The facts to store in the check's row in the log.
        previous_facts: The facts of the check's previous row.
        drill_count: How many drills so far may have increased its counters.
        running_drills: The drills that other runs are performing right now.
        roll: The open upgrade or maintenance, which excuses the findings that it explains.
    """

    cluster: Cluster
    client: Client
    check: str
    now: datetime
    facts: dict[str, Any]
    previous_facts: Mapping[str, Any]
    history: CheckHistory
    drill_count: int = 0
    running_drills: Sequence[RunningDrill] = ()
    roll: Roll | None = None
    _removals: list[Finding] = field(default_factory=list)

    @property
    def limits(self) -> Limits:
        """Return the thresholds and timeouts of this cluster."""
        return self.cluster.limits

    def query(self, observer: type[ObserverT]) -> ObserverT:
        """Return an observer, such as `Nodes`, whose queries use the batch's results."""
        return observer(self.cluster, self.client)

    def record(self, measurement: Measurement) -> None:
        """Put a measurement into the check's row. Record a few per node, never one per pod."""
        if isfinite(measurement.value):
            row = verdict.encode_for_log(measurement) | {"value": round(measurement.value, 4)}
            if measurement.subject:
                row["subject"] = sanitize(measurement.subject, _MAX_SUBJECT_LENGTH)
            self.facts.setdefault(VALUES, []).append(row)

    def leave_out(self, portion: str, reason: str, *marks: str) -> None:
        """Record that a portion of the check does not apply to this cluster.

        If an earlier run left a failure of the portion open, this run fails, so that a change of
        the inventory cannot clear it silently. `marks` are the codes, ids or causes of those.
        """
        self.facts.setdefault(LEFT_OUT, {})[portion] = reason
        failures = removed_parts.list_open_failures(self.history)
        failures = [row for row in failures if {row.code, row.id, row.cause}.intersection(marks)]
        if failures:
            self._removals.append(
                removed_parts.describe_removal(self.check, portion, reason, failures)
            )

    def applies(self, portion: str, part: Part, *marks: str) -> bool:
        """Return whether the cluster has the part. If it does not, leave the portion out."""
        if self.cluster.has(part):
            return True
        if self.cluster.discovery_errors:
            # The part may exist, so nothing is said about it. H37 reports the failed detection.
            self.leave_out(portion, "discovery did not complete")
        else:
            self.leave_out(portion, explain_missing_part(self.cluster, [part]), *marks)
        return False

    def measure_growth(self, name: str, value: int, *, started: datetime | None = None) -> int:
        """Record a counter, and return how much it has grown in the last 24 hours.

        The first reading returns 0, unless the counter `started` at zero within that time. To
        leave out counters that are zero, name them `group:…` and record `group:*` with the
        value 0 once all the others have been recorded.
        """
        self.facts.setdefault(COUNTERS, []).append([name, value])
        previous = find_previous_reading(self.history.counters, name)
        if started and started > (previous.read_at if previous else self.now - timedelta(days=1)):
            self.facts.setdefault(COUNTER_STARTS, {})[name] = format_timestamp(started)
        reading = Counter(value, self.now, self.drill_count)
        return self.history.advance_counter(name, reading, started).growth

    def exchange_sample(self, name: str, values: Sequence[float]) -> Sample | None:
        """Record numbers, and return the earlier sample whose age is closest to 24 hours."""
        self.facts.setdefault(SAMPLES, {})[name] = list(values)
        return self.history.find_baseline(name, self.now)

    def measure_duration(self, state: str) -> timedelta:
        """Record a state that has no timestamp, and return how long it has lasted."""
        self.facts.setdefault(STATES, []).append(state)
        return self.now - self.history.states.get(state, self.now)

    def isolate(
        self, subject: str, findings: Iterable[Finding], *, symptom_of: tuple[str, ...] = ()
    ) -> Iterator[Finding]:
        """Yield the findings, and end with an UNKNOWN one if a query or its parser fails.

        One part that cannot be checked must not hide what the other parts find.
        """
        code = f"{self.check}.unknown"
        try:
            yield from findings
        except InconclusiveError as error:
            yield from convert_message(
                code, subject, str(error), self.cluster, level=Level.UNKNOWN, symptom_of=symptom_of
            )
        except _PARSE_ERRORS as error:
            message = "the response could not be parsed; the report has it as evidence"
            yield Finding(code, subject, message, Level.UNKNOWN, details=(excerpt(repr(error)),))

    def for_each_node(
        self, nodes: Iterable[Node], check: Callable[[HealthContext, Node], Iterable[Finding]]
    ) -> Iterator[Finding]:
        """Yield the findings of a check for each node. `check` must be a generator function."""
        for node in nodes:
            causes = (node_cause(node.name),)
            yield from self.isolate(node.name, check(self, node), symptom_of=causes)

    def from_gate(
        self, code: str, subject: str, check: Callable[[], Iterable[str]], **fields: Any
    ) -> Iterator[Finding]:
        """Yield what a gate's check finds, with these further fields of `Finding`.

        The subject of each finding is the first node that it names, or else `subject`.
        """

        def run() -> Iterator[Finding]:
            for message in check():
                yield from convert_message(code, subject, message, self.cluster, **fields)

        return self.isolate(subject, run())

    def require(self, *parts: Iterable[Finding]) -> None:
        """Run the parts of the check, record their findings, and raise unless the check passes."""
        if reason := explain_left_out(self.cluster, self.check):
            findings = list(self._report_missing_part(reason))
        else:
            findings = [
                policy.apply_waivers(finding, self.cluster.waivers, self.now.date())
                for part in parts
                for finding in self.isolate("cluster", part)
            ]
            findings += self._removals
        findings = [policy.unify_unreachable(finding, self.cluster) for finding in findings]
        findings = [policy.remove_needless_sudo(finding, self.cluster) for finding in findings]
        findings = [policy.attribute_to_drill(finding, self.running_drills) for finding in findings]
        findings = [rolls.apply_roll(finding, self) for finding in findings]
        findings = policy.summarize_tenants(findings, self.cluster.platform_namespaces)
        verdict.record_and_require_pass(
            policy.merge_findings(findings), self.facts, self.history, self.now
        )

    def _report_missing_part(self, reason: str) -> Iterator[Finding]:
        """Yield why a check was selected although its part is missing. It must never pass."""
        code = f"{self.check}.unknown"
        for error in self.cluster.discovery_errors:
            yield from convert_message(code, "cluster", error, self.cluster, level=Level.UNKNOWN)
        if not self.cluster.discovery_errors:
            failures = removed_parts.list_open_failures(self.history)
            yield removed_parts.describe_removal(self.check, "cluster", reason, failures)
