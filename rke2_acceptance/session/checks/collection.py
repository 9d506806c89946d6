"""Determines which tests are custom checks, and parametrizes tests by host."""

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

from rke2_acceptance.gates import STEPS, Gate
from rke2_acceptance.inventory.installation import SUITE_DIR
from rke2_acceptance.session import target
from rke2_acceptance.session.arguments import invocation
from rke2_acceptance.session.checks import hosts, skips, with_suite
from rke2_acceptance.session.marks import CUSTOM_CHECK, get_gate, get_host_name
from rke2_acceptance.session.order import selection

if TYPE_CHECKING:
    from collections.abc import Iterable
    from pathlib import Path

_USAGE_ERRORS: pytest.StashKey[dict[str, str]] = pytest.StashKey()


class CustomCheckModule(pytest.Module):
    """A file of custom checks."""

    def collect(self) -> Iterable[pytest.Item | pytest.Collector]:
        """Collect the tests. If `testinfra_hosts` names other hosts, testinfra handles them."""
        try:
            module = self.obj
        except pytest.skip.Exception as skip:
            if not _treats_all_tests_as_checks(self.config):
                raise
            return [self._create_skipped_test(str(skip))]
        if hasattr(module, "testinfra_hosts") and not hosts.uses_inventory_hosts(
            self.config, module
        ):
            from testinfra.plugin import host

            vars(module).setdefault("host", host)
        return super().collect()

    def _create_skipped_test(self, reason: str) -> pytest.Item:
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
    if (
        invocation.is_explicit_suite_run(config)
        and invocation.runs_custom_checks(config)
        and target.load_cluster(config)
    ):
        hosts.provide_molecule_inventory(config)


def pytest_pycollect_makemodule(
    module_path: Path, parent: pytest.Collector
) -> pytest.Module | None:
    """Let a file outside the suite import its helpers, and give its tests unique ids."""
    if module_path.is_relative_to(SUITE_DIR / "tests"):
        return with_suite.create_suite_collector(module_path, parent)
    if module_path.is_relative_to(SUITE_DIR / "selftests"):
        return None
    config = parent.config
    if config.rootpath == SUITE_DIR and str(module_path.parent) not in sys.path:
        # With the suite's import mode, a test could not import a module next to it.
        sys.path.append(str(module_path.parent))
    inside = module_path.is_relative_to(config.rootpath)
    nodeid = None if inside else os.path.relpath(module_path, config.rootpath)
    return CustomCheckModule.from_parent(parent, path=module_path, nodeid=nodeid)


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    """Create one test per node for a per-node gate, and for a check that takes `host`."""
    test = metafunc.definition
    try:
        if gate := get_gate(test):
            if "node" in metafunc.fixturenames:
                selection.parametrize_gate_nodes(metafunc, gate, target.load_cluster(test.config))
        elif invocation.uses_suite_fixture(test, "host"):
            cluster = target.load_cluster(test.config)
            names = hosts.build_host_parameters(metafunc, cluster) if cluster else ["each-node"]
            metafunc.parametrize("host", names, indirect=True)
    except pytest.UsageError as mistake:
        # Raising it here would be a collection error, even for a deselected test.
        test.config.stash.setdefault(_USAGE_ERRORS, {})[test.nodeid] = str(mistake)


def register_custom_checks(session: pytest.Session) -> list[pytest.Item]:
    """Mark the selected tests that are custom checks, and return them.

    If the command line names a cluster, every test is one. Otherwise only those that use the
    suite's fixtures are.
    """
    checks, all_are_checks = [], _treats_all_tests_as_checks(session.config)
    for item in session.items:
        if not get_gate(item) and (all_are_checks or invocation.uses_cluster(item)):
            if mistake := _find_usage_error(item):
                raise pytest.UsageError(f"{_format_check_id(item)}: {mistake}")
            item.stash[CUSTOM_CHECK] = _build_gate_for_check(item)
            item.add_marker(pytest.mark.filterwarnings("error::pytest.PytestReturnNotNoneWarning"))
            checks.append(item)
    return checks


def _treats_all_tests_as_checks(config: pytest.Config) -> bool:
    """Return whether this pytest run has cluster options and runs the acceptance suite."""
    return invocation.has_cluster_options(config) and invocation.is_suite_run(config)


def _find_usage_error(item: pytest.Item) -> str | None:
    """Return the message for a misspelt marker or an invalid host selection, or None."""
    registered = {re.split(r"[:(]", line)[0].strip() for line in item.config.getini("markers")}
    for name in {marker.name for marker in item.iter_markers()} - registered:
        # Unknown markers are allowed, but a misspelt `drill` would run without authorization.
        for similar in get_close_matches(name, ("nodes", "drill", "destructive"), cutoff=0.85):
            return f"there is no marker {name!r}; did you mean {similar!r}?"
    definition = item.nodeid.removesuffix(item.name) + getattr(item, "originalname", item.name)
    return item.config.stash.get(_USAGE_ERRORS, {}).get(definition)


def _build_gate_for_check(item: pytest.Item) -> Gate:
    """Return the `Gate` that represents a custom check, titled by its docstring or its name."""
    docstring = inspect.getdoc(item.function) if isinstance(item, pytest.Function) else None
    title_from_name = item.name.partition("[")[0].removeprefix("test_").replace("_", " ")
    drill = any(item.get_closest_marker(marker_name) for marker_name in ("drill", "destructive"))
    title = docstring.splitlines()[0] if docstring else title_from_name
    gate = Gate(
        _format_check_id(item),
        STEPS[-1],  # Checks run after all gates.
        title,
        "",
        "",
        drill=drill,
        needs_authorization=drill,
        is_custom=True,
    )
    return replace(gate, deferrable=not item.get_closest_marker("health_check"))


def _format_check_id(item: pytest.Item) -> str:
    """Return an id such as `checks/test_time.py::test_in_sync`, with any non-host parameters."""
    if marker := item.get_closest_marker("health_check"):
        return str(marker.args[0])
    name, _, parameters = item.nodeid.partition("::")[2].removesuffix("]").partition("[")
    if host := get_host_name(item):
        parameters = f"-{parameters}-".replace(f"-{host}-", "-", 1)[1:-1]
    path = os.path.relpath(item.path, item.config.invocation_params.dir)
    return f"{path}::{name}({parameters})" if parameters else f"{path}::{name}"
