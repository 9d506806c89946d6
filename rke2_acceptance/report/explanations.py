"""Puts the explanations of failed nodes on the cards of health checks, gates and rolls."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rke2_acceptance.applylog.escaping import to_single_line
from rke2_acceptance.applylog.explanations import get_explanations
from rke2_acceptance.inventory.text import format_first_names
from rke2_acceptance.report.findings import unique_nonempty

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from rke2_acceptance.applylog.explanations import Explanation
    from rke2_acceptance.applylog.record import GateRecord
    from rke2_acceptance.queries.findings import Finding

_MAX_QUOTES: Final = 3
_MAX_NAMES: Final = 3


def explain_health_rows(
    rows: dict[str, list[str]], findings: Sequence[Finding], records: Iterable[GateRecord]
) -> dict[str, list[str]]:
    """Return a health card's rows with the explanations of its findings, the main one first."""
    main = findings[0]
    ids = {finding.id for finding in findings}
    own_ids = {finding.id for finding in findings if finding.cause == main.cause}
    explanations = [row for row in get_explanations(records) if not ids.isdisjoint(row.findings)]
    of_main = [row for row in explanations if main.id in row.findings]
    # The main finding has named the culprits, or a cause such as a full disk. Another node's
    # explanation then adds something only if that node has a reason of its own.
    others = [
        row
        for row in explanations
        if row.is_conclusive or not (of_main or own_ids.isdisjoint(row.findings))
    ]
    # The general advice only says where to look for the cause, which has now been done.
    if any(row.fix for row in of_main):
        rows = rows | {"fix": list(main.fix)}
    if of_main and all(row.is_conclusive for row in of_main):
        rows = rows | {"diagnose": []}
    return add_explanations(rows, [*of_main, *others], main.where)


def add_explanations(
    rows: dict[str, list[str]], explanations: Iterable[Explanation], subject: str | None
) -> dict[str, list[str]]:
    """Return the rows with the explanations. These name their nodes, unless that is `subject`."""
    by_node = {explanation.node: explanation for explanation in explanations}
    if not by_node:
        return rows
    quotes_per_node = max(1, _MAX_QUOTES // len(by_node))

    def merge(lines_by_node: dict[str, Sequence[str]]) -> list[str]:
        nodes_by_line: dict[str, list[str]] = {}
        for node, lines in lines_by_node.items():
            for line in filter(None, lines):
                nodes_by_line.setdefault(line, []).append(node)
        if list(by_node) == [subject]:
            return list(nodes_by_line)
        return [
            f"{format_first_names(nodes, _MAX_NAMES)}: {line}"
            for line, nodes in nodes_by_line.items()
        ]

    quotes = merge({node: row.logged[:quotes_per_node] for node, row in by_node.items()})
    added = {
        "logged": quotes[:_MAX_QUOTES],
        "examined": merge({node: row.examined for node, row in by_node.items()}),
        "suspect": merge({node: [row.suspect] for node, row in by_node.items()}),
        "diagnose": [command for row in by_node.values() for command in row.diagnose],
        "fix": merge({node: row.fix for node, row in by_node.items()}),
    }
    labels = dict.fromkeys(["observed", "logged", "examined", "suspect", *rows, *added])
    return {
        label: unique_nonempty([*map(to_single_line, added[label]), *rows.get(label, ())])
        if label in added
        else rows.get(label, [])
        for label in labels
    }


def explain_finding(finding: Finding, explanations: Iterable[Explanation]) -> Finding:
    """Return a health finding with its explanations in its details and its advice."""
    relevant = [explanation for explanation in explanations if finding.id in explanation.findings]
    if not relevant:
        return finding
    advice = {"diagnose": list(finding.diagnose), "fix": list(finding.fix)}
    rows = add_explanations(advice, relevant, finding.where)
    details = [f"{label}: {line}" for label in rows if label not in advice for line in rows[label]]
    return finding.copy_with(
        details=(*finding.details, *details),
        diagnose=tuple(rows["diagnose"]),
        fix=tuple(rows["fix"]),
    )
