"""Reads from the log which nodes have not returned from a drill, and how healthy they were.

A step's field `awaited` maps a node's name to its parts that were healthy before the drill.
An empty list means that the node has returned. The field `left_stopped` names the nodes that the
drill has stopped without trying to start them. The latest field `leftovers` lists each cordon and
each stopped keepalived that drills have left behind.

That list also has the drills' taints, and lasts until a `latch` line has `whole: true`. Each entry
has a `node`, a `kind` (`cordon`, `keepalived` or `taint KEY:EFFECT`) and a `state`, which is the
cordon's time or the unit's state, if that is known.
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


def find_leftovers(lines: Iterable[LogLine]) -> dict[tuple[str, str], str]:
    """Return each leftover's state by its node and kind. A confirmed recovery ends them all."""
    entries: list[object] = []
    for line in lines:
        logged = line.fields.get("leftovers")
        if line.kind is LineKind.LATCH and line.fields.get("whole") is True:
            entries = []
        elif line.kind is LineKind.STEP and isinstance(logged, list):
            entries = logged
    return {
        (str(entry.get("node")), str(entry.get("kind"))): str(entry.get("state", ""))
        for entry in entries
        if isinstance(entry, dict)
    }


def find_lost_nodes(lines: Iterable[LogLine], gate_id: str) -> set[str]:
    """Return the names of the nodes that should have returned from this drill, but have not."""
    own_lines = [
        line for line in lines if line.kind is LineKind.LATCH or line.fields.get("gate") == gate_id
    ]
    stopped: set[str] = set()
    for line in own_lines:
        nodes = line.fields.get("awaited")
        names = line.fields.get("left_stopped")
        if isinstance(nodes, dict) and isinstance(names, list):
            stopped = stopped.difference(nodes).union(map(str, names))
    return set(find_awaited_parts(own_lines)) - stopped
