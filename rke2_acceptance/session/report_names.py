"""Gives each run's report a name that says what was selected, and that no other run uses."""

import fcntl
import re
import zlib
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Final

lazy import pytest

from rke2_acceptance.common.workstation.installation import SUITE_DIR
from rke2_acceptance.records.applylog.errors import LedgerError
from rke2_acceptance.records.applylog.private_directory import PrivateDirectory
lazy from rke2_acceptance.records.applylog.redaction.redact import redact

_LOCK_FILE: Final = "reports.lock"
_MAX_NAME_BYTES: Final = 60


def name_selection(config: pytest.Config) -> str:
    """Return the part of a report's file name that says what was selected, such as `gate_c`."""
    option = config.option
    if option.adopt:
        return "adopt"
    parts = [",".join(option.gate) or option.markexpr or _name_paths(config)]
    if option.keyword:
        parts.append(redact(option.keyword))
    if config.getoption("lf", None):
        parts.append("last-failed")
    if config.getoption("stepwise", None):
        parts.append("stepwise")
    if option.deselect or option.ignore or option.ignore_glob:
        parts.append("partial")
    name = "-".join(re.findall(r"[\w.]+", " ".join(parts)))
    return name.encode()[:_MAX_NAME_BYTES].decode(errors="ignore") or "all"


def _name_paths(config: pytest.Config) -> str:
    """Return the names of the selected directories, files and tests, or "" for the whole suite."""
    suite_tests = SUITE_DIR / "tests"
    names = []
    for argument in config.args:
        filename, _, test = argument.partition("::")
        path = Path(config.invocation_params.dir, filename).resolve()
        if test:
            # A test's parameters may be secret.
            names.append(test.partition("[")[0])
        elif path.is_relative_to(suite_tests):
            names += [part.removesuffix(".py") for part in path.relative_to(suite_tests).parts]
        elif path != SUITE_DIR:
            names.append(path.stem)
    return " ".join(names)


@contextmanager
def reserve_report(folder: Path, name: str, moment: datetime | None = None) -> Iterator[Path]:
    """Reserve a report's path. If another run has taken this second, use the next free one.

    A reservation is a lock on one byte of a shared file, which the kernel releases even if the run
    is killed.
    """
    moment = moment or datetime.now(UTC)
    path = _build_path(folder, name, moment)
    with ExitStack() as stack:
        # Opening the log in the same directory reports the cause of an error.
        with suppress(OSError, LedgerError):
            handle = stack.enter_context(PrivateDirectory(folder).open_file(_LOCK_FILE))
            while not _try_lock(handle, path.name) or path.exists():
                moment += timedelta(seconds=1)
                path = _build_path(folder, name, moment)
        yield path


def _build_path(folder: Path, name: str, moment: datetime) -> Path:
    """Return the path of the report of a run that starts at that moment."""
    return folder / f"{moment:%Y%m%dT%H%M%SZ}-{name}.html"


def _try_lock(handle: int, filename: str) -> bool:
    """Try to lock the byte that stands for a file name, and return whether it was free."""
    try:
        fcntl.lockf(handle, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, zlib.crc32(filename.encode()))
    except BlockingIOError:
        return False
    return True
