"""Which gates run, in which order."""

from __future__ import annotations

import difflib
from typing import TYPE_CHECKING

import pytest

from rke2_acceptance.gates import GATES, Each, lookup
from rke2_acceptance.session.arguments.choice import takes
from rke2_acceptance.session.marks import gate_of, key_of

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rke2_acceptance.gates import Gate
    from rke2_acceptance.inventory.cluster import Cluster, Node

_POSITION = {gate.id: place for place, gate in enumerate(GATES)}


def nodes_of(gate: Gate, cluster: Cluster) -> tuple[Node, ...]:
    """The nodes a per-node gate is decided for; none for a gate of the cluster."""
    if gate.each is Each.CONTROL_PLANE:
        return cluster.control_planes
    if gate.each is Each.WORKER:
        return cluster.workers
    return ()


def gate_ids(values: Iterable[str], switch: str) -> list[str]:
    """The ids in `--gate=C.1,F6-2` (or `--scope`), in the order given.

    Raises:
        pytest.UsageError: an id the table does not have, with the nearest one.
    """
    given = list(values)
    ids = [part.strip() for value in given for part in value.split(",") if part.strip()]
    if given and not ids:
        raise pytest.UsageError(f"{switch} names no gate")
    for gate_id in ids:
        if gate_id not in _POSITION:
            spelled = {known.casefold(): known for known in _POSITION}
            bare = gate_id.partition("[")[0].casefold()
            near = [spelled[each] for each in difflib.get_close_matches(bare, spelled, n=1)]
            hint = f"; did you mean {near[0]}?" if near else ""
            raise pytest.UsageError(f"{switch}: there is no gate {gate_id}{hint}")
    return ids


def parametrize(metafunc: pytest.Metafunc, cluster: Cluster | None) -> None:
    """Give a per-node gate its nodes; without an inventory, one placeholder to list it."""
    marker = metafunc.definition.get_closest_marker("gate")
    if marker is None or "node" not in metafunc.fixturenames:
        return
    gate = lookup(marker.args[0])
    if cluster is None:
        metafunc.parametrize("node", [None], ids=[f"each-{gate.each.value}"])
        return
    nodes = nodes_of(gate, cluster)
    names = [node.name for node in nodes]
    if takes(metafunc.definition, "host"):
        metafunc.parametrize(
            ("node", "host"), list(zip(nodes, names, strict=True)), ids=names, indirect=["host"]
        )
    else:
        metafunc.parametrize("node", nodes, ids=names)


def keep_named(config: pytest.Config, items: list[pytest.Item], ids: list[str]) -> None:
    """Deselect what `--gate` does not name."""
    named = set(ids)
    gone = [item for item in items if (gate := gate_of(item)) is None or gate.id not in named]
    if gone:
        config.hook.pytest_deselected(items=gone)
        items[:] = [item for item in items if item not in gone]


def in_order(items: list[pytest.Item]) -> list[pytest.Item]:
    """The runbook's order, whatever paths, keywords or other plugins made of it.

    Gates come in the table's order, nodes in the inventory's; other tests keep theirs, behind.

    Raises:
        pytest.UsageError: two tests decide one gate.
    """
    gates = [item for item in items if gate_of(item)]
    seen: dict[str, pytest.Item] = {}
    for item in gates:
        other = seen.setdefault(key_of(item), item)
        if other is not item and other.nodeid != item.nodeid:
            raise pytest.UsageError(
                f"{key_of(item)} is decided twice: {other.nodeid} and {item.nodeid}"
            )
    return sorted(seen.values(), key=_place) + [item for item in items if not gate_of(item)]


def _place(item: pytest.Item) -> tuple[int, int]:
    """Row of the table, then place of the node in the inventory."""
    gate = gate_of(item)
    assert gate is not None
    callspec = getattr(item, "callspec", None)
    return _POSITION[gate.id], callspec.indices.get("node", 0) if callspec else 0


def selection_name(config: pytest.Config) -> str:
    """A short file-name-safe name of what was selected: `gate_c`, `C.1`, `all`."""
    if config.getoption("adopt"):
        return "adopt"
    source = ",".join(config.getoption("gate")) or config.getoption("markexpr") or "all"
    safe = "".join(char if char.isalnum() or char in "._-" else "-" for char in source)
    return "-".join(part for part in safe.split("-") if part)[:60] or "all"
