"""Where the suite's own files are, and what somebody types to run it."""

import os
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

PROGRAM = "rke2-acceptance"
PACKAGE = Path(__file__).resolve().parents[1]
INSTALLED = (PACKAGE / "suite").is_dir()
SUITE = PACKAGE / "suite" if INSTALLED else PACKAGE.parent
"""The folder that holds `tests/`, `fixtures/`, `conftest.py` and `pyproject.toml`."""


@dataclass(slots=True)
class Commands:
    """How a text that says what to type begins: with the command that was used."""

    gates: str = "pytest"
    log: str = "python -m fixtures.applylog"
    lab: str = "python -m lab"

    def use_program(self) -> None:
        """From now on they name the installed command."""
        self.gates, self.log, self.lab = PROGRAM, f"{PROGRAM} log", f"{PROGRAM} lab"


COMMAND = Commands()
if INSTALLED:
    COMMAND.use_program()


def project_root() -> Path:
    """The nearest folder, from the current one up, that is the checkout or holds our files."""
    here = Path.cwd()
    if here.is_relative_to(SUITE):
        return SUITE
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
    shipped = path.parts[:2] == ("lab", "scenarios") and (SUITE / path).is_file()
    return SUITE / path if shipped and not path.exists() else path


def reports_folder() -> str:
    """Where reports go unless another place is named: a sub-folder begins no second log."""
    return os.path.relpath(project_root() / "reports")
