"""Dispatches the command line to a subcommand, or passes its arguments to pytest.

PYTEST_DONT_REWRITE: the command imports this module before pytest starts.
"""

from __future__ import annotations

import os
import sys
from pathlib import Path

from rke2_acceptance.cli.usage import (
    SUBCOMMANDS,
    UsageError,
    format_overview,
    format_unknown_command,
    wants_help,
)
from rke2_acceptance.inventory.installation import COMMAND, COMMAND_NAME, SUITE_DIR
from rke2_acceptance.inventory.run_kinds import load_function

_USAGE_ERROR_STATUS = 4


def run_command_line() -> int:
    """Run what the command line asks for, and return the exit status."""
    COMMAND.use_installed_command()
    try:
        status = _dispatch(sys.argv[1:])
        sys.stdout.flush()
    except UsageError as error:
        print(f"ERROR: {error}", file=sys.stderr)
        return _USAGE_ERROR_STATUS
    except BrokenPipeError:
        # The reader has gone, as in `list | head`. Python would flush again at exit, and complain.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return 1
    return status


def _dispatch(arguments: list[str]) -> int:
    """Run the subcommand that the first argument names, or else pytest with all arguments."""
    first, *rest = arguments or [""]
    if first == "help" and not _contains_tests(Path(first)):
        return _dispatch([*rest[:1], "--help"])
    if first in SUBCOMMANDS and (first in {"log", "lab"} or not _contains_tests(Path(first))):
        if SUBCOMMANDS[first].describe and wants_help(rest):
            print(SUBCOMMANDS[first].get_help(rest).format())
            return 0
        return _call(SUBCOMMANDS[first].function, rest)
    if _is_unknown_word(first) and "--pyargs" not in rest:
        raise UsageError(format_unknown_command(first))
    if wants_help(arguments):
        print(format_overview())
        return 0
    if arguments in (["--version"], ["-V"]):
        from importlib.metadata import version

        print(COMMAND_NAME, version(COMMAND_NAME))
        return 0
    return _call("session.commands.launcher:main", arguments)


def _call(function: str, arguments: list[str]) -> int:
    """Import a function only now, so that each subcommand loads no more than it needs."""
    status: int = load_function(function)(arguments)
    return status


def _contains_tests(directory: Path) -> bool:
    """Return whether pytest would find test files there. Such a path wins over a subcommand."""
    return any(any(directory.rglob(pattern)) for pattern in ("test_*.py", "*_test.py"))


def _is_unknown_word(argument: str) -> bool:
    """Return whether an argument is no option, and neither is a path nor looks like one."""
    if not argument or argument.startswith(("-", "@")) or argument.endswith(".py"):
        return False
    if "/" in argument or "::" in argument:
        return False
    return not (os.path.lexists(argument) or os.path.lexists(SUITE_DIR / argument))
