"""What a gate stands on, computed by one function from the log and this run."""

from __future__ import annotations

from itertools import starmap
from typing import TYPE_CHECKING

from rke2_acceptance.gates import Each, Phase, lookup, needs, passed_over
from rke2_acceptance.inventory.cluster import Role

if TYPE_CHECKING:
    from collections.abc import Container, Iterable, Mapping

    from rke2_acceptance.gates import Gate
    from rke2_acceptance.inventory.cluster import Cluster, Node
    from rke2_acceptance.inventory.verdicts import Verdict


def nodes_of(gate: Gate, cluster: Cluster) -> tuple[Node, ...]:
    """The nodes a per-node gate is decided for; none for a gate of the cluster."""
    if gate.each is Each.CLUSTER:
        return ()
    return cluster.workers if gate.each is Each.WORKER else cluster.control_planes


def gate_in(key: str) -> Gate:
    """C.3 of `C.3[rke-cp02]`."""
    return lookup(key.partition("[")[0])


def names_needed(gate: Gate, node: Node | None, cluster: Cluster) -> list[str]:
    """The keys that must be satisfied before this gate: `B.1`, `C.3[rke-cp02]`.

    Between per-node gates the edge stays on the node; anything else needs every inventory node of
    the gate's role, whatever `-k` selected.
    """
    names: list[str] = []
    for needed in needs(gate):
        own = needed.each is gate.each is not Each.CLUSTER and needed.id in gate.after
        names += [f"{needed.id}[{node.name}]"] if node and own else keys(needed, cluster)
    return names


def missing(
    names: list[str], standing: Mapping[str, Verdict], restored: Container[str] = ()
) -> list[str]:
    """The needed keys that are not satisfied, each with why; of some a restore voided a verdict."""
    unrun = {True: "not run since the restore", False: "not run yet"}
    lacking = unsatisfied(names, standing)
    return [f"{key} ({standing.get(key, unrun[key in restored])})" for key in lacking]


def unsatisfied(names: Iterable[str], standing: Mapping[str, Verdict]) -> list[str]:
    """The keys without a verdict that can answer their gate; whether one does, `Counting` says."""
    return [
        key
        for key in names
        if key not in standing or not gate_in(key).satisfied_by(standing[key], adopted=True)
    ]


def keys(gate: Gate, cluster: Cluster) -> list[str]:
    """The gate's own: one, or one of each node of its role."""
    if gate.each is Each.CLUSTER:
        return [gate.id]
    return [f"{gate.id}[{node.name}]" for node in nodes_of(gate, cluster)]


def in_short(absent: Iterable[str]) -> str:
    """What `missing` found, each reason once; a gate that lacks it on many nodes, as one."""
    alike: dict[str, dict[str, list[str]]] = {}
    for each in absent:
        key, _, why = each.partition(" ")
        alike.setdefault(why, {}).setdefault(key.partition("[")[0], []).append(key)

    def named(gate: str, keys: list[str]) -> str:
        return ", ".join(keys) if len(keys) < 3 else f"{gate} x {len(keys)}"

    return ", ".join(f"{', '.join(starmap(named, of.items()))} {why}" for why, of in alike.items())


def by_role(cluster: Cluster) -> dict[str, list[str]]:
    """The names of its nodes."""
    return {each.value: [node.name for node in cluster.nodes if node.role is each] for each in Role}


def out_of_order(phase: Phase, cluster: Cluster, standing: Mapping[str, Verdict]) -> str:
    """What is said of a phase that comes before an earlier one on which it does not stand."""
    skipped = [gate for gate in passed_over(phase) if unsatisfied(keys(gate, cluster), standing)]
    names = " and ".join(dict.fromkeys(gate.phase.value for gate in skipped))
    return names and f"phase {phase.value} is decided before {names}, out of the runbook's order"
