"""Selects the warnings of a run that concern the nodes of a card."""

from collections.abc import Iterable, Sequence

from rke2_acceptance.cluster.queries.context import WARNINGS
from rke2_acceptance.cluster.queries.findings import Finding, Level
from rke2_acceptance.common.messages.text import mentions_all
from rke2_acceptance.records.applylog.escaping import to_single_line
from rke2_acceptance.records.applylog.explanations import get_explanations
from rke2_acceptance.records.applylog.findings import get_record_findings
from rke2_acceptance.records.applylog.health.results import get_findings
from rke2_acceptance.records.report.findings import as_list, unique_nonempty
lazy from rke2_acceptance.records.applylog.record import GateRecord


def format_warnings_about(subjects: set[str], warnings: Iterable[Finding]) -> list[str]:
    """Return a line for each warning about one of the subjects, unless it is waived or excused."""
    return [
        f"{finding.code}  {finding.headline}"
        for finding in warnings
        if not (finding.waived or finding.excused_by)
        if not subjects.isdisjoint(finding.nodes)
    ]


def list_gate_warnings(
    statements: Sequence[GateRecord], records: Iterable[GateRecord]
) -> list[str]:
    """Return the warnings in `records` about the nodes of a gate's card, and their other ends."""
    subjects = {host for row in get_explanations(statements) for host in row.hosts}
    for statement in statements:
        for finding in get_record_findings(statement):
            subjects.update(finding.nodes or unique_nonempty([statement.node or ""]))
    warnings = []
    for record in records:
        if findings := get_findings(record):
            warnings += [finding for finding in findings if finding.level is Level.WARN]
            continue
        # A gate logs only the text of a warning, which ends with its hint.
        for warning in as_list(record.facts.get(WARNINGS)):
            text = str(warning).partition("; next: ")[0]
            mentioned = (name for name in sorted(subjects) if mentions_all(text, name))
            where = next(mentioned, record.node or "")
            warnings.append(Finding(text, code=record.gate, where=where))
    return unique_nonempty(map(to_single_line, format_warnings_about(subjects, warnings)))
