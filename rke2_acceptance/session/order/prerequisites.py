"""Describes the prerequisites of a gate that are not satisfied."""

from collections.abc import Container, Iterable, Mapping
from itertools import starmap

from rke2_acceptance.procedures.gates import build_graph, get_gate
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.common.findings.verdicts import Verdict
lazy from rke2_acceptance.procedures.gates import Gate
lazy from rke2_acceptance.procedures.model.gate import Step
lazy from rke2_acceptance.procedures.model.procedure import TaskGraph


def get_gate_nodes(gate: Gate, cluster: Cluster) -> tuple[Node, ...]:
    """Return the nodes on which a per-node gate runs, or none for any other gate."""
    graph = build_graph(cluster)
    if gate.id in graph.left_out:
        return ()
    return tuple(map(cluster.node, graph.list_nodes(graph.get_gate(gate.id))))


def lookup_gate_by_key(key: str) -> Gate:
    """Return the gate for a key, such as gate C.3 for `C.3[rke-cp02]`."""
    return get_gate(key.partition("[")[0])


def describe_unsatisfied(
    gate_keys: list[str], verdicts: Mapping[str, Verdict], voided_by_restore: Container[str] = ()
) -> list[str]:
    """Return `key (reason)` for each key that is not satisfied.

    `voided_by_restore` has the keys whose earlier verdicts a restore invalidated.
    """
    not_run_reasons = {True: "not run since the restore", False: "not run yet"}
    unsatisfied = find_unsatisfied(gate_keys, verdicts)
    return [
        f"{key} ({verdicts.get(key, not_run_reasons[key in voided_by_restore])})"
        for key in unsatisfied
    ]


def find_unsatisfied(gate_keys: Iterable[str], verdicts: Mapping[str, Verdict]) -> list[str]:
    """Return the keys that have no verdict which satisfies their gate.

    Whether a satisfying verdict is still valid is for `StatusEvaluator` to decide.
    """
    return [
        key
        for key in gate_keys
        if key not in verdicts
        or not lookup_gate_by_key(key).is_satisfied_by(verdicts[key], adopted=True)
    ]


def summarize_unsatisfied(descriptions: Iterable[str]) -> str:
    """Join the results of `describe_unsatisfied` into one line, grouped by reason.

    A gate that is unsatisfied on three or more nodes is abbreviated, as in `C.3 x 3`.
    """
    by_reason: dict[str, dict[str, list[str]]] = {}
    for description in descriptions:
        key, _, reason = description.partition(" ")
        by_reason.setdefault(reason, {}).setdefault(key.partition("[")[0], []).append(key)

    def format_keys(gate: str, keys: list[str]) -> str:
        return ", ".join(keys) if len(keys) < 3 else f"{gate} x {len(keys)}"

    return ", ".join(
        f"{', '.join(starmap(format_keys, keys_by_gate.items()))} {reason}"
        for reason, keys_by_gate in by_reason.items()
    )


def describe_skipped_phases(phase: Step, graph: TaskGraph, verdicts: Mapping[str, Verdict]) -> str:
    """Return a message if the phase runs before an unfinished earlier one, or an empty string."""
    skipped = [
        gate
        for gate in graph.list_bypassed_gates(phase)
        if find_unsatisfied(graph.list_keys(gate), verdicts)
    ]
    names = " and ".join(dict.fromkeys(gate.phase.value for gate in skipped))
    return names and f"phase {phase.value} runs before {names}, out of the runbook's order"
