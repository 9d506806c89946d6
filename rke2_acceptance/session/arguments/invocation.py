"""Determines whether a run targets a cluster, and with which inventory. It reads no file."""

import os
import shlex
from pathlib import Path
from typing import Final

import pytest

from rke2_acceptance.common.workstation.installation import (
    COMMAND_NAME,
    SUITE_DIR,
    find_project_root,
)
from rke2_acceptance.common.workstation.paths import may_exist
from rke2_acceptance.procedures.model.run_kinds import RUN_KINDS, list_shared_options
from rke2_acceptance.session.arguments.note import NOTE_REQUEST
from rke2_acceptance.session.rolls.options import ACTIONS, parse_marker

DEFAULT_INVENTORY: Final = Path("inventories/default.yaml")
NO_INVENTORY_MESSAGE: Final = (
    f"no target: name the cluster with --inventory=PATH, $RKE2_INVENTORY or {DEFAULT_INVENTORY}\n"
    f"To check a running cluster without an inventory: {COMMAND_NAME} health --ssh HOST\n"
    f"To check it without SSH: {COMMAND_NAME} health --kubeconfig FILE\n"
    f"To rehearse without a cluster: {COMMAND_NAME} health --lab"
)
FIXTURES_PACKAGE: Final = "rke2_acceptance._fixtures"
"""The private name under which the files of `fixtures/` are loaded."""
PREFLIGHT_PLUGIN: Final = "rke2_acceptance.session.preflight"
"""The plugin that knows the hosts of `--server` and `--agent`. Only `preflight` loads it."""
_COMMAND_PLUGIN: Final = "rke2_acceptance.session.commands.launcher"
_COMMAND_OPTIONS: Final = ("ping", "clear_latch", "release_lock", "write_inventory")
_SUITE_TEST_DIRECTORIES: Final = ("tests", "selftests")


def find_inventory(config: pytest.Config) -> tuple[Path, str] | None:
    """Return the inventory file and how it was chosen, or None if there is none.

    `--lab` overrides `--inventory`, because the lab's plugin stores its inventory in that option.
    With `--ssh` there is none, even if `$RKE2_INVENTORY` is set. A kubeconfig may lead to another
    cluster than the default inventory does, so it goes only with `--inventory`.
    """
    option: str | None = config.option.inventory
    if config.option.ssh is not None or (is_api_only(config) and (config.option.lab or not option)):
        return None
    if config.option.lab:
        return (Path(option), "--lab") if option else None
    if option:
        return Path(option), "--inventory"
    if exported := os.environ.get("RKE2_INVENTORY"):
        return Path(exported), "$RKE2_INVENTORY"
    for directory in (config.rootpath, config.invocation_params.dir, find_project_root()):
        if may_exist(directory / DEFAULT_INVENTORY):
            return directory / DEFAULT_INVENTORY, str(DEFAULT_INVENTORY)
    return None


def is_api_only(config: pytest.Config) -> bool:
    """Return whether an option selects a run without SSH. `$KUBECONFIG` alone never does."""
    return config.option.rke2_kubeconfig is not None or config.option.rke2_context is not None


def discovers_cluster(config: pytest.Config) -> bool:
    """Return whether the run asks the cluster what it is before any test is collected."""
    return config.option.ssh is not None or is_api_only(config)


def get_ssh_config(config: pytest.Config) -> Path | None:
    """Return the file that `--ssh-config` names, or None for the user's own configuration."""
    name = getattr(config.option, "ssh_config", None)
    return Path(os.path.expanduser(name)).absolute() if name else None  # noqa: PTH111


def format_inventory_required(config: pytest.Config) -> str:
    """Return the error for `--ssh` or a kubeconfig together with what they cannot run."""
    option = config.option
    if is_api_only(config):
        return (
            "--kubeconfig and --context work only with health and read-only custom checks. "
            "Everything else needs SSH."
        )
    words = [COMMAND_NAME, "init", f"--ssh={option.ssh}"]
    if option.lab:
        words += [
            "--lab",
            *[f"--lab-inventory={option.lab_inventory}"] * bool(option.lab_inventory),
        ]
    elif ssh_config := getattr(option, "ssh_config", None):
        words.append(f"--ssh-config={ssh_config}")
    kinds = ", ".join(kind.name for kind in RUN_KINDS if kind.works_with_ssh)
    return (
        f"--ssh works with health, {kinds}, ping, init and upgrade check. "
        "Gates, drills and plans need an inventory.\n"
        f"To write one: {shlex.join(words)}"
    )


