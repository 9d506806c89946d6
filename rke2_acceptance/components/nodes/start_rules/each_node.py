"""Runs a rule on several nodes, and reports each problem once with all of its nodes."""

from collections.abc import Callable, Generator, Iterable
from typing import Any, Final

from rke2_acceptance.cluster.queries.context import collect_findings
from rke2_acceptance.cluster.queries.findings import Finding, Level, reword, split_into_findings
from rke2_acceptance.cluster.queries.query import or_unknown
from rke2_acceptance.cluster.queries.results import Unknown
from rke2_acceptance.common.messages.text import format_first_names
lazy from rke2_acceptance.cluster.inventory.cluster import Node
lazy from rke2_acceptance.cluster.queries.findings import Findings
lazy from rke2_acceptance.cluster.queries.query import Query

_MAX_NAMES: Final = 5


def check_nodes(
    nodes: Iterable[Node],
    check: Callable[[Node], Generator[Any, Any]],
    is_unknown_accepted: Callable[[str, Finding], bool] = lambda _name, _finding: False,
) -> Query[Findings]:
    """Run a check on the nodes concurrently, and report each problem once with all its nodes.

    The check leaves `where` empty, and may yield requests as well as findings.
    """
    results = yield {node.name: or_unknown(collect_findings(check(node))) for node in nodes}
    names_by_finding: dict[Finding, list[str]] = {}
    for name, result in results.items():
        for finding in list_findings(result):
            if finding.level is not Level.UNKNOWN or not is_unknown_accepted(name, finding):
                names_by_finding.setdefault(finding, []).append(name)
    return tuple(_locate(finding, names) for finding, names in names_by_finding.items())


def _locate(finding: Finding, names: list[str]) -> Finding:
    """Return the finding about these nodes. Its advice names them, as it may stand among others."""
    names = list(dict.fromkeys(names))
    located = Finding(finding, where=finding.where or ", ".join(names))
    if not finding.hint or finding.level is Level.UNKNOWN:
        return located
    hint = reword(finding.hint, f"on {format_first_names(names, _MAX_NAMES)}: {finding.hint}")
    return located.copy_with(hint=hint)


def list_findings(result: Findings | Unknown) -> Iterable[Finding]:
    """Return the findings of a node, or else the reasons why it could not be checked."""
    if isinstance(result, Unknown):
        return [Finding(part, level=Level.UNKNOWN) for part in split_into_findings(result.reason)]
    return map(Finding, result)
