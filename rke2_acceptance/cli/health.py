"""`rke2-acceptance health`: translates its arguments into those of `pytest -m health`.

PYTEST_DONT_REWRITE: the command imports this module before pytest starts.
"""

from __future__ import annotations

import re
import textwrap
from itertools import pairwise
from pathlib import Path
from typing import Final

from rke2_acceptance.cli.arguments import may_take_value, print_help, select_options, takes_value
from rke2_acceptance.cli.usage import wants_help
from rke2_acceptance.inventory.health_checks import CHECKS, find_check
from rke2_acceptance.inventory.installation import PACKAGE_DIR
from rke2_acceptance.session.arguments.options import HEALTH_OPTIONS, SUDO_OPTIONS, add_prefixes
from rke2_acceptance.session.commands import launcher

_DESCRIPTION: Final = """\
Check a running cluster without changing it. CHECK is the id or the name of a check (default: all).
PATH holds custom checks that are marked `health`. pytest's options, such as -v, work too.
Exit status: 0 healthy; 1 a check failed or could not run; 2 interrupted or past the deadline;
3 the log cannot be written; 4 the run was refused."""
_TARGET_OPTIONS: Final = ("--ssh", "--ssh-config", "--forget", "--inventory", "--lab", "--reports")
_LIST_WIDTH: Final = 98
_PRINTED_FILES: Final = {"--print-schema": "schema.json", "--print-alert-rules": "alerts.yaml"}
_PRINT_OPTIONS: Final = {
    "--print-schema": {"action": "store_true", "help": "print the JSON Schema"},
    "--print-alert-rules": {"action": "store_true", "help": "print Prometheus rules"},
}


def main(arguments: list[str]) -> int:
    """Run the health checks and return the exit status."""
    if wants_help(arguments):
        return _print_help()
    if len(arguments) == 1 and arguments[0] in _PRINTED_FILES:
        print(
            (PACKAGE_DIR / "monitoring" / _PRINTED_FILES[arguments[0]]).read_text("utf-8"), end=""
        )
        return 0
    return launcher.main(to_pytest_arguments(arguments))


def to_pytest_arguments(arguments: list[str]) -> list[str]:
    """Return the arguments for pytest, with `--check` in front of each word that names a check."""
    translated = (
        f"--check={word}" if _is_check(word, previous) else word
        for previous, word in pairwise(["", *arguments])
    )
    return ["-m", "health", *add_prefixes(translated)]


def _is_check(argument: str, previous: str) -> bool:
    """Return whether a word names a check, rather than a path or the value of an option."""
    if takes_value(previous):
        return False
    if find_check(argument.partition(",")[0]):
        return True
    # A misspelled name is passed on as a check too, so that the error can suggest the right one.
    is_name = re.fullmatch(r"\w[\w,-]{0,200}", argument) and not Path(argument).exists()
    return bool(is_name) and not may_take_value(previous)


def _print_help() -> int:
    """Print the help with the list of checks, and return the exit status 0."""
    # The `=` keeps an id and its name on the same line.
    names = ", ".join(f"{check.id}={check.name}" for check in CHECKS)
    rows = textwrap.wrap(names, _LIST_WIDTH, break_on_hyphens=False)
    epilog = "\n  ".join(["checks:", *rows]).replace("=", " ")
    options = select_options(*_TARGET_OPTIONS, *SUDO_OPTIONS, *HEALTH_OPTIONS) | _PRINT_OPTIONS
    return print_help("health [OPTIONS] [CHECK…] [PATH…]", _DESCRIPTION, options, epilog)
