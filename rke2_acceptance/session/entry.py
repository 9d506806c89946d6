"""The entry point: in every pytest run of the environment, and so light.

It registers the options, loads the session where a cluster may be meant, and sees to it that
testinfra's `host` is never this workstation by default.
"""

from __future__ import annotations

import importlib.util
import sys
from typing import TYPE_CHECKING, Any, Final

import pytest

from rke2_acceptance.inventory.installation import PACKAGE_DIR, SUITE_DIR
from rke2_acceptance.session.arguments import invocation, options
from rke2_acceptance.session.health import hooks as health_hooks

if TYPE_CHECKING:
    from collections.abc import Generator

SESSION_PLUGIN: Final = "rke2_acceptance.session.plugin"
_FIXTURE_MODULES: Final = (
    "cluster",
    "components",
    "drills",
    "sandbox",
    "hosts",
    "kube",
    "health",
)
_MARKERS: Final = (
    "nodes(*names): the roles or hosts on which a test that takes `host` runs",
    "drill: stops, moves, reboots, drains or restores something; needs --authorize",
    "destructive: the whole F6 group",
)
_WORKER_ERROR_KEY: Final = "rke2_refused"


def pytest_addoption(parser: pytest.Parser, pluginmanager: pytest.PytestPluginManager) -> None:
    """Register the options."""
    options.register_options(parser)
    pluginmanager.register(health_hooks)
    # pytest would rewrite each module of an installation, at each run if it is read-only; no
    # verdict comes from an `assert` in them.
    getattr(pluginmanager.rewrite_hook, "_must_rewrite", set()).discard(PACKAGE_DIR.name)


@pytest.hookimpl(wrapper=True)
def pytest_cmdline_main(config: pytest.Config) -> Generator[None, object, object]:
    """Outside the checkout no conftest.py of ours loads the session."""
    if invocation.has_cluster_options(config) or invocation.find_inventory(config):
        config.pluginmanager.import_plugin(SESSION_PLUGIN)
        config.pluginmanager.import_plugin("rke2_acceptance.lab.plugin")
    return (yield)


def pytest_configure(config: pytest.Config) -> None:
    """Outside the checkout the suite's configuration is not read."""
    for marker in _MARKERS:
        if marker not in config.getini("markers"):
            config.addinivalue_line("markers", marker)


@pytest.hookimpl(tryfirst=True)
def pytest_sessionstart(session: pytest.Session) -> None:
    """Load `fixtures/` by file: after every plugin, before any conftest.py; the last one wins."""
    config, plugins = session.config, session.config.pluginmanager
    if not plugins.hasplugin(SESSION_PLUGIN) or (
        invocation.has_testinfra_target(config) and not invocation.is_suite_run(config)
    ):
        return
    # A run that may be nobody's business here keeps its other plugins' `snapshot` or `api`.
    others = (
        []
        if invocation.is_suite_run(config)
        else [each for name, each in plugins.list_name_plugin() if not name.endswith("conftest.py")]
    )
    taken = {name for each in others for name in _list_fixture_names(each)} - {"host"}
    for name in _FIXTURE_MODULES:
        spec = importlib.util.spec_from_file_location(
            f"{invocation.FIXTURES_PACKAGE}.{name}", SUITE_DIR / "fixtures" / f"{name}.py"
        )
        assert spec is not None
        assert spec.loader is not None
        module = sys.modules[spec.name] = importlib.util.module_from_spec(spec)
        spec.loader.exec_module(module)
        for each in taken & _list_fixture_names(module):
            delattr(module, each)
        plugins.register(module, spec.name)


@pytest.hookimpl(wrapper=True)
def pytest_collection_finish(session: pytest.Session) -> Generator[None]:
    """Refuse tests that ask for a cluster when there is none, once `-k` and `-m` have chosen."""
    config, refusal = session.config, None
    worker = getattr(config, "workeroutput", None)
    if not invocation.is_listing_only(config):
        if any(map(_is_missing_target, session.items)):
            refusal = invocation.NO_INVENTORY_MESSAGE
        elif worker is not None and any(map(invocation.uses_cluster, session.items)):
            refusal = "-n (xdist): a cluster is asked over one connection, one test after the other"
    if refusal and worker is not None:
        worker[_WORKER_ERROR_KEY] = refusal
        session.items.clear()
    elif refusal:
        raise pytest.UsageError(refusal)
    return (yield)


@pytest.hookimpl(optionalhook=True)
def pytest_testnodedown(node: Any) -> None:
    """Under xdist only workers collect: say what they refused."""
    if refusal := getattr(node, "workeroutput", {}).get(_WORKER_ERROR_KEY):
        raise pytest.UsageError(refusal)


def _is_missing_target(item: pytest.Item) -> bool:
    if not isinstance(item, pytest.Function):
        return False
    if "_testinfra_host" in item.fixturenames:
        return not (
            invocation.has_testinfra_target(item.config) or hasattr(item.module, "testinfra_hosts")
        )
    undefined = set(item.fixturenames) - item._fixtureinfo.name2fixturedefs.keys()
    return bool(undefined & {"get_host", "kube"})


def _list_fixture_names(plugin: object) -> set[str]:
    kind = type(pytest.fixture(_list_fixture_names))
    return {name for name, each in getattr(plugin, "__dict__", {}).items() if type(each) is kind}
