"""What a gate stands on, computed by one function from the log and this run."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from rke2_acceptance.gates import Each, lookup, needs
from rke2_acceptance.inventory.cluster import Role
from rke2_acceptance.session.order.selection import nodes_of

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from rke2_acceptance.gates import Gate
    from rke2_acceptance.inventory.cluster import Cluster, Node
    from rke2_acceptance.inventory.verdicts import Verdict

# A hundred workers that lack the same are one line to be read, not a page.
_NAMED = 3
_OF_A_NODE = re.compile(r"(?P<gate>[^\[\s]+)\[(?P<node>[^\]]+)\] (?P<why>\(.+\))")


def names_needed(gate: Gate, node: Node | None, cluster: Cluster) -> list[str]:
    """The keys that must be satisfied before this gate: `B.1`, `C.3[rke-cp02]`.

    Between per-node gates the edge stays on the node; anything else needs every inventory node of
    the gate's role, whatever `-k` selected.
    """
    names: list[str] = []
    for needed in needs(gate):
        own = node is not None and needed.each is gate.each and needed.id in gate.after
        if node is not None and own and needed.each is not Each.CLUSTER:
            names.append(f"{needed.id}[{node.name}]")
        else:
            names += keys(needed, cluster)
    return names


def missing(names: list[str], standing: Mapping[str, Verdict]) -> list[str]:
    """The needed keys that are not satisfied, each with what stands in the way."""
    return [
        f"{name} ({standing[name]})" if name in standing else f"{name} (no verdict)"
        for name in unsatisfied(names, standing)
    ]


def unsatisfied(names: Iterable[str], standing: Mapping[str, Verdict]) -> list[str]:
    """The needed keys that are not satisfied."""
    return [name for name in names if name not in standing or not satisfies(name, standing[name])]


def keys(gate: Gate, cluster: Cluster) -> list[str]:
    """The gate's own: one, or one of each node of its role."""
    if gate.each is Each.CLUSTER:
        return [gate.id]
    return [f"{gate.id}[{node.name}]" for node in nodes_of(gate, cluster)]


def satisfies(key: str, verdict: Verdict) -> bool:
    """Whether that verdict can answer the gate of this key; whether it does, `Counting` says."""
    return lookup(key.partition("[")[0]).satisfied_by(verdict, adopted=True)


def in_short(absent: Iterable[str]) -> str:
    """What `missing` found, in a sentence; of a gate that lacks the same on many nodes, some."""
    alike: dict[tuple[str, str], list[str]] = {}
    for each in absent:
        match = _OF_A_NODE.fullmatch(each)
        key = (match["gate"], match["why"]) if match else (each, "")
        alike.setdefault(key, []).append(each)
    told = []
    for (gate, why), names in alike.items():
        told += names[:_NAMED]
        if len(names) > _NAMED:
            told[-1] += f" and {len(names) - _NAMED} more of {gate} {why}"
    return ", ".join(told)


def by_role(cluster: Cluster) -> dict[str, list[str]]:
    """The names of its nodes."""
    return {each.value: [node.name for node in cluster.nodes if node.role is each] for each in Role}
