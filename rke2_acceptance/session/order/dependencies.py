"""pytest-dependency: told what each gate needs, and what became of it, so that both skip alike."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from rke2_acceptance.session.marks import gate_of, key_of, node_of
from rke2_acceptance.session.state import CLUSTER

if TYPE_CHECKING:
    from rke2_acceptance.session.run import Run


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


def tell(item: pytest.Item, run: Run) -> None:
    """Give the plugin the computed results, so that its skip and ours never disagree."""
    from pytest_dependency import DependencyItemStatus, DependencyManager

    from rke2_acceptance.session.order.prerequisites import satisfies

    manager = DependencyManager.getManager(item, "session")
    for key, verdict in run.standing.items():
        status = manager.results[key] = DependencyItemStatus()
        outcome = "passed" if satisfies(key, verdict) else "failed"
        status.results = dict.fromkeys(status.Phases, outcome)
