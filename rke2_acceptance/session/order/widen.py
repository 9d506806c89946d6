"""`--with-prerequisites`: adds the gates that are missing or stale, never a drill."""

from __future__ import annotations

import os
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from rke2_acceptance.applylog.errors import LedgerError
from rke2_acceptance.inventory.installation import COMMAND, SUITE
from rke2_acceptance.session import target
from rke2_acceptance.session.marks import gate_of, key_of, node_of
from rke2_acceptance.session.order.prerequisites import by_role, names_needed
from rke2_acceptance.session.state import CLUSTER

if TYPE_CHECKING:
    from rke2_acceptance.applylog.counting.standing import Counting
    from rke2_acceptance.inventory.cluster import Cluster

ASKED: pytest.StashKey[list[str]] = pytest.StashKey()
COLLECTED: pytest.StashKey[list[pytest.Item]] = pytest.StashKey()


def widen(config: pytest.Config) -> None:
    """Collect every gate, and remember which paths were asked for."""
    config.stash[ASKED] = [
        os.path.normpath(config.invocation_params.dir / arg) for arg in config.args
    ]
    gates = SUITE / "tests"
    own = [arg for arg in config.stash[ASKED] if not Path(arg).resolve().is_relative_to(gates)]
    config.args[:] = [str(gates), *(arg for arg in own if Path(arg).resolve() != SUITE)]


def remember(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Keep what was collected before anything is deselected."""
    config.stash[COLLECTED] = list(items)


def add_missing(session: pytest.Session) -> None:
    """Add to the selection what it stands on and the log does not have.

    Raises:
        pytest.UsageError: a drill is missing; it is named, not run.
    """
    config = session.config
    cluster = config.stash.get(CLUSTER, None)
    if ASKED not in config.stash or cluster is None:
        return
    from rke2_acceptance.report.advice import possible

    asked = config.stash[ASKED]
    session.items[:] = [item for item in session.items if _asked_for(item, asked)]
    by_key = {key_of(item): item for item in config.stash[COLLECTED] if gate_of(item)}
    counting = _counting(config, cluster)
    chosen = {key_of(item): item for item in session.items if gate_of(item)}
    queue = list(chosen.values())
    while queue:
        item = queue.pop()
        gate = gate_of(item)
        assert gate is not None
        for found in map(counting.standing, names_needed(gate, node_of(item), cluster)):
            if (found.holds and found.gate.carries) or not counting.bars(found.gate):
                continue
            key = found.fallen.key if found.fallen and found.gate.carries else found.key
            if key in chosen or key not in by_key:
                continue
            prerequisite = by_key[key]
            wanted = gate_of(prerequisite)
            if wanted is not None and not possible(wanted, running=counting.running):
                continue
            if wanted is not None and wanted.drill:
                raise pytest.UsageError(
                    f"{key_of(item)} needs {key}, which is a drill: run it yourself, with a named "
                    f"authorization: {COMMAND.gates} --gate={wanted.id} --authorize=NAME"
                )
            chosen[key] = prerequisite
            queue.append(prerequisite)
    others = [item for item in session.items if not gate_of(item)]
    session.items[:] = [*chosen.values(), *others]


def _counting(config: pytest.Config, cluster: Cluster) -> Counting:
    """What the log says of the cluster as it was last identified."""
    from rke2_acceptance.applylog.counting.log import Reader
    from rke2_acceptance.applylog.counting.standing import Counting

    looks = config.option.plan or config.option.collectonly
    folder = Path(config.option.reports) / cluster.name
    try:
        log = (Reader(folder, "") if looks else target.ledger(config)).read()
    except LedgerError as error:
        raise pytest.UsageError(str(error)) from None
    return Counting(log, by_role(cluster))


def _asked_for(item: pytest.Item, asked: list[str]) -> bool:
    full = f"{item.path}::{item.nodeid.partition('::')[2]}"
    return any(full == arg or full.startswith((f"{arg}/", f"{arg}::", f"{arg}[")) for arg in asked)
