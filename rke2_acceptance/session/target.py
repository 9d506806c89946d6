"""Which cluster this run asks: its inventory is read, its report is placed."""

from __future__ import annotations

import os
import re
from contextlib import contextmanager, suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from rke2_acceptance.applylog.errors import LedgerError
from rke2_acceptance.applylog.redaction import environment_secrets
from rke2_acceptance.session.arguments import choice, refusals
from rke2_acceptance.session.health.selection import is_health_only
from rke2_acceptance.session.order import adopting
from rke2_acceptance.session.state import CLUSTER, SOURCE, TAKEN

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rke2_acceptance.applylog.counting.log import Log
    from rke2_acceptance.applylog.ledger import Ledger
    from rke2_acceptance.inventory.cluster import Cluster


DEFAULT_REPORT: pytest.StashKey[Path] = pytest.StashKey()
_LEDGER: pytest.StashKey[Ledger] = pytest.StashKey()


def cluster(config: pytest.Config) -> Cluster | None:
    """The cluster of the chosen inventory, read once; None if there is no target."""
    if CLUSTER not in config.stash and (chosen := choice.inventory(config)):
        from rke2_acceptance.inventory.file import InventoryError, load

        path, source = chosen
        with refusing(InventoryError):
            config.stash[CLUSTER] = load(path)
        config.stash[SOURCE] = f"{path} (from {source})"
    return config.stash.get(CLUSTER, None)


@contextmanager
def refusing(kind: type[Exception]) -> Iterator[None]:
    """Such an error ends the run with its sentence and exit 4."""
    try:
        yield
    except kind as error:
        raise pytest.UsageError(str(error)) from None


def ledger(config: pytest.Config) -> Ledger:
    """The cluster's apply log, opened once; refused if it cannot be written or is broken."""
    from rke2_acceptance.applylog.ledger import Ledger

    if _LEDGER not in config.stash:
        with refusing(LedgerError):
            reports, name = Path(config.option.reports), config.stash[CLUSTER].name
            config.stash[_LEDGER] = Ledger.open(reports, name, resume=is_health_only(config))
    return config.stash[_LEDGER]


def log(config: pytest.Config) -> Log:
    """What it says; a run that only plans or lists does not open it for writing."""
    from rke2_acceptance.applylog.counting.log import Reader

    looks = config.option.plan or config.option.collectonly
    folder = Path(config.option.reports) / config.stash[CLUSTER].name
    with refusing(LedgerError):
        return (Reader(folder, "") if looks else ledger(config)).read()


def take(config: pytest.Config) -> None:
    """Make the run ours: refuse what would weaken it, read the inventory, place the report."""
    config.stash[TAKEN] = True
    environment_secrets.learn(os.environ)
    if config.option.adopt or config.option.adopt_details:
        adopting.select(config)
    refusals.refuse(config)
    found = cluster(config)
    if found and not (choice.only_lists(config) or config.option.plan or choice.commands(config)):
        os.umask(0o077)
        _place_report(config, found.name)


def _place_report(config: pytest.Config, cluster: str) -> None:
    """Tell pytest-html where this run's report goes, unless the operator named a place."""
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
        raise pytest.UsageError(f"--reports: {folder} cannot be made: {error.strerror}") from None
    option = config.option
    chosen = "adopt" if option.adopt else ",".join(option.gate) or option.markexpr
    name = "-".join(re.findall(r"[\w.]+", chosen))[:60] or "all"
    path = config.stash[DEFAULT_REPORT] = _reserve_report(folder, name)
    option.htmlpath = str(path)
    config.add_cleanup(lambda: _release_report(config.invocation_params.dir / path))


def _reserve_report(folder: Path, name: str) -> Path:
    """Reserve a report's name. If another run has taken this second, use the next free one."""
    moment = datetime.now(UTC)
    while True:
        path = folder / f"{moment:%Y%m%dT%H%M%SZ}-{name}.html"
        moment += timedelta(seconds=1)
        try:
            _get_marker(path).touch(0o600, exist_ok=False)
        except FileExistsError:
            continue
        except OSError:
            return path  # Opening the log in the same directory reports the cause.
        if not path.exists():
            return path
        _release_report(path)


def _release_report(path: Path) -> None:
    with suppress(OSError):
        _get_marker(path).unlink()


def _get_marker(report: Path) -> Path:
    """Return the file that holds the name of a report until its run has ended."""
    return report.with_name(f".{report.name}.reserved")


def _try_to_write(switch: str, named: str) -> None:
    """Find out before the first gate: one report that fails at the end takes others with it."""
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
