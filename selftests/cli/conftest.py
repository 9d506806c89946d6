"""The fixtures of the tests of the command line."""

import shlex
import sys

import pytest

from rke2_acceptance import cli
from rke2_acceptance.common.workstation.installation import COMMAND
from rke2_acceptance.session.commands import launcher


@pytest.fixture
def command(monkeypatch, tmp_path, capsys):
    """Return a function that runs a command line: its status, its output and pytest's arguments."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(type(COMMAND), "use_installed_command", lambda _: None)

    def run(line):
        calls = []
        monkeypatch.setattr(launcher, "main", lambda arguments: calls.append(arguments) or 0)
        monkeypatch.setattr(sys, "argv", ["rke2-acceptance", *shlex.split(line)])
        try:
            status = cli.main()
        except SystemExit as error:
            status = error.code
        return status, "".join(capsys.readouterr()), calls[0] if calls else None

    return run


@pytest.fixture(autouse=True)
def _fixed_terminal_width(monkeypatch):
    """Keep the text independent of the terminal, and of the 80 columns of an xdist worker."""
    monkeypatch.setenv("COLUMNS", "100")
