"""Where the suite's own files are, and what somebody types to run it."""

import os
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

COMMAND_NAME = "rke2-acceptance"
PACKAGE_DIR = Path(__file__).resolve().parents[1]
IS_INSTALLED = (PACKAGE_DIR / "suite").is_dir()
SUITE_DIR = PACKAGE_DIR / "suite" if IS_INSTALLED else PACKAGE_DIR.parent
"""The folder that holds `tests/`, `fixtures/`, `conftest.py` and `pyproject.toml`."""


@dataclass(slots=True)
class CommandPrefixes:
    """How a text that says what to type begins: with the command that was used."""

    gates: str = "pytest"
    log: str = "python -m fixtures.applylog"
    lab: str = "python -m lab"

    def use_installed_command(self) -> None:
        """From now on they name the installed command."""
        self.gates, self.log, self.lab = COMMAND_NAME, f"{COMMAND_NAME} log", f"{COMMAND_NAME} lab"


COMMAND = CommandPrefixes()
if IS_INSTALLED:
    COMMAND.use_installed_command()


def find_project_root() -> Path:
    """The nearest folder, from the current one up, that is the checkout or holds our files."""
    here = Path.cwd()
    if here.is_relative_to(SUITE_DIR):
        return SUITE_DIR
    for folder in (here, *here.parents):
        # Somebody else's files, in /tmp say, choose no cluster for us.
        with suppress(OSError):
            found = [
                *folder.glob("reports/*/apply-log.jsonl"),
                *folder.glob("inventories/default.yaml"),
            ]
            if any(each.stat().st_uid == os.geteuid() for each in found):
                return folder
    return here


def find_scenario(name: str) -> Path:
    """Return that file, or the suite's own `lab/scenarios/…` file if there is none here."""
    path = Path(name)
    shipped = path.parts[:2] == ("lab", "scenarios") and (SUITE_DIR / path).is_file()
    return SUITE_DIR / path if shipped and not path.exists() else path


def get_reports_directory() -> str:
    """Where reports go unless another place is named: a sub-folder begins no second log."""
    return os.path.relpath(find_project_root() / "reports")
