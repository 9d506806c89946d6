"""Presents the network test: the summary of a run that passed, and the matrix for the report."""

from collections import Counter
from dataclasses import dataclass
from typing import Final

from rke2_acceptance.common.messages.text import format_count, format_first_names
from rke2_acceptance.records.applylog.escaping import to_single_line
from rke2_acceptance.records.applylog.health.results import get_findings
from rke2_acceptance.records.applylog.network import Cell, Matrix, get_matrix
from rke2_acceptance.records.report.findings import as_list
lazy from rke2_acceptance.records.applylog.record import GateRecord

SERVICE_COLUMNS: Final = {"services": "Service", "api": "API", "dns": "DNS"}
SYMBOLS: Final = {"passed": "✓", "failed": "✕", "lossy": "~", "unknown": "?"}
# A larger cluster gets an overview without names, and a table of the nodes that have a problem.
_MAX_TABLE_NODES: Final = 20
_MAX_LISTED_PROBLEMS: Final = 200


def describe_passed_network(records: list[GateRecord]) -> tuple[str, dict[str, list[str]]]:
    """Return the headline and the rows of the card for a network test that passed."""
    record = records[0]
    matrix = get_matrix(record)
    if matrix is None:
        return to_single_line(record.summary), {}
    families = " and ".join(f"IPv{family}" for family in matrix.families)
    paths = sum(cell.source != cell.target for cell in matrix.paths)
    sample = " (a sample)" if matrix.sampled else ""
    headline = (
        f"{format_count(len(matrix.nodes), 'node')} and {format_count(paths, 'path')}{sample} "
        f"PASS over {families} in {max(1, round(record.seconds))} s."
    )
    dns_pods = record.facts.get("dns_pods")
    between = "TCP, UDP, full-size packets, " if paths else ""
    dns = format_count(dns_pods, "DNS pod") if isinstance(dns_pods, int) and dns_pods else "DNS"
    windows = list(map(str, as_list(record.facts.get("windows_nodes"))))
    left_out = [
        not paths and "traffic between nodes, because there is only one",
        not dns_pods and "single DNS pods, because no Service at the DNS address leads to any",
        windows and f"the Windows nodes {format_first_names(windows, 5)}",
    ]
    rows = {
        "tested": [f"{between}TCP from the hosts, a Service, the API's Service and {dns}"],
        "omitted": [to_single_line(line) for line in left_out if line],
        "warning": [to_single_line(finding.headline) for finding in get_findings(record)],
    }
    return headline, {label: lines for label, lines in rows.items() if lines}


@dataclass(frozen=True, slots=True)
class MatrixView:
    """A matrix as the report draws it.

    Attributes:
        numbers: The number of each node, which heads its column.
        table_nodes: The nodes that have a row and a column in the table.
        cells: The cells by their source and target.
        service_cells: The cells of the columns in `SERVICE_COLUMNS`, by node and column.
        problems: The first cells that did not pass.
    """

    matrix: Matrix
    numbers: dict[str, int]
    table_nodes: list[str]
    cells: dict[tuple[str, str], Cell]
    service_cells: dict[tuple[str, str], Cell]
    problems: list[Cell]

    @property
    def has_overview(self) -> bool:
        """Return whether the cluster is too large for a table of all nodes."""
        return len(self.matrix.nodes) > _MAX_TABLE_NODES


def build_view(record: GateRecord) -> MatrixView | None:
    """Return the view of the record's matrix, or None if it has none."""
    matrix = get_matrix(record)
    if matrix is None or not matrix.nodes:
        return None
    problems = [cell for cell in (*matrix.paths, *matrix.services) if cell.status != "passed"]
    weights = Counter(node for cell in problems for node in (cell.source, cell.target))
    weights.update(dict.fromkeys(matrix.untested, len(matrix.nodes)))
    shown = set(matrix.nodes)
    if len(shown) > _MAX_TABLE_NODES:
        affected = sorted(filter(weights.get, matrix.nodes), key=lambda node: -weights[node])
        shown = set(affected[:_MAX_TABLE_NODES])
    return MatrixView(
        matrix,
        {node: number for number, node in enumerate(matrix.nodes, 1)},
        [node for node in matrix.nodes if node in shown],
        {(cell.source, cell.target): cell for cell in matrix.paths},
        {(cell.source, cell.target): cell for cell in matrix.services},
        problems[:_MAX_LISTED_PROBLEMS],
    )
