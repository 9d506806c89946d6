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
from rke2_acceptance.session.arguments import invocation, validation
from rke2_acceptance.session.health.selection import is_health_only
from rke2_acceptance.session.order import adopting
from rke2_acceptance.session.state import CLUSTER, INVENTORY_SOURCE, SUITE_ACTIVE

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rke2_acceptance.applylog.ledger import Ledger
    from rke2_acceptance.applylog.state.log_state import LogState
    from rke2_acceptance.inventory.cluster import Cluster


DEFAULT_REPORT: pytest.StashKey[Path] = pytest.StashKey()
_LEDGER: pytest.StashKey[Ledger] = pytest.StashKey()


def load_cluster(config: pytest.Config) -> Cluster | None:
    """The cluster of the chosen inventory, read once; None if there is no target."""
    if CLUSTER not in config.stash and (chosen := invocation.find_inventory(config)):
        from rke2_acceptance.inventory.loader import InventoryError, load_inventory

        path, source = chosen
        with convert_to_usage_error(InventoryError):
            config.stash[CLUSTER] = load_inventory(path)
        config.stash[INVENTORY_SOURCE] = f"{path} (from {source})"
    return config.stash.get(CLUSTER, None)


@contextmanager
def convert_to_usage_error(error_type: type[Exception]) -> Iterator[None]:
    """Such an error ends the run with its sentence and exit 4."""
    try:
        yield
    except error_type as error:
        raise pytest.UsageError(str(error)) from None


def open_ledger(config: pytest.Config) -> Ledger:
    """The cluster's apply log, opened once; refused if it cannot be written or is broken."""
    from rke2_acceptance.applylog.ledger import Ledger

    if _LEDGER not in config.stash:
        with convert_to_usage_error(LedgerError):
            reports, name = Path(config.option.reports), config.stash[CLUSTER].name
            config.stash[_LEDGER] = Ledger.open(reports, name, resume=is_health_only(config))
    return config.stash[_LEDGER]


def read_log(config: pytest.Config) -> LogState:
    """What it says; a run that only plans or lists does not open it for writing."""
    from rke2_acceptance.applylog.state.log_state import LogReader

    looks = config.option.plan or config.option.collectonly
    folder = Path(config.option.reports) / config.stash[CLUSTER].name
    with convert_to_usage_error(LedgerError):
        return (LogReader(folder, "") if looks else open_ledger(config)).read()


def activate_suite(config: pytest.Config) -> None:
    """Make the run ours: refuse what would weaken it, read the inventory, place the report."""
    config.stash[SUITE_ACTIVE] = True
    environment_secrets.register_environment_secrets(os.environ)
    if config.option.adopt or config.option.adopt_details:
        adopting.select_adopted_gates(config)
    validation.require_valid_options(config)
    found = load_cluster(config)
    if found and not (
        invocation.is_listing_only(config)
        or config.option.plan
        or invocation.list_command_options(config)
    ):
        os.umask(0o077)
        _configure_report_path(config, found.name)


def _configure_report_path(config: pytest.Config, cluster_name: str) -> None:
    """Tell pytest-html where this run's report goes, unless the operator named a place."""
    for name, switch in (("htmlpath", "--html"), ("xmlpath", "--junitxml")):
        if named := getattr(config.option, name, None):
            _require_writable(switch, named)
    config.option.self_contained_html = True
    if config.option.htmlpath:
        return
    folder = Path(config.option.reports) / cluster_name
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
            _get_reservation_file(path).touch(0o600, exist_ok=False)
        except FileExistsError:
            continue
        except OSError:
            return path  # Opening the log in the same directory reports the cause.
        if not path.exists():
            return path
        _release_report(path)


def _release_report(path: Path) -> None:
    with suppress(OSError):
        _get_reservation_file(path).unlink()


def _get_reservation_file(report: Path) -> Path:
    """Return the file that holds the name of a report until its run has ended."""
    return report.with_name(f".{report.name}.reserved")


def _require_writable(option_name: str, filename: str) -> None:
    """Find out before the first gate: one report that fails at the end takes others with it."""
    path = Path(os.path.expandvars(filename)).expanduser()
    try:
        if path.exists() and not path.is_file():
            raise pytest.UsageError(f"{option_name}={filename}: is not a regular file")
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        new = not path.exists()
        path.open("ab").close()
        if new:
            path.unlink()
    except OSError as error:
        raise pytest.UsageError(
            f"{option_name}={filename}: cannot be written: {error.strerror}"
        ) from None


def disable_html_report(config: pytest.Config) -> None:
    """No gate is decided, so there is no report to write."""
    for plugin in config.pluginmanager.get_plugins():
        if type(plugin).__module__.startswith("pytest_html."):
            config.pluginmanager.unregister(plugin)