def has_cluster_options(config: pytest.Config) -> bool:
    """Return whether the command line has an option that refers to a cluster."""
    option = config.option
    texts = (option.inventory, option.clear_latch, option.release_lock, option.authorize)
    discovery = (option.ssh, option.write_inventory, option.rke2_kubeconfig, option.rke2_context)
    switches = (option.lab, option.scenario, option.ping, option.plan, option.gate, option.adopt)
    return (
        any(switches)
        or accepts_gates(config)
        or NOTE_REQUEST in config.stash
        or any(text is not None for text in (*texts, *discovery))
    )


def is_suite_run(config: pytest.Config) -> bool:
    """Return whether the command line names a cluster or the suite's tests.

    Any other run activates the suite only if it selects a test that queries the cluster. So an
    exported RKE2_INVENTORY does not affect unrelated unit tests.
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
        and not any(
            path.is_relative_to(SUITE_DIR / directory) for directory in _SUITE_TEST_DIRECTORIES
        )
    ]


def names_only_gate_paths(config: pytest.Config) -> bool:
    """Return whether each path on the command line is a part of the suite without health checks."""
    tests = SUITE_DIR / "tests"
    return config.args_source is pytest.Config.ArgsSource.ARGS and all(
        tests in path.parents and not path.is_relative_to(tests / "health")
        for path in _resolve_path_arguments(config)
    )


def is_typed(config: pytest.Config, name: str) -> bool:
    """Return whether a prefixed option is on the command line, rather than only in `addopts`."""
    words = {str(word).partition("=")[0] for word in config.invocation_params.args}
    return not words.isdisjoint({name, f"--rke2-{name.removeprefix('--')}"})


def _resolve_path_arguments(config: pytest.Config) -> list[Path]:
    """Return pytest's path arguments as absolute paths, without any `::` suffix."""
    return [Path(config.invocation_params.dir, arg.split("::")[0]).resolve() for arg in config.args]


def runs_custom_checks(config: pytest.Config) -> bool:
    """Return whether the run may collect tests from outside the suite."""
    return any(
        path != SUITE_DIR and not path.is_relative_to(SUITE_DIR / "tests")
        for path in _resolve_path_arguments(config)
    )


def has_testinfra_target(config: pytest.Config) -> bool:
    """Return whether the command line names hosts with one of testinfra's options."""
    return any(
        config.getoption(name, None) for name in ("hosts", "connection", "ansible_inventory")
    )


def is_listing_only(config: pytest.Config) -> bool:
    """Return whether pytest will only list something, and run no test."""
    listing_options = ("collectonly", "help", "markers", "showfixtures", "show_fixtures_per_test")
    return any(config.getoption(name, None) for name in listing_options)


def uses_suite_fixture(item: pytest.Item, fixture_name: str) -> bool:
    """Return whether the test uses the suite's fixture of this name, or a wrapper of it."""
    if isinstance(item, pytest.Function):
        for definition in reversed(item._fixtureinfo.name2fixturedefs.get(fixture_name, ())):
            if definition.func.__module__.startswith(FIXTURES_PACKAGE):
                return True
            if fixture_name not in definition.argnames:
                break
    return False


def list_foreign_fixtures(item: pytest.Item) -> list[str]:
    """Return the test's arguments that are fixtures which neither the suite nor pytest defines."""
    if not isinstance(item, pytest.Function):
        return []
    definitions = item._fixtureinfo.name2fixturedefs
    return [
        name
        for name in item._fixtureinfo.argnames
        if name in definitions
        and not any(
            definition.func.__module__.startswith((FIXTURES_PACKAGE, "_pytest."))
            for definition in definitions[name]
        )
    ]


def uses_cluster(item: pytest.Item) -> bool:
    """Return whether the test uses any of the suite's fixtures."""
    return any(uses_suite_fixture(item, name) for name in getattr(item, "fixturenames", ()))


def list_command_options(config: pytest.Config) -> list[str]:
    """Return the given options that are commands and run no gate, such as `ping`."""
    names = [name for name in _COMMAND_OPTIONS if config.getoption(name)]
    names += ["accept"] * accepts_gates(config) + ["note"] * (NOTE_REQUEST in config.stash)
    return names + ["status"] * (_selects_roll_status(config) and not config.option.plan)


def accepts_gates(config: pytest.Config) -> bool:
    """Return whether `--accept` is about the runbook's gates, and not a roll's or a restore's."""
    option = config.option
    if parse_marker(option.markexpr) or "--accept" in list_shared_options(option.markexpr):
        return False
    return any(value.strip().partition(".")[0] not in ACTIONS for value in option.rke2_accept or ())


def _selects_roll_status(config: pytest.Config) -> bool:
    """Return whether `-m` asks where an upgrade or maintenance stands."""
    selected = parse_marker(config.option.markexpr)
    return selected is not None and selected[1] == "status"
