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
from rke2_acceptance.inventory.installation import COMMAND, SUITE_DIR
from rke2_acceptance.report.advice import can_still_run
from rke2_acceptance.session import target
from rke2_acceptance.session.arguments.invocation import uses_suite_fixture
from rke2_acceptance.session.arguments.parsing import parse_gate_ids
from rke2_acceptance.session.checks.with_suite import list_custom_checks
from rke2_acceptance.session.marks import get_gate, get_gate_key, get_node
from rke2_acceptance.session.order.prerequisites import (
    get_gate_nodes,
    group_nodes_by_role,
    list_prerequisite_keys,
    lookup_gate_by_key,
)
from rke2_acceptance.session.state import CLUSTER, SUITE_ACTIVE

if TYPE_CHECKING:
    from collections.abc import Generator

    from rke2_acceptance.gates import Gate
    from rke2_acceptance.inventory.cluster import Cluster

_GATE_POSITIONS = {gate.id: place for place, gate in enumerate(GATES)}
_PHASE_MARKEXPR: Final = re.compile(r"gate_\w+( or gate_\w+)*( and not \w+)*")
REQUESTED_PATHS: pytest.StashKey[list[str]] = pytest.StashKey()
COLLECTED_ITEMS: pytest.StashKey[list[pytest.Item]] = pytest.StashKey()


def parametrize_gate_nodes(metafunc: pytest.Metafunc, gate: Gate, cluster: Cluster | None) -> None:
    """Give a per-node gate its nodes; without an inventory, one placeholder to list it."""
    if cluster is None:
        metafunc.parametrize("node", [None], ids=[f"each-{gate.scope.value}"])
        return
    host = ["host"] * uses_suite_fixture(metafunc.definition, "host")
    nodes = get_gate_nodes(gate, cluster)
    cases = [pytest.param(node, *[node.name] * len(host), id=node.name) for node in nodes]
    metafunc.parametrize(["node", *host], cases, indirect=host)


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Apply `--gate`, before -m, -k and --lf apply theirs."""
    # A gate of each worker is none where there is no worker.
    items[:] = [item for item in items if isinstance(get_node(item), Node | None)]
    for item in filter(get_gate, items):
        item.extra_keyword_matches.add(get_gate_key(item))
    config.stash[COLLECTED_ITEMS] = list(items)
    if ids := parse_gate_ids(config.option.gate, "--gate"):
        named = {item: None for item in items if (gate := get_gate(item)) and gate.id in ids}
        named |= dict.fromkeys(list_custom_checks(config, items))
        config.hook.pytest_deselected(items=[item for item in items if item not in named])
        items[:] = named


def sort_gate_items(items: list[pytest.Item]) -> list[pytest.Item]:
    """The gates among them, each once: in the table's order, their nodes in the inventory's."""
    seen: dict[str, pytest.Item] = {}
    for item in filter(get_gate, items):
        if (other := seen.setdefault(get_gate_key(item), item).nodeid) != item.nodeid:
            raise pytest.UsageError(
                f"{get_gate_key(item)} is decided twice: {other} and {item.nodeid}"
            )
    return sorted(seen.values(), key=_get_sort_key)


def _get_sort_key(item: pytest.Item) -> tuple[int, int]:
    callspec = getattr(item, "callspec", None)
    return _GATE_POSITIONS[lookup_gate_by_key(get_gate_key(item)).id], callspec.indices.get(
        "node", 0
    ) if callspec else 0


@pytest.hookimpl(wrapper=True)
def pytest_collection(session: pytest.Session) -> Generator[None, object, object]:
    """Importing makes many objects and no garbage: looking for some is wasted."""
    gc.disable()
    try:
        return (yield)
    except pytest.UsageError:
        if SUITE_ACTIVE in session.config.stash:
            target.disable_html_report(session.config)
        raise
    finally:
        gc.freeze()
        gc.set_threshold(20_000)
        gc.enable()


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Leave out a file that has nothing but gates, and none of the chosen ones."""
    option = config.option
    if collection_path == SUITE_DIR / "tests" / "health":
        # The runbook has no such phase: it runs only when it is asked for.
        return "health" not in option.markexpr or None
    ours = collection_path.suffix == ".py" and collection_path.is_relative_to(SUITE_DIR / "tests")
    if not ours or option.with_prerequisites:
        return None
    phases = (
        re.findall(r"gate_\w+", option.markexpr)
        if _PHASE_MARKEXPR.fullmatch(option.markexpr)
        else []
    )
    wanted = parse_gate_ids(option.gate, "--gate") or [
        gate.id for gate in GATES if gate.phase.marker in phases
    ]
    text = collection_path.read_text("utf-8", "replace")
    decided = re.findall(r'@gate\("([^"]+)"\)', text)
    plain = decided and len(decided) == text.count("def test_") and "mark." not in text
    chosen = wanted or option.markexpr == "health"
    return True if chosen and plain and set(wanted).isdisjoint(decided) else None


def collect_all_gates(config: pytest.Config) -> None:
    """`--with-prerequisites`: collect every gate, and remember which paths were asked for."""
    config.stash[REQUESTED_PATHS] = [
        os.path.normpath(config.invocation_params.dir / arg) for arg in config.args
    ]
    gates = SUITE_DIR / "tests"
    own = [
        arg
        for arg in config.stash[REQUESTED_PATHS]
        if not Path(arg).resolve().is_relative_to(gates)
    ]
    config.args[:] = [str(gates), *(arg for arg in own if Path(arg).resolve() != SUITE_DIR)]


def add_missing_prerequisites(session: pytest.Session) -> None:
    """Add what the selection stands on and the log does not have; a drill is named, not run."""
    from rke2_acceptance.applylog.state.gate_status import StatusEvaluator

    config, items = session.config, session.items
    items[:] = [item for item in items if _is_requested(item, config.stash[REQUESTED_PATHS])]
    spare = {
        get_gate_key(item): item for item in config.stash.get(COLLECTED_ITEMS, ()) if get_gate(item)
    }
    cluster = config.stash[CLUSTER]
    counting = StatusEvaluator(target.read_log(config), group_nodes_by_role(cluster))
    chosen = {get_gate_key(item) for item in items if get_gate(item)}
    # The list grows while it is walked: what is added has its own needs.
    for item in items:
        gate = get_gate(item)
        needed = list_prerequisite_keys(gate, get_node(item), cluster) if gate else ()
        for found in map(counting.get_status, needed):
            if (found.is_satisfied and found.gate.verdict_reusable) or not counting.can_block(
                found.gate
            ):
                continue
            key = (
                found.failed_prerequisite.key
                if found.failed_prerequisite and found.gate.verdict_reusable
                else found.key
            )
            wanted = lookup_gate_by_key(key)
            if (
                key in chosen
                or key not in spare
                or not can_still_run(wanted, has_workers=counting.has_workers)
            ):
                continue
            if wanted.drill:
                first = f"{COMMAND.gates} --gate={wanted.id} --authorize=NAME"
                raise pytest.UsageError(
                    f"{get_gate_key(item)} waits for the drill {key}. First: {first}"
                )
            chosen.add(key)
            items.append(spare[key])


def _is_requested(item: pytest.Item, requested_paths: list[str]) -> bool:
    full = f"{item.path}::{item.nodeid.partition('::')[2]}"
    return any(
        full == arg or full.startswith((f"{arg}/", f"{arg}::", f"{arg}["))
        for arg in requested_paths
    )
