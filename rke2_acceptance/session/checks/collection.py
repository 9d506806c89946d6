"""Which tests are an operator's own checks, and on which hosts a test runs."""

from __future__ import annotations

import inspect
import os
import sys
from typing import TYPE_CHECKING

import pytest

from rke2_acceptance.gates import Gate, Phase
from rke2_acceptance.inventory.installation import SUITE
from rke2_acceptance.inventory.names import full_name
from rke2_acceptance.session import target
from rke2_acceptance.session.arguments import choice
from rke2_acceptance.session.marks import CHECK, gate_of, host_of
from rke2_acceptance.session.order import selection
from rke2_acceptance.session.order.prerequisites import by_role

if TYPE_CHECKING:
    from collections.abc import Iterable
    from pathlib import Path

    from rke2_acceptance.inventory.cluster import Cluster

_MISTAKES: pytest.StashKey[dict[str, str]] = pytest.StashKey()


class Module(pytest.Module):
    """A file of somebody's own tests."""

    def collect(self) -> Iterable[pytest.Item | pytest.Collector]:
        """One with `testinfra_hosts` keeps testinfra's `host`, unless our target is named too."""
        if hasattr(self.obj, "testinfra_hosts") and not choice.meant(self.config):
            from testinfra.plugin import host

            vars(self.obj).setdefault("host", host)
        return super().collect()


def pytest_pycollect_makemodule(module_path: Path, parent: pytest.Collector) -> Module | None:
    """Give a file outside the suite its helpers, and ids that no other file's tests have."""
    if any(module_path.is_relative_to(SUITE / each) for each in ("tests", "selftests")):
        return None
    config = parent.config
    if config.rootpath == SUITE and str(module_path.parent) not in sys.path:
        # The suite's import mode finds no helper beside a test.
        sys.path.append(str(module_path.parent))
    inside = module_path.is_relative_to(config.rootpath)
    nodeid = None if inside else os.path.relpath(module_path, config.rootpath)
    return Module.from_parent(parent, path=module_path, nodeid=nodeid)


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    """One test a node, of a per-node gate and of a check that takes `host`."""
    test = metafunc.definition
    try:
        if gate := gate_of(test):
            if "node" in metafunc.fixturenames:
                selection.parametrize(metafunc, gate, target.cluster(test.config))
        elif choice.takes(test, "host"):
            cluster = target.cluster(test.config)
            names = _hosts(test, cluster) if cluster else ["each-node"]
            metafunc.parametrize("host", names, indirect=True)
    except pytest.UsageError as mistake:
        # Raised here it would be an error of the collection, also for a test that is deselected.
        test.config.stash.setdefault(_MISTAKES, {})[test.nodeid] = str(mistake)


def _hosts(test: pytest.Item, cluster: Cluster) -> list[str]:
    marker = test.get_closest_marker("nodes")
    if marker is None:
        return [node.name for node in cluster.nodes]
    machines = (*cluster.nodes, cluster.bastion, cluster.gateway)
    known = by_role(cluster) | {each.name: [each.name] for each in machines if each}
    wanted = [full_name(str(each), known) for each in marker.args]
    wrong = [each for each in wanted if each not in known]
    if wrong or marker.kwargs or not any(known[each] for each in wanted):
        raise pytest.UsageError(
            f"nodes({', '.join(map(repr, wrong or wanted))}) names no host of {cluster.name}; "
            f"it takes one or more of: {', '.join(name for name in known if known[name])}"
        )
    return list(dict.fromkeys(name for each in wanted for name in known[each]))


def adopt(session: pytest.Session) -> list[pytest.Item]:
    """The selected tests that are checks: all where a cluster is named, else those that ask it."""
    config, checks = session.config, []
    every = choice.named(config) and choice.meant(config)
    for item in session.items:
        if not gate_of(item) and (every or choice.asks_the_cluster(item)):
            if mistake := _mistake(item):
                raise pytest.UsageError(f"{_name(item)}: {mistake}")
            item.stash[CHECK] = _claim(item)
            item.add_marker(pytest.mark.filterwarnings("error::pytest.PytestReturnNotNoneWarning"))
            checks.append(item)
    return checks


def _mistake(item: pytest.Item) -> str | None:
    if item.get_closest_marker("xfail"):
        return "xfail would hide a failure; mend the check, or deselect it"
    if choice.takes(item, "host") and hasattr(getattr(item, "module", None), "testinfra_hosts"):
        return "testinfra_hosts: the inventory names the hosts; choose with @pytest.mark.nodes(…)"
    definition = item.nodeid.removesuffix(item.name) + getattr(item, "originalname", item.name)
    return item.config.stash.get(_MISTAKES, {}).get(definition)


def _claim(item: pytest.Item) -> Gate:
    told = inspect.getdoc(item.function) if isinstance(item, pytest.Function) else None
    named = item.name.partition("[")[0].removeprefix("test_").replace("_", " ")
    drill = any(item.get_closest_marker(each) for each in ("drill", "destructive"))
    title = told.splitlines()[0] if told else named
    return Gate(_name(item), Phase.G, title, "", "", drill=drill, authorized=drill, own=True)


def _name(item: pytest.Item) -> str:
    """`checks/test_time.py::test_in_sync`, with its parameters but for the host."""
    if marker := item.get_closest_marker("health_check"):
        return str(marker.args[0])
    name, _, parameters = item.nodeid.partition("::")[2].removesuffix("]").partition("[")
    if host := host_of(item):
        parameters = f"-{parameters}-".replace(f"-{host}-", "-", 1)[1:-1]
    path = os.path.relpath(item.path, item.config.invocation_params.dir)
    return f"{path}::{name}({parameters})" if parameters else f"{path}::{name}"
