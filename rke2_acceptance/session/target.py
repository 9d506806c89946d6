"""Which cluster this run asks: its inventory is read, its report is placed."""

from __future__ import annotations

import os
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from rke2_acceptance.applylog.errors import LedgerError
from rke2_acceptance.applylog.redaction import environment_secrets
from rke2_acceptance.session.arguments import choice
from rke2_acceptance.session.arguments.refusals import refuse_senseless, refuse_switches
from rke2_acceptance.session.order import adopting
from rke2_acceptance.session.order.selection import selection_name
from rke2_acceptance.session.state import CLUSTER, SOURCE, TAKEN

if TYPE_CHECKING:
    from rke2_acceptance.applylog.ledger import Ledger
    from rke2_acceptance.inventory.cluster import Cluster


_LEDGER: pytest.StashKey[Ledger] = pytest.StashKey()


def cluster(config: pytest.Config) -> Cluster | None:
    """The cluster of the chosen inventory, read once; None if there is no target.

    Raises:
        pytest.UsageError: the file has a mistake; names file, line and key.
    """
    if CLUSTER not in config.stash and (chosen := choice.inventory(config)):
        from rke2_acceptance.inventory.file import InventoryError, load

        path, source = chosen
        try:
            config.stash[CLUSTER] = load(path)
        except InventoryError as error:
            raise pytest.UsageError(str(error)) from None
        config.stash[SOURCE] = f"{path} (from {source})"
    return config.stash.get(CLUSTER, None)


def ledger(config: pytest.Config) -> Ledger:
    """The cluster's apply log, opened and read once.

    Raises:
        pytest.UsageError: it cannot be written, or its chain does not hold.
    """
    from rke2_acceptance.applylog.ledger import Ledger

    if _LEDGER not in config.stash:
        try:
            config.stash[_LEDGER] = Ledger.open(
                Path(config.option.reports), config.stash[CLUSTER].name
            )
        except LedgerError as error:
            raise pytest.UsageError(str(error)) from None
    return config.stash[_LEDGER]


def take(config: pytest.Config) -> None:
    """Make the run ours: refuse what would weaken it, read the inventory, place the report.

    Raises:
        pytest.UsageError: a switch, the inventory or the reports folder has a mistake.
    """
    config.stash[TAKEN] = True
    environment_secrets.learn(os.environ)
    if config.option.adopt or config.option.adopt_details:
        adopting.select(config)
    refuse_senseless(config)
    lists = choice.only_lists(config)
    if not lists:
        refuse_switches(config)
    found, option = cluster(config), config.option
    if found and not (
        lists or option.plan or option.ping or option.clear_latch or option.release_lock
    ):
        os.umask(0o077)
        place_report(config, found.name)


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
