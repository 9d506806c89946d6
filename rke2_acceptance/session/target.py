"""Which cluster this run asks: the inventory, and where the choice came from."""

from __future__ import annotations

import os
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from rke2_acceptance.inventory.file import InventoryError, load
from rke2_acceptance.session.order.selection import selection_name

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Cluster

DEFAULT = Path("inventories/default.yaml")
HOW = (
    "no target: name the cluster with --inventory=PATH (or $RKE2_INVENTORY, or "
    f"{DEFAULT}), or rehearse on the embedded lab with --lab"
)


def choose(config: pytest.Config) -> tuple[Path, str] | None:
    """The inventory file and where the choice came from, or None when nothing was chosen.

    `--lab` beats `--inventory`: the lab's plugin has put its own inventory in that option.
    """
    option: str | None = config.getoption("inventory")
    if config.getoption("lab"):
        return (Path(option), "--lab") if option else None
    if option:
        return Path(option), "--inventory"
    if named := os.environ.get("RKE2_INVENTORY"):
        return Path(named), "$RKE2_INVENTORY"
    default = config.rootpath / DEFAULT
    return (default, str(DEFAULT)) if default.exists() else None


def read(path: Path) -> Cluster:
    """The cluster of that inventory.

    Raises:
        pytest.UsageError: the file has a mistake; names file, line and key.
    """
    try:
        return load(path)
    except InventoryError as error:
        raise pytest.UsageError(str(error)) from None


def place_report(config: pytest.Config, cluster: str) -> None:
    """Tell pytest-html where this run's report goes, unless the operator named a place.

    Raises:
        pytest.UsageError: the folder cannot be made, or a named report cannot be written.
    """
    for name, switch in (("htmlpath", "--html"), ("xmlpath", "--junitxml")):
        if named := getattr(config.option, name, None):
            _try_to_write(switch, named)
    config.option.self_contained_html = True
    if config.option.htmlpath:
        return
    folder = Path(config.option.reports) / cluster
    try:
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    except OSError as error:
        raise pytest.UsageError(
            f"--reports={config.option.reports}: {folder} cannot be made: {error.strerror}"
        ) from None
    name = f"{datetime.now(UTC):%Y%m%dT%H%M%SZ}-{selection_name(config)}.html"
    config.option.htmlpath = str(folder / name)


def _try_to_write(switch: str, named: str) -> None:
    """Find out before the first gate: one report that fails at the end takes others with it.

    Raises:
        pytest.UsageError: a regular file cannot be written there.
    """
    path = Path(os.path.expandvars(named)).expanduser()
    try:
        if path.exists() and not path.is_file():
            raise pytest.UsageError(f"{switch}={named}: is not a regular file")
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        new = not path.exists()
        path.open("ab").close()
        if new:
            path.unlink()
    except OSError as error:
        raise pytest.UsageError(f"{switch}={named}: cannot be written: {error.strerror}") from None


def drop_report(config: pytest.Config) -> None:
    """No gate is decided, so there is no report to write."""
    for plugin in config.pluginmanager.get_plugins():
        if type(plugin).__module__.startswith("pytest_html."):
            config.pluginmanager.unregister(plugin)
