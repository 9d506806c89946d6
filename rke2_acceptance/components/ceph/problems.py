"""A judge yields notes: what speaks against its claim, and an `Unknown` for what leaves it open."""

from __future__ import annotations

from typing import TYPE_CHECKING, TypeAlias

from rke2_acceptance.components.ceph.inventory_keys import list_node_monitor_pairs
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding, Findings, combine_findings
from rke2_acceptance.queries.results import Unknown, format_exit_status, format_request

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.queries.requests import CommandResult

Problems: TypeAlias = "Iterable[str | Unknown]"


def collect_findings(problems: Problems, *, where: str = "", hint: str = "") -> Findings:
    """The findings, each with these parts; `InconclusiveError` if there are only unknowns."""
    problems = list(problems)
    return combine_findings(
        (Finding(each, where=where, hint=hint) for each in problems if isinstance(each, str)),
        (each.reason for each in problems if isinstance(each, Unknown)),
    )


def collect_node_monitor_findings(
    problems_by_pair: Sequence[tuple[str, object, Problems]], cluster: Cluster, hint: str = ""
) -> Findings:
    """The same of the notes on each node and monitor; no pair may be missing."""
    wanted = {(node, str(monitor)) for node, monitor in list_node_monitor_pairs(cluster)}
    if {(node, str(monitor)) for node, monitor, _ in problems_by_pair} != wanted or not wanted:
        seen = "not every node was asked about every monitor of the inventory"
        raise InconclusiveError(
            Finding(seen, hint=f"`ceph: {{monitors: …}}` of {cluster.source.name}")
        )
    placed = (
        Finding(each, where=node)
        if isinstance(each, str)
        else Unknown(Finding(each.reason, where=node))
        for node, _, notes in problems_by_pair
        for each in notes
    )
    return collect_findings(
        placed, hint=hint or "F1.gw, F1.c and the return route on the Ceph side (F1.b)"
    )


def build_inconclusive_error(
    output: CommandResult, observed: str, hint: str = ""
) -> InconclusiveError:
    """A command ran and says neither yes nor no; by default the operator runs it by hand."""
    host, command = output.request.host, output.request.command
    row = f"{format_request(output.request)} ended with {format_exit_status(output)}"
    return InconclusiveError(
        Finding(observed, where=host, details=[row], hint=f"on {host}: {hint or command}")
    )
