"""pytest-dependency: told what each gate needs, and what became of it, so that both skip alike."""

from __future__ import annotations

import pytest

from rke2_acceptance.session.marks import gate_of, key_of, node_of
from rke2_acceptance.session.state import CLUSTER


def mark(item: pytest.Item) -> None:
    """Name the gate, and those it needs."""
    from rke2_acceptance.session.order.prerequisites import names_needed

    cluster = item.config.stash.get(CLUSTER, None)
    gate = gate_of(item)
    if cluster is None or gate is None:
        return
    item.add_marker(
        pytest.mark.dependency(
            name=key_of(item),
            depends=names_needed(gate, node_of(item), cluster),
            scope="session",
        )
    )


def tell(item: pytest.Item) -> None:
    """The gate is admitted: the plugin, which knows nothing of earlier runs, must not skip it."""
    from pytest_dependency import DependencyItemStatus, DependencyManager

    manager = DependencyManager.getManager(item, "session")
    for marker in item.iter_markers("dependency"):
        for key in marker.kwargs["depends"]:
            status = manager.results[key] = DependencyItemStatus()
            status.results = dict.fromkeys(status.Phases, "passed")
