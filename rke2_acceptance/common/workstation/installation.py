"""The location of the suite's files, and the commands that run it.

The wheel installs one top-level package. Packages named `tests` and `fixtures` would collide with
other projects, so it keeps them in the package's `suite/` directory.
"""

import os
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

COMMAND_NAME = "rke2-acceptance"
PACKAGE_DIR = Path(__file__).resolve().parents[2]
IS_INSTALLED = (PACKAGE_DIR / "suite").is_dir()
SUITE_DIR = PACKAGE_DIR / "suite" if IS_INSTALLED else PACKAGE_DIR.parent
"""The directory that contains `tests/`, `fixtures/`, `conftest.py` and `pyproject.toml`."""
ROLL_TESTS = SUITE_DIR / "tests" / "roll"
LAB_HOLDER_FILE = "log-holder"
"""The file beside a lab's inventory that says who has the lab's apply log."""
UNDISCOVERED_SUFFIX = "-undiscovered"
"""Ends the name of the reports directory of a host whose cluster could not be discovered."""
PREFLIGHT_SUFFIX = "-preflight"
"""Ends the name of the reports directory of hosts that have yet to form a cluster."""
EXAMPLES_DIR = SUITE_DIR / "inventories" / "examples"


@dataclass(slots=True)
class CommandPrefixes:
    """The command prefix that hints use, which matches how the suite was started."""

    gates: str = "pytest"

    def use_installed_command(self) -> None:
        """Switch the prefix to the installed `rke2-acceptance` command."""
        self.gates = COMMAND_NAME


COMMAND = CommandPrefixes()
if IS_INSTALLED:
    COMMAND.use_installed_command()


def find_project_root() -> Path:
    """Return the nearest enclosing directory that is the checkout or has the suite's files.

    These files are an apply log or a default inventory. If there are none, the result is the
    current directory.
    """
    current = Path.cwd()
    if current.is_relative_to(SUITE_DIR):
        return SUITE_DIR
    for directory in (current, *current.parents):
        # Files of other users, for example in /tmp, must not select the cluster.
        with suppress(OSError):
            markers = [
                *directory.glob("reports/*/apply-log.jsonl"),
                *directory.glob("inventories/default.yaml"),
            ]
            if any(marker.stat().st_uid == os.geteuid() for marker in markers):
                return directory
    return current


def get_reports_directory() -> str:
    """Return the default reports directory, which is in the project root.

    As a result, running from a subdirectory does not start a second apply log.
    """
    return os.path.relpath(find_project_root() / "reports")
