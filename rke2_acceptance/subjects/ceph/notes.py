"""A judge yields notes: what speaks against its claim, and an `Unknown` for what leaves it open."""

from __future__ import annotations

from typing import TYPE_CHECKING, TypeAlias

from rke2_acceptance.asking.answers import Unknown, asked, rc_and_why
from rke2_acceptance.asking.findings import Finding, Findings, decide
from rke2_acceptance.inventory.verdicts import Undecided
from rke2_acceptance.subjects.ceph.site import node_monitor_pairs

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from rke2_acceptance.asking.requests import Output
    from rke2_acceptance.inventory.cluster import Cluster

Notes: TypeAlias = "Iterable[str | Unknown]"


def weigh(notes: Notes, *, where: str = "", look: str = "") -> Findings:
    """The findings, each with these parts; `Undecided` if there are only unknowns."""
    notes = list(notes)
    return decide(
        (Finding(each, where=where, look=look) for each in notes if isinstance(each, str)),
        (each.reason for each in notes if isinstance(each, Unknown)),
    )


def weigh_pairs(
    judged: Sequence[tuple[str, object, Notes]], cluster: Cluster, look: str = ""
) -> Findings:
    """The same of the notes on each node and monitor; no pair may be missing."""
    wanted = {(node, str(monitor)) for node, monitor in node_monitor_pairs(cluster)}
    if {(node, str(monitor)) for node, monitor, _ in judged} != wanted or not wanted:
        seen = "not every node was asked about every monitor of the inventory"
        raise Undecided(Finding(seen, look=f"`ceph: {{monitors: …}}` of {cluster.source.name}"))
    placed = (
        Finding(each, where=node)
        if isinstance(each, str)
        else Unknown(Finding(each.reason, where=node))
        for node, _, notes in judged
        for each in notes
    )
    return weigh(placed, look=look or "F1.gw, F1.c and the return route on the Ceph side (F1.b)")


def no_answer(output: Output, seen: str, look: str = "") -> Undecided:
    """A command ran and says neither yes nor no; by default the operator runs it by hand."""
    host, command = output.request.host, output.request.command
    row = f"{asked(output.request)} ended with {rc_and_why(output)}"
    return Undecided(Finding(seen, where=host, rows=[row], look=f"on {host}: {look or command}"))
