"""Groups findings by their cause, for the cards of both health checks and gates.

This happens after the run, because checks do not see each other's results. A failure is never
merged into a warning.
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from itertools import dropwhile
from operator import is_not
from typing import Final

from rke2_acceptance.cluster.queries.context import node_cause
from rke2_acceptance.cluster.queries.finding_catalog import list_shown_repair_steps
from rke2_acceptance.cluster.queries.findings import Finding, Level, Urgency
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.records.applylog.step_effects import AWAITS
from rke2_acceptance.records.report.evidence_order import (
    Evidence,
    Start,
    classify_evidence,
    classify_start,
    order_by_evidence,
    put_prerequisites_first,
)
from rke2_acceptance.records.report.explanations import link_to_causes
lazy from rke2_acceptance.records.applylog.explanations import Explanation

_CLUSTER_WIDE_PLACES: Final = frozenset({"cluster", "etcd", "VIP"})
_API_OUTAGE_CODES: Final = frozenset({"H24.vip", "H35.vip", "H35.down"})
_HOST_CHECKS: Final = frozenset({"H11", "H12"})
"""Disks, memory and clocks, whose faults a restart does not cure and may not survive."""
_ETCD_OBSTACLE_CODES: Final = frozenset({"H10.stopped", "H11.disk", "H11.inodes", "H11.read-only"})
"""A defragmentation writes a new file, and pauses a member that the quorum may need."""
_UNREACHABLE_CODES: Final = frozenset({"H10.unreachable", "H34.unreachable"})


@dataclass(slots=True)
class Problem:
    """One cause, with the findings that it accounts for.

    Attributes:
        findings: The findings that state the cause itself, most urgent first.
        symptoms: The findings that the cause explains.
        prerequisites: The problems to repair before this one's start, restart or withheld step.
        is_deferred: Whether a step is withheld until one of those has been repaired.
    """

    findings: list[Finding] = field(default_factory=list)
    symptoms: list[Finding] = field(default_factory=list)
    prerequisites: list[Problem] = field(default_factory=list, compare=False, repr=False)
    is_deferred: bool = False

    @property
    def main(self) -> Finding:
        """Return the finding whose headline and advice represent the problem."""
        return self.findings[0]

    @property
    def rank(self) -> tuple[int, int]:
        """Return the key that sorts the most urgent problem first.

        A symptom can raise its urgency.
        """
        return min(finding.rank for finding in (*self.findings, *self.symptoms))

    @property
    def failed_nodes(self) -> set[str]:
        """Return the nodes or objects on which the cause or one of its symptoms is a failure."""
        members = (*self.findings, *self.symptoms)
        failures = (finding for finding in members if finding.level is Level.FAIL)
        return {name for finding in failures for name in finding.nodes} - _CLUSTER_WIDE_PLACES


def group_by_cause(
    findings: Iterable[Finding],
    explanations: Sequence[Explanation] = (),
    logged_effects: Mapping[str, Sequence[str]] | None = None,
) -> list[Problem]:
    """Return the problems, most urgent first.

    Among equally urgent ones, an object whose error may be only an effect comes later, and a
    tenant's object comes last. A mere absence follows the errors of its level. `logged_effects`
    has the effects of the repairs by finding id, which findings from the log no longer carry.
    """
    ordered = link_to_causes(sorted(findings, key=lambda finding: finding.rank), explanations)
    by_name: dict[str, Finding] = {}
    for finding in ordered:
        by_name.setdefault(_get_cause(finding), finding)
        by_name.setdefault(finding.id, finding)
    problems: dict[str, Problem] = {}
    for finding in ordered:
        root = _find_root(finding, by_name)
        problem = problems.setdefault(_get_cause(root), Problem())
        (problem.findings if root is finding else problem.symptoms).append(finding)
    order = {
        key: (row.is_about_tenant, row.is_waiting, not row.is_conclusive)
        for row in explanations
        if row.chain
        for key in row.findings
    }
    by_urgency = sorted(
        problems.values(),
        key=lambda problem: (problem.rank, order.get(problem.main.id, (False, False, False))),
    )

    def get_evidence(problem: Problem) -> Evidence:
        main = problem.main
        ids = {finding.id for finding in problem.findings}
        rows = [row for row in explanations if not ids.isdisjoint(row.findings)]
        evidence = classify_evidence(main, rows, is_unknown=main.level is Level.UNKNOWN)
        # A missing node that also keeps checks from running may be an unreachable host.
        members = (*problem.findings[1:], *problem.symptoms)
        is_obstacle = any(finding.level is Level.UNKNOWN for finding in members)
        return Evidence.STATE if is_obstacle and evidence is Evidence.ABSENCE else evidence

    by_evidence = order_by_evidence(
        by_urgency, severity=lambda problem: problem.main.level, evidence=get_evidence
    )
    return _order_by_node(by_evidence, logged_effects or {})


def _order_by_node(
    problems: Sequence[Problem], logged_effects: Mapping[str, Sequence[str]]
) -> list[Problem]:
    """Put what is broken on a node before a start on that node, and before the API's outage.

    A card whose step is withheld also follows the card of the reason.
    """
    nodes = {id(problem): problem.failed_nodes for problem in problems}
    effects = {id(problem): _list_effects(problem.main, logged_effects) for problem in problems}
    starts = {
        id(problem): _classify_start(problem.main, effects[id(problem)]) for problem in problems
    }

    awaited = {
        key: {name.removeprefix(AWAITS) for name in names if name.startswith(AWAITS)}
        for key, names in effects.items()
    }

    def is_withheld_for(problem: Problem, other: Problem) -> bool:
        ids = awaited[id(problem)] if other is not problem else ()
        return bool(ids) and any(finding.id in ids for finding in other.findings)

    def waits_for(problem: Problem, other: Problem) -> bool:
        if is_withheld_for(problem, other) or is_withheld_for(other, problem):
            return is_withheld_for(problem, other)
        if nodes[id(problem)].isdisjoint(nodes[id(other)]):
            return False
        # Such an outage has no repair but that of its servers.
        if problem.main.code in _API_OUTAGE_CODES and other.main.urgency is Urgency.NODE_DOWN:
            return True
        if Effect.STOPS_NODE in effects[id(problem)] and other.main.check in _HOST_CHECKS:
            return other is not problem
        changes_etcd = Effect.CHANGES_ETCD_ITSELF in effects[id(problem)]
        if changes_etcd and other.main.code in _ETCD_OBSTACLE_CODES:
            return other is not problem
        # A mere risk, such as an old snapshot, makes no start harmful and must not delay it.
        is_broken = other.rank[1] != Urgency.AT_RISK
        return is_broken and starts[id(other)] < starts[id(problem)]

    for problem in problems:
        key = id(problem)
        if starts[key] > Start.NOTHING or Effect.STOPS_NODE in effects[key] or awaited[key]:
            problem.prerequisites = [other for other in problems if waits_for(problem, other)]
            problem.is_deferred = any(is_withheld_for(problem, other) for other in problems)
    return put_prerequisites_first(problems, waits_for)


def _list_effects(finding: Finding, logged_effects: Mapping[str, Sequence[str]]) -> list[str]:
    """Return the effects of the steps that the finding's card shows."""
    effects = [effect for step in list_shown_repair_steps(finding) for effect in step.effects]
    return [*effects, *logged_effects.get(finding.id, ())]


