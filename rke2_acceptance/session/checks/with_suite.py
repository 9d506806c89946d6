"""Runs custom checks together with the suite's gates or health checks: `-m health my-checks/`."""

import importlib.util
import os
import re
import sys
import tomllib
from collections.abc import Callable, Generator
from pathlib import Path
from types import ModuleType
from typing import Final

import pytest

from rke2_acceptance.common.workstation.installation import SUITE_DIR
from rke2_acceptance.procedures.gates import is_built_in, list_steps
from rke2_acceptance.session.arguments import invocation
from rke2_acceptance.session.installed_gates import list_selected_markers
from rke2_acceptance.session.marks import GATE_TESTS, get_gate
from rke2_acceptance.session.state import ADDED_DIRECTORIES

_SUITE_TESTS_DIR: Final = SUITE_DIR / "tests"
_SUITE_PACKAGE: Final = "rke2_suite"
_SUITE_PYPROJECT: Final = SUITE_DIR / "pyproject.toml"
_SUITE_ADDED: Final[pytest.StashKey[bool]] = pytest.StashKey()
_STRICT_SETTINGS: Final = ("strict_markers", "strict_xfail", "strict_parametrization_ids")


class SuiteModule(pytest.Module):
    """A file of the suite, imported independently of the rootdir and of other `tests` packages."""

    def _getobj(self) -> ModuleType:
        """Return the imported module."""
        return _import_suite_file(self.path, self.config)


def _import_suite_file(path: Path, config: pytest.Config) -> ModuleType:
    """Import a built-in test module under a private name, with assertion rewriting."""
    # Many of the suite's files share a base name, which pytest's default import mode refuses.
    name = ".".join([_SUITE_PACKAGE, *path.relative_to(_SUITE_TESTS_DIR).with_suffix("").parts])
    # Relative imports, such as that of `helpers`, search this package.
    package = sys.modules.setdefault(_SUITE_PACKAGE, ModuleType(_SUITE_PACKAGE))
    package.__path__ = [str(_SUITE_TESTS_DIR)]
    rewriter = config.pluginmanager.rewrite_hook
    loader = rewriter if hasattr(rewriter, "exec_module") else None
    spec = importlib.util.spec_from_file_location(name, path, loader=loader)  # type: ignore[arg-type]
    assert spec is not None
    assert spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    sys.modules[name] = module
    spec.loader.exec_module(module)
    return module


def relax_strict_settings(config: pytest.Config) -> None:
    """Turn off the suite's own strict settings, which reject tests that plain pytest accepts."""
    if config.inipath == _SUITE_PYPROJECT:
        config._inicache |= dict.fromkeys(_STRICT_SETTINGS, False)


@pytest.hookimpl(tryfirst=True)
def pytest_configure(config: pytest.Config) -> None:
    """Add the suite's tests before any other plugin looks at the paths."""
    add_suite_tests(config)


def add_suite_tests(config: pytest.Config) -> None:
    """Add the suite's tests if `-m` or `--gate` selects some and the paths name only others."""
    custom = invocation.list_custom_paths(config)
    if custom:
        relax_strict_settings(config)
    selects_suite = config.option.gate or _list_selected_suite_markers(config)
    if (
        selects_suite
        and custom
        and len(custom) == len(config.args)
        and invocation.is_explicit_suite_run(config)
    ):
        config.args.insert(0, str(_SUITE_TESTS_DIR))
        config.stash[_SUITE_ADDED] = True


@pytest.hookimpl(tryfirst=True)
def pytest_sessionstart(session: pytest.Session) -> None:
    """Give the suite's tests what they need under another project's configuration."""
    config = session.config
    if not invocation.is_suite_run(config):
        return
    # The suite's conftest.py only loads plugins that are loaded by now, and pytest would refuse it
    # during collection. An empty plugin under its name keeps pytest from importing it.
    conftest = str(SUITE_DIR / "conftest.py")
    if not config.pluginmanager.hasplugin(conftest):
        config.pluginmanager.register(ModuleType("suite_conftest"), conftest)
    if config.inipath == _SUITE_PYPROJECT:
        return
    for marker in tomllib.loads(_SUITE_PYPROJECT.read_text("utf-8"))["tool"]["pytest"]["markers"]:
        if marker not in config.getini("markers"):
            config.addinivalue_line("markers", marker)


def create_suite_collector(path: Path, parent: pytest.Collector) -> pytest.Module:
    """Return the collector for a file of the suite."""
    if parent.config.inipath == _SUITE_PYPROJECT:
        return SuiteModule.from_parent(parent, path=path)
    return SuiteModule.from_parent(parent, path=path, nodeid=os.path.relpath(path, SUITE_DIR))


def import_gate_test(config: pytest.Config, gate_id: str) -> Callable[..., None]:
    """Return the test function of a gate, and import its file if pytest has not collected it."""
    if gate_id not in GATE_TESTS:
        _import_suite_file(_find_gate_file(gate_id), config)
    return GATE_TESTS[gate_id]


def collect_gate_file(session: pytest.Session, gate_id: str) -> list[pytest.Item]:
    """Return the tests in the file of a gate that pytest has not collected."""
    if not is_built_in(gate_id):
        return []  # Its fixtures may need a conftest.py, so the run advises its command instead.
    path = _find_gate_file(gate_id)
    module = SuiteModule.from_parent(session, path=path, nodeid=os.path.relpath(path, SUITE_DIR))
    return list(session.genitems(module))


def _find_gate_file(gate_id: str) -> Path:
    """Return the built-in test file that implements the gate."""
    files = _SUITE_TESTS_DIR.rglob("test_*.py")
    decorator = re.compile(rf'@gate\(\s*"{re.escape(gate_id)}"')
    return next(file for file in files if decorator.search(file.read_text("utf-8")))


def list_custom_checks(config: pytest.Config, items: list[pytest.Item]) -> list[pytest.Item]:
    """Return the tests in the user's paths that run beside whichever gates are selected."""
    paths = invocation.list_custom_paths(config) if invocation.is_explicit_suite_run(config) else []
    return [
        item
        for item in items
        if any(map(item.path.resolve().is_relative_to, paths))
        and not item.path.is_relative_to(_SUITE_TESTS_DIR)
        # An authorization for the selected gates must not reach a custom drill.
        and not any(map(item.get_closest_marker, ("gate", "health_check", "drill", "destructive")))
    ]


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(
    config: pytest.Config, items: list[pytest.Item]
) -> Generator[None]:
    """Keep custom checks when `-m` selects a phase or health; other markers apply as usual."""
    suite = {item for item in items if item.path.is_relative_to(_SUITE_TESTS_DIR)}
    has_other_gates = any(
        not (gate.is_declared and ADDED_DIRECTORIES in config.stash)
        for item in items
        if item not in suite and (gate := get_gate(item))
    )
    if _SUITE_ADDED in config.stash and has_other_gates:
        # The paths define gates of their own, which are the ones that were meant.
        items[:] = [item for item in items if item not in suite]
    marks = [
        getattr(pytest.mark, name).mark for name in _list_selected_suite_markers(config) if suite
    ]
    checks = list_custom_checks(config, items) if marks else []
    for item in checks:
        item.own_markers[:0] = marks
    try:
        return (yield)
    finally:
        for item in checks:
            del item.own_markers[: len(marks)]


def _list_selected_suite_markers(config: pytest.Config) -> list[str]:
    """Return the markers of phases and of health that `-m` selects, leaving out negated ones."""
    names = {"health", *(phase.marker for phase in list_steps())}
    return [name for name in list_selected_markers(config) if name in names]
