"""Takes `markers` and `pythonpath` from the pytest configuration that belongs to a user's tests.

The command runs pytest with the suite's configuration. It takes no other setting from the user's,
because an `addopts` that is meant for other tests would break the run.
"""

import os
import shlex
import sys
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Final

import pytest
from _pytest.config.findpaths import CONFIG_LOADERS_BY_NAME, load_config_dict_from_file

from rke2_acceptance.common.workstation.installation import SUITE_DIR
lazy from rke2_acceptance.session.state import add_early_note

_PYTHONPATH: Final = pytest.StashKey[list[str]]()
"""The entries of `sys.path` that come from a user's `pythonpath`."""


def adopt_settings(config: pytest.Config, paths: Iterable[Path]) -> None:
    """Apply the settings of the file that pytest would find for each path."""
    for path in dict.fromkeys(paths):
        candidates = (
            base / name for base in (path, *path.parents) for name in CONFIG_LOADERS_BY_NAME
        )
        for file in filter(os.path.isfile, candidates):
            if adopt_file(config, file):
                break


def adopt_file(config: pytest.Config, file: Path) -> bool:
    """Apply a file's settings, and return whether it ends the search for a configuration."""
    if file == SUITE_DIR / "pyproject.toml":
        return True
    try:
        settings = load_config_dict_from_file(file)
        if settings is None:
            return False
        values = {name: setting.value for name, setting in settings.items()}
        markers = _as_list(values.get("markers", []), str.splitlines)
        entries = _as_list(values.get("pythonpath", []), shlex.split)
    # pytest's loaders do not expect tables of the wrong type.
    except (
        pytest.UsageError,
        pytest.fail.Exception,
        OSError,
        ValueError,
        TypeError,
        AttributeError,
    ):
        # The error's text may quote a line of the file, and notes are stored in the report.
        add_early_note(
            config,
            f"{os.path.relpath(file)} cannot be read as a pytest configuration, so its markers "
            "and pythonpath are not used",
        )
        return True
    for marker in filter(None, map(str.strip, markers)):
        if marker not in config.getini("markers"):
            config.addinivalue_line("markers", marker)
    for directory in (os.path.normpath(file.parent / entry) for entry in entries):
        # The entries come last, so that a `secrets.py` cannot hide an installed module.
        if directory not in sys.path and os.path.exists(directory):  # noqa: PTH110 it never raises
            sys.path.append(directory)
            config.stash.setdefault(_PYTHONPATH, []).append(directory)
    return True


def _as_list(value: object, split: Callable[[str], list[str]]) -> list[str]:
    """Return a setting that is either a list of strings or one string, or raise `TypeError`."""
    if isinstance(value, str):
        return split(value)
    if not (isinstance(value, list) and all(isinstance(item, str) for item in value)):
        raise TypeError("expected a list of strings")
    return value


def add_import_directories(config: pytest.Config, directories: Iterable[Path]) -> None:
    """Let tests import the modules next to them, which win over `pythonpath` as in plain pytest."""
    pythonpath = config.stash.get(_PYTHONPATH, [])
    for directory in map(str, directories):
        if directory in pythonpath:
            pythonpath.remove(directory)
            sys.path[:] = [entry for entry in sys.path if entry != directory]
        if directory not in sys.path:
            later = (index for index, entry in enumerate(sys.path) if entry in pythonpath)
            sys.path.insert(next(later, len(sys.path)), directory)
