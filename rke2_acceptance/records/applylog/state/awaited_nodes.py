"""Reads from the log which nodes have not returned from a drill, and how healthy they were.

A step's field `awaited` maps a node's name to its parts that were healthy before the drill.
An empty list means that the node has returned.
"""

from collections.abc import Iterable

from rke2_acceptance.records.applylog.record import LineKind, LogLine


def find_awaited_parts(lines: Iterable[LogLine]) -> dict[str, frozenset[str]]:
    """Return by node name the parts that are still awaited. A confirmed recovery ends all waits."""
    awaited: dict[str, frozenset[str]] = {}
    for line in lines:
        nodes = line.fields.get("awaited")
        if line.kind is LineKind.LATCH and line.fields.get("whole") is True:
            awaited.clear()
        elif line.kind is LineKind.STEP and isinstance(nodes, dict):
            for name, parts in nodes.items():
                awaited[name] = frozenset(map(str, parts if isinstance(parts, list) else ()))
    return {name: parts for name, parts in awaited.items() if parts}
