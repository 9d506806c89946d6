"""What a gate stands on, computed by one function from the log and this run."""

from __future__ import annotations

from itertools import starmap
from typing import TYPE_CHECKING

from rke2_acceptance.gates import (
    GateScope,
    Phase,
    get_gate,
    list_bypassed_gates,
    list_prerequisites,
)
from rke2_acceptance.inventory.cluster import Role

if TYPE_CHECKING:
    from collections.abc import Container, Iterable, Mapping

    from rke2_acceptance.gates import Gate
    from rke2_acceptance.inventory.cluster import Cluster, Node
    from rke2_acceptance.inventory.verdicts import Verdict


def get_gate_nodes(gate: Gate, cluster: Cluster) -> tuple[Node, ...]:
    """The nodes a per-node gate is decided for; none for a gate of the cluster."""
    if gate.scope is GateScope.CLUSTER:
        return ()
    return cluster.workers if gate.scope is GateScope.WORKER else cluster.control_planes


def lookup_gate_by_key(key: str) -> Gate:
    """C.3 of `C.3[rke-cp02]`."""
    return get_gate(key.partition("[")[0])


def list_prerequisite_keys(gate: Gate, node: Node | None, cluster: Cluster) -> list[str]:
    """The keys that must be satisfied before this gate: `B.1`, `C.3[rke-cp02]`.

    Between per-node gates the edge stays on the node; anything else needs every inventory node of
    the gate's role, whatever `-k` selected.
    """
    names: list[str] = []
    for needed in list_prerequisites(gate):
        own = needed.scope is gate.scope is not GateScope.CLUSTER and needed.id in gate.depends_on
        names += [f"{needed.id}[{node.name}]"] if node and own else list_gate_keys(needed, cluster)
    return names


def describe_unsatisfied(
    gate_keys: list[str], verdicts: Mapping[str, Verdict], voided_by_restore: Container[str] = ()
) -> list[str]:
    """The needed keys that are not satisfied, each with why; of some a restore voided a verdict."""
    unrun = {True: "not run since the restore", False: "not run yet"}
    lacking = find_unsatisfied(gate_keys, verdicts)
    return [f"{key} ({verdicts.get(key, unrun[key in voided_by_restore])})" for key in lacking]


def find_unsatisfied(gate_keys: Iterable[str], verdicts: Mapping[str, Verdict]) -> list[str]:
    """The keys without a verdict that can answer their gate; whether one does, `StatusEvaluator` says."""
    return [
        key
        for key in gate_keys
        if key not in verdicts
        or not lookup_gate_by_key(key).is_satisfied_by(verdicts[key], adopted=True)
    ]


def list_gate_keys(gate: Gate, cluster: Cluster) -> list[str]:
    """The gate's own: one, or one of each node of its role."""
    if gate.scope is GateScope.CLUSTER:
        return [gate.id]
    return [f"{gate.id}[{node.name}]" for node in get_gate_nodes(gate, cluster)]


def summarize_unsatisfied(descriptions: Iterable[str]) -> str:
    """What `describe_unsatisfied` found, each reason once; a gate that lacks it on many nodes, as one."""
    alike: dict[str, dict[str, list[str]]] = {}
    for each in descriptions:
        key, _, why = each.partition(" ")
        alike.setdefault(why, {}).setdefault(key.partition("[")[0], []).append(key)

    def named(gate: str, keys: list[str]) -> str:
        return ", ".join(keys) if len(keys) < 3 else f"{gate} x {len(keys)}"

    return ", ".join(f"{', '.join(starmap(named, of.items()))} {why}" for why, of in alike.items())


def group_nodes_by_role(cluster: Cluster) -> dict[str, list[str]]:
    """The names of its nodes."""
    return {each.value: [node.name for node in cluster.nodes if node.role is each] for each in Role}


def describe_skipped_phases(phase: Phase, cluster: Cluster, verdicts: Mapping[str, Verdict]) -> str:
    """What is said of a phase that comes before an earlier one on which it does not stand."""
    skipped = [
        gate
        for gate in list_bypassed_gates(phase)
        if find_unsatisfied(list_gate_keys(gate, cluster), verdicts)
    ]
    names = " and ".join(dict.fromkeys(gate.phase.value for gate in skipped))
    return names and f"phase {phase.value} is decided before {names}, out of the runbook's order"
