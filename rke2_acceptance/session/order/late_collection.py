"""Collects the tests of a gate that the paths on the command line have left out."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from rke2_acceptance.common.workstation.installation import COMMAND
from rke2_acceptance.procedures.gates.sources import list_gate_directories
from rke2_acceptance.session.checks.with_suite import collect_gate_file
from rke2_acceptance.session.marks import get_gate
from rke2_acceptance.session.state import CLUSTER, COLLECTED_ITEMS
lazy from rke2_acceptance.procedures.gates import Gate


def collect_safety_gate(session: pytest.Session, gate: Gate) -> list[pytest.Item]:
    """Return the tests of a gate that must run before a drill.

    Raises:
        pytest.UsageError: They cannot be collected, so the drill must not run.
    """
    try:
        if gate.is_declared:
            path = Path(gate.declared_at.rpartition(":")[0]).resolve()
            items = list(_collect_tests(_get_collector(session, path)))
        else:
            items = collect_gate_file(session, gate.id)
    except Exception, SystemExit, pytest.skip.Exception, pytest.fail.Exception:
        items = []
    items = [item for item in items if (other := get_gate(item)) and other.id == gate.id]
    if not items:
        raise pytest.UsageError(
            f"nothing was run, because a selected drill waits for {gate.id}, whose test cannot be "
            f"collected. To see why: {COMMAND.gates} --gate={gate.id}"
        )
    session.config.stash[COLLECTED_ITEMS] += items
    return items


def _get_collector(session: pytest.Session, path: Path) -> pytest.Collector:
    """Return the collector of a file or directory. An existing one keeps its fixtures' scope."""
    config = session.config
    for item in config.stash[COLLECTED_ITEMS]:
        for node in item.listchain():
            if isinstance(node, pytest.Directory | pytest.Module) and node.path == path:
                return node
    roots = [config.rootpath, *list_gate_directories(config.stash[CLUSTER])]
    has_parent = path.is_file() or any(root in path.parents for root in roots)
    parent = _get_collector(session, path.parent) if has_parent else session
    if path.is_file():
        collector: pytest.Collector = parent.ihook.pytest_pycollect_makemodule(
            module_path=path, parent=parent
        )
    else:
        collector = parent.ihook.pytest_collect_directory(path=path, parent=parent)
        # This loads the directory's conftest.py, and imports none of its tests.
        collector.ihook.pytest_make_collect_report(collector=collector)
    return collector


def _collect_tests(collector: pytest.Collector) -> Iterator[pytest.Item]:
    """Yield all tests below the collector. `Session.genitems` would let `--lf` filter them."""
    for node in collector.collect():
        if isinstance(node, pytest.Item):
            node.ihook.pytest_itemcollected(item=node)
            yield node
        else:
            yield from _collect_tests(node)
