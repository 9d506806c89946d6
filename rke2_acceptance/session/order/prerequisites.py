"""What a gate stands on, computed by one function from the log and this run."""

from __future__ import annotations

from itertools import starmap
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
        f"{name} ({standing[name]})" if name in standing else f"{name} (not run yet)"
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
    """What `missing` found, each reason once; a gate that lacks it on many nodes, as one."""
    alike: dict[str, dict[str, list[str]]] = {}
    for each in absent:
        key, _, why = each.partition(" ")
        alike.setdefault(why, {}).setdefault(key.partition("[")[0], []).append(key)

    def named(gate: str, keys: list[str]) -> str:
        return ", ".join(keys) if len(keys) < _NAMED else f"{gate} x {len(keys)}"

    return ", ".join(f"{', '.join(starmap(named, of.items()))} {why}" for why, of in alike.items())


def by_role(cluster: Cluster) -> dict[str, list[str]]:
    """The names of its nodes."""
    return {each.value: [node.name for node in cluster.nodes if node.role is each] for each in Role}
