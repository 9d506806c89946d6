"""Which gates run, in which order."""

from __future__ import annotations

import gc
import os
import re
from pathlib import Path
from typing import TYPE_CHECKING, Final

import pytest

from rke2_acceptance.gates import GATES
from rke2_acceptance.inventory.cluster import Node
from rke2_acceptance.inventory.installation import COMMAND, SUITE
from rke2_acceptance.report.advice import possible
from rke2_acceptance.session import target
from rke2_acceptance.session.arguments.choice import takes
from rke2_acceptance.session.arguments.wording import gate_ids
from rke2_acceptance.session.checks.with_suite import custom_checks
from rke2_acceptance.session.marks import gate_of, key_of, node_of
from rke2_acceptance.session.order.prerequisites import by_role, gate_in, names_needed, nodes_of
from rke2_acceptance.session.state import CLUSTER, TAKEN

if TYPE_CHECKING:
    from collections.abc import Generator

    from rke2_acceptance.gates import Gate
    from rke2_acceptance.inventory.cluster import Cluster

_POSITION = {gate.id: place for place, gate in enumerate(GATES)}
_PHASES: Final = re.compile(r"gate_\w+( or gate_\w+)*( and not \w+)*")
ASKED: pytest.StashKey[list[str]] = pytest.StashKey()
COLLECTED: pytest.StashKey[list[pytest.Item]] = pytest.StashKey()


def parametrize(metafunc: pytest.Metafunc, gate: Gate, cluster: Cluster | None) -> None:
    """Give a per-node gate its nodes; without an inventory, one placeholder to list it."""
    if cluster is None:
        metafunc.parametrize("node", [None], ids=[f"each-{gate.each.value}"])
        return
    host = ["host"] * takes(metafunc.definition, "host")
    nodes = nodes_of(gate, cluster)
    cases = [pytest.param(node, *[node.name] * len(host), id=node.name) for node in nodes]
    metafunc.parametrize(["node", *host], cases, indirect=host)


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Apply `--gate`, before -m, -k and --lf apply theirs."""
    # A gate of each worker is none where there is no worker.
    items[:] = [item for item in items if isinstance(node_of(item), Node | None)]
    for item in filter(gate_of, items):
        item.extra_keyword_matches.add(key_of(item))
    config.stash[COLLECTED] = list(items)
    if ids := gate_ids(config.option.gate, "--gate"):
        named = {item: None for item in items if (gate := gate_of(item)) and gate.id in ids}
        named |= dict.fromkeys(custom_checks(config, items))
        config.hook.pytest_deselected(items=[item for item in items if item not in named])
        items[:] = named


def in_order(items: list[pytest.Item]) -> list[pytest.Item]:
    """The gates among them, each once: in the table's order, their nodes in the inventory's."""
    seen: dict[str, pytest.Item] = {}
    for item in filter(gate_of, items):
        if (other := seen.setdefault(key_of(item), item).nodeid) != item.nodeid:
            raise pytest.UsageError(f"{key_of(item)} is decided twice: {other} and {item.nodeid}")
    return sorted(seen.values(), key=_place)


def _place(item: pytest.Item) -> tuple[int, int]:
    callspec = getattr(item, "callspec", None)
    return _POSITION[gate_in(key_of(item)).id], callspec.indices.get("node", 0) if callspec else 0


@pytest.hookimpl(wrapper=True)
def pytest_collection(session: pytest.Session) -> Generator[None, object, object]:
    """Importing makes many objects and no garbage: looking for some is wasted."""
    gc.disable()
    try:
        return (yield)
    except pytest.UsageError:
        if TAKEN in session.config.stash:
            target.drop_report(session.config)
        raise
    finally:
        gc.freeze()
        gc.set_threshold(20_000)
        gc.enable()


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Leave out a file that has nothing but gates, and none of the chosen ones."""
    option = config.option
    if collection_path == SUITE / "tests" / "health":
        # The runbook has no such phase: it runs only when it is asked for.
        return "health" not in option.markexpr or None
    ours = collection_path.suffix == ".py" and collection_path.is_relative_to(SUITE / "tests")
    if not ours or option.with_prerequisites:
        return None
    phases = re.findall(r"gate_\w+", option.markexpr) if _PHASES.fullmatch(option.markexpr) else []
    wanted = gate_ids(option.gate, "--gate") or [
        gate.id for gate in GATES if gate.phase.marker in phases
    ]
    text = collection_path.read_text("utf-8", "replace")
    decided = re.findall(r'@gate\("([^"]+)"\)', text)
    plain = decided and len(decided) == text.count("def test_") and "mark." not in text
    chosen = wanted or option.markexpr == "health"
    return True if chosen and plain and set(wanted).isdisjoint(decided) else None


def widen(config: pytest.Config) -> None:
    """`--with-prerequisites`: collect every gate, and remember which paths were asked for."""
    config.stash[ASKED] = [
        os.path.normpath(config.invocation_params.dir / arg) for arg in config.args
    ]
    gates = SUITE / "tests"
    own = [arg for arg in config.stash[ASKED] if not Path(arg).resolve().is_relative_to(gates)]
    config.args[:] = [str(gates), *(arg for arg in own if Path(arg).resolve() != SUITE)]


def add_missing(session: pytest.Session) -> None:
    """Add what the selection stands on and the log does not have; a drill is named, not run."""
    from rke2_acceptance.applylog.counting.standing import Counting

    config, items = session.config, session.items
    items[:] = [item for item in items if _asked_for(item, config.stash[ASKED])]
    spare = {key_of(item): item for item in config.stash.get(COLLECTED, ()) if gate_of(item)}
    cluster = config.stash[CLUSTER]
    counting = Counting(target.log(config), by_role(cluster))
    chosen = {key_of(item) for item in items if gate_of(item)}
    # The list grows while it is walked: what is added has its own needs.
    for item in items:
        gate = gate_of(item)
        needed = names_needed(gate, node_of(item), cluster) if gate else ()
        for found in map(counting.standing, needed):
            if (found.holds and found.gate.carries) or not counting.bars(found.gate):
                continue
            key = found.fallen.key if found.fallen and found.gate.carries else found.key
            wanted = gate_in(key)
            if key in chosen or key not in spare or not possible(wanted, running=counting.running):
                continue
            if wanted.drill:
                first = f"{COMMAND.gates} --gate={wanted.id} --authorize=NAME"
                raise pytest.UsageError(f"{key_of(item)} waits for the drill {key}. First: {first}")
            chosen.add(key)
            items.append(spare[key])


def _asked_for(item: pytest.Item, asked: list[str]) -> bool:
    full = f"{item.path}::{item.nodeid.partition('::')[2]}"
    return any(full == arg or full.startswith((f"{arg}/", f"{arg}::", f"{arg}[")) for arg in asked)
