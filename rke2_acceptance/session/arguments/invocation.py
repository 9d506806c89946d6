"""Whether a run means a cluster of ours, and which inventory names it. It reads no file."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

import pytest

from rke2_acceptance.inventory.installation import SUITE_DIR, find_project_root

DEFAULT_INVENTORY: Final = Path("inventories/default.yaml")
NO_INVENTORY_MESSAGE: Final = (
    f"no target: name the cluster with --inventory=PATH, $RKE2_INVENTORY or {DEFAULT_INVENTORY}\n"
    "To rehearse without a cluster: --lab"
)
FIXTURES_PACKAGE: Final = "rke2_acceptance._fixtures"
"""The private name under which the files of `fixtures/` are loaded."""
_COMMAND_PLUGIN: Final = "rke2_acceptance.session.commands.launcher"
_SUITE_TEST_DIRECTORIES: Final = ("tests", "selftests")


def find_inventory(config: pytest.Config) -> tuple[Path, str] | None:
    """The inventory file and where the choice came from, or None when nothing was chosen.

    `--lab` beats `--inventory`: the lab's plugin has put its own inventory in that option.
    """
    option: str | None = config.option.inventory
    if config.option.lab:
        return (Path(option), "--lab") if option else None
    if option:
        return Path(option), "--inventory"
    if exported := os.environ.get("RKE2_INVENTORY"):
        return Path(exported), "$RKE2_INVENTORY"
    for folder in (config.rootpath, config.invocation_params.dir, find_project_root()):
        if (folder / DEFAULT_INVENTORY).exists():
            return folder / DEFAULT_INVENTORY, str(DEFAULT_INVENTORY)
    return None


def has_cluster_options(config: pytest.Config) -> bool:
    """Whether the command line itself speaks of a cluster."""
    option = config.option
    texts = (option.inventory, option.clear_latch, option.release_lock, option.authorize)
    switches = (option.lab, option.scenario, option.ping, option.plan, option.gate, option.adopt)
    return any(switches) or any(text is not None for text in texts)


def is_suite_run(config: pytest.Config) -> bool:
    """Whether the run is ours before anything is collected: it names a cluster, or the gates.

    Any other run becomes ours by selecting a test that asks the cluster: an exported
    RKE2_INVENTORY takes over nobody's unit tests.
    """
    paths = _resolve_path_arguments(config)
    if paths and all(path.is_relative_to(SUITE_DIR / "selftests") for path in paths):
        return False
    return has_cluster_options(config) or any(
        path == SUITE_DIR or path.is_relative_to(SUITE_DIR / "tests") for path in paths
    )


def is_explicit_suite_run(config: pytest.Config) -> bool:
    """Return whether the command line names a cluster, or the command is `rke2-acceptance`."""
    return has_cluster_options(config) or config.pluginmanager.hasplugin(_COMMAND_PLUGIN)


def list_custom_paths(config: pytest.Config) -> list[Path]:
    """Return the paths on the command line that do not belong to the suite."""
    if config.args_source is not pytest.Config.ArgsSource.ARGS:
        return []
    return [
        path
        for path in _resolve_path_arguments(config)
        if path != SUITE_DIR
        and not any(path.is_relative_to(SUITE_DIR / ours) for ours in _SUITE_TEST_DIRECTORIES)
    ]


def _resolve_path_arguments(config: pytest.Config) -> list[Path]:
    return [Path(config.invocation_params.dir, arg.split("::")[0]).resolve() for arg in config.args]


def runs_custom_checks(config: pytest.Config) -> bool:
    """Return whether the run may collect tests from outside the suite."""
    return any(
        path != SUITE_DIR and not path.is_relative_to(SUITE_DIR / "tests")
        for path in _resolve_path_arguments(config)
    )


def has_testinfra_target(config: pytest.Config) -> bool:
    """Whether the command line names a target of testinfra's own."""
    return any(
        config.getoption(each, None) for each in ("hosts", "connection", "ansible_inventory")
    )


def is_listing_only(config: pytest.Config) -> bool:
    """Whether no test will run."""
    lists = ("collectonly", "help", "markers", "showfixtures", "show_fixtures_per_test")
    return any(config.getoption(each, None) for each in lists)


def uses_suite_fixture(item: pytest.Item, fixture_name: str) -> bool:
    """Whether the test takes our fixture of that name, or an operator's own that wraps it."""
    if isinstance(item, pytest.Function):
        for each in reversed(item._fixtureinfo.name2fixturedefs.get(fixture_name, ())):
            if each.func.__module__.startswith(FIXTURES_PACKAGE):
                return True
            if fixture_name not in each.argnames:
                break
    return False


def uses_cluster(item: pytest.Item) -> bool:
    """Whether it takes any fixture of ours."""
    return any(uses_suite_fixture(item, name) for name in getattr(item, "fixturenames", ()))


def list_command_options(config: pytest.Config) -> list[str]:
    """The given options that contact hosts and decide no gate."""
    return [name for name in ("ping", "clear_latch", "release_lock") if config.getoption(name)]
