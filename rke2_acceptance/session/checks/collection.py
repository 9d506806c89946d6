"""Which tests are an operator's own checks, and on which hosts a test runs."""

from __future__ import annotations

import inspect
import os
import re
import sys
from dataclasses import replace
from difflib import get_close_matches
from types import ModuleType
from typing import TYPE_CHECKING

import pytest

from rke2_acceptance.gates import Gate, Phase
from rke2_acceptance.inventory.installation import SUITE
from rke2_acceptance.session import target
from rke2_acceptance.session.arguments import choice
from rke2_acceptance.session.checks import hosts, skips, with_suite
from rke2_acceptance.session.marks import CHECK, gate_of, host_of
from rke2_acceptance.session.order import selection

if TYPE_CHECKING:
    from collections.abc import Iterable
    from pathlib import Path

_MISTAKES: pytest.StashKey[dict[str, str]] = pytest.StashKey()


class Module(pytest.Module):
    """A file of custom checks."""

    def collect(self) -> Iterable[pytest.Item | pytest.Collector]:
        """Collect the tests; `testinfra_hosts` that is not about our cluster stays testinfra's."""
        try:
            module = self.obj
        except pytest.skip.Exception as skip:
            if not _adopts_every_test(self.config):
                raise
            return [self._skipped_test(str(skip))]
        if hasattr(module, "testinfra_hosts") and not hosts.are_ours(self.config, module):
            from testinfra.plugin import host

            vars(module).setdefault("host", host)
        return super().collect()

    def _skipped_test(self, reason: str) -> pytest.Item:
        """Return a test that stands for a skipped file, which would otherwise get no verdict."""

        def test_module() -> None:
            """The tests in this file can run."""
            pytest.skip(reason)

        self.obj = ModuleType(self.path.stem)
        return pytest.Function.from_parent(self, name="test_module", callobj=test_module)


def pytest_addhooks(pluginmanager: pytest.PytestPluginManager) -> None:
    """Register the other plugins for custom checks."""
    pluginmanager.register(skips)
    pluginmanager.register(with_suite)


def pytest_sessionstart(session: pytest.Session) -> None:
    """Prepare for Molecule's test files, before any is imported."""
    config = session.config
    if choice.is_explicit(config) and choice.runs_custom_checks(config) and target.cluster(config):
        hosts.provide_molecule_inventory(config)


def pytest_pycollect_makemodule(
    module_path: Path, parent: pytest.Collector
) -> pytest.Module | None:
    """Give a file outside the suite its helpers, and ids that no other file's tests have."""
    if module_path.is_relative_to(SUITE / "tests"):
        return with_suite.suite_module(module_path, parent)
    if module_path.is_relative_to(SUITE / "selftests"):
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
            names = hosts.parameters(metafunc, cluster) if cluster else ["each-node"]
            metafunc.parametrize("host", names, indirect=True)
    except pytest.UsageError as mistake:
        # Raised here it would be an error of the collection, also for a test that is deselected.
        test.config.stash.setdefault(_MISTAKES, {})[test.nodeid] = str(mistake)


def adopt(session: pytest.Session) -> list[pytest.Item]:
    """The selected tests that are checks: all where a cluster is named, else those that ask it."""
    checks, every = [], _adopts_every_test(session.config)
    for item in session.items:
        if not gate_of(item) and (every or choice.asks_the_cluster(item)):
            if mistake := _mistake(item):
                raise pytest.UsageError(f"{_name(item)}: {mistake}")
            item.stash[CHECK] = _claim(item)
            item.add_marker(pytest.mark.filterwarnings("error::pytest.PytestReturnNotNoneWarning"))
            checks.append(item)
    return checks


def _adopts_every_test(config: pytest.Config) -> bool:
    return choice.named(config) and choice.meant(config)


def _mistake(item: pytest.Item) -> str | None:
    registered = {re.split(r"[:(]", line)[0].strip() for line in item.config.getini("markers")}
    for name in {marker.name for marker in item.iter_markers()} - registered:
        # Unknown markers are allowed, but a misspelt `drill` would run without authorization.
        for meant in get_close_matches(name, ("nodes", "drill", "destructive"), cutoff=0.85):
            return f"there is no marker {name!r}; did you mean {meant!r}?"
    definition = item.nodeid.removesuffix(item.name) + getattr(item, "originalname", item.name)
    return item.config.stash.get(_MISTAKES, {}).get(definition)


def _claim(item: pytest.Item) -> Gate:
    told = inspect.getdoc(item.function) if isinstance(item, pytest.Function) else None
    named = item.name.partition("[")[0].removeprefix("test_").replace("_", " ")
    drill = any(item.get_closest_marker(each) for each in ("drill", "destructive"))
    title = told.splitlines()[0] if told else named
    gate = Gate(_name(item), Phase.G, title, "", "", drill=drill, authorized=drill, own=True)
    return replace(gate, deferrable=not item.get_closest_marker("health_check"))


def _name(item: pytest.Item) -> str:
    """`checks/test_time.py::test_in_sync`, with its parameters but for the host."""
    if marker := item.get_closest_marker("health_check"):
        return str(marker.args[0])
    name, _, parameters = item.nodeid.partition("::")[2].removesuffix("]").partition("[")
    if host := host_of(item):
        parameters = f"-{parameters}-".replace(f"-{host}-", "-", 1)[1:-1]
    path = os.path.relpath(item.path, item.config.invocation_params.dir)
    return f"{path}::{name}({parameters})" if parameters else f"{path}::{name}"