def _classify_start(finding: Finding, effects: Sequence[str]) -> Start:
    """Return what the finding's repair starts. Nothing else can be done on a host that is off."""
    if finding.code in _UNREACHABLE_CODES:
        return Start.NOTHING
    # The card of a stopped unit leads to its start, even if it prints none.
    if finding.code == "H13.stopped":
        return Start.RKE2 if finding.cause == node_cause(finding.where) else Start.OTHER
    return classify_start(effects)


def _get_cause(finding: Finding) -> str:
    """Return the stated cause. Without one, the same problem on several nodes is one cause."""
    if finding.level is Level.UNKNOWN:
        # The bundles for a host that hangs have different timeouts, but are one problem.
        return finding.cause or re.sub(
            r"[\d.]+ s\b", "", finding.observed.replace(finding.where, "")
        )
    return finding.cause or finding.code


def _find_root(finding: Finding, by_name: Mapping[str, Finding]) -> Finding:
    """Follow `symptom_of` to the finding that explains this one, or return it if none does."""
    path = [finding]
    while True:
        current = path[-1]
        candidates = (by_name[name] for name in current.symptom_of if name in by_name)
        # A failure must not disappear into the card of a warning.
        causes = [
            cause
            for cause in candidates
            if _get_cause(cause) != _get_cause(current) or cause.id in current.symptom_of
            if cause is not current and cause.rank[0] <= current.rank[0]
        ]
        if not causes:
            return current
        # Findings of different checks can have the same text, so they are compared by identity.
        if cycle := list(dropwhile(partial(is_not, causes[0]), path)):
            return min(cycle, key=lambda member: (member.rank, member.id))
        path.append(causes[0])
