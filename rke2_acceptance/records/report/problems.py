"""Groups findings by their cause, for the cards of both health checks and gates."""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from functools import partial
from itertools import dropwhile
from operator import is_not
from typing import TYPE_CHECKING

from rke2_acceptance.cluster.queries.findings import Finding, Level
from rke2_acceptance.records.report.evidence_order import (
    Evidence,
    classify_evidence,
    order_by_evidence,
)
from rke2_acceptance.records.report.explanations import link_to_causes

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from rke2_acceptance.records.applylog.explanations import Explanation


@dataclass(slots=True)
class Problem:
    """One cause, with the findings that it accounts for.

    Attributes:
        findings: The findings that state the cause itself, most urgent first.
        symptoms: The findings that the cause explains.
    """

    findings: list[Finding] = field(default_factory=list)
    symptoms: list[Finding] = field(default_factory=list)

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


def group_by_cause(
    findings: Iterable[Finding], explanations: Sequence[Explanation] = ()
) -> list[Problem]:
    """Return the problems, most urgent first.

    Among equally urgent ones, an object whose error may be only an effect comes later, and a
    tenant's object comes last. A mere absence follows the errors of its level.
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

    return order_by_evidence(
        by_urgency, severity=lambda problem: problem.main.level, evidence=get_evidence
    )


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
