"""Dispatches the command line to a subcommand, or passes its arguments to pytest.

PYTEST_DONT_REWRITE: the command imports this module before pytest starts.
"""

import os
import sys
from pathlib import Path
lazy from importlib.metadata import version

from rke2_acceptance.cli.arguments import split_positional
from rke2_acceptance.cli.mistakes import list_misread_options
from rke2_acceptance.cli.usage import (
    SUBCOMMANDS,
    UsageError,
    format_overview,
    format_unknown_command,
    wants_help,
)
from rke2_acceptance.common.messages.argument_errors import (
    RejectedArgumentsError,
    explain_argparse_error,
)
from rke2_acceptance.common.workstation.installation import COMMAND, COMMAND_NAME, SUITE_DIR
from rke2_acceptance.procedures.model.run_kinds import load_function
from rke2_acceptance.session.arguments.options import ALL_OPTIONS, PREFIXED_OPTIONS
from rke2_acceptance.session.arguments.shared_options import sharing_options
lazy from rke2_acceptance.records.applylog.redaction.refused_values import hide_refused_values

_USAGE_ERROR_STATUS = 4
_PYTEST = "session.commands.launcher:main"
_UNLISTED_OPTIONS = (
    *("--help", "--version", "--verbose", "--quiet", "--junitxml", "--html"),
    *("--plan", "--lab-inventory", "--scenario", "--reports", "--operator"),
)
"""Options that are worth suggesting although the help of a subcommand may leave them out."""


def run_command_line() -> int:
    """Run what the command line asks for, and return the exit status."""
    COMMAND.use_installed_command()
    try:
        status = _dispatch(sys.argv[1:])
        sys.stdout.flush()
    except UsageError as error:
        print(f"ERROR: {hide_refused_values(str(error), sys.argv[1:])}", file=sys.stderr)
        return _USAGE_ERROR_STATUS
    except BrokenPipeError:
        # The reader has gone, as in `list | head`. Python would flush again at exit, and complain.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return 1
    return status


def _dispatch(arguments: list[str]) -> int:
    """Run the subcommand that the first argument names, or else pytest with all arguments."""
    first, *rest = arguments or [""]
    if first == "--complete-line":
        return _call("cli.completion:print_candidates", rest)
    if first.partition("=")[0] == "--completion":
        return _call("cli.completion:print_script", [*first.split("=")[1:], *rest])
    if first == "help" and not _contains_tests(Path(first)):
        return _dispatch([*rest, "--help"])
    if first in SUBCOMMANDS and (first in {"log", "lab"} or not _contains_tests(Path(first))):
        return _run(first, rest)
    if reordered := _move_subcommand_first(arguments):
        return _dispatch(reordered)
    if _is_unknown_word(first) and "--pyargs" not in rest:
        raise UsageError(format_unknown_command(first))
    return _run_without_subcommand(arguments)


def _run_without_subcommand(arguments: list[str]) -> int:
    """Print the overview or the version, or else run pytest."""
    if wants_help(arguments):
        print(format_overview())
        return 0
    if arguments in (["--version"], ["-V"]):
        print(COMMAND_NAME, version(COMMAND_NAME))
        return 0
    return _run("", arguments)


def _move_subcommand_first(arguments: list[str]) -> list[str] | None:
    """Return `health --lab` for `--lab health`, or None if no subcommand follows options."""
    if SUBCOMMANDS.keys().isdisjoint(arguments) or "--pyargs" in arguments:
        return None
    words, options = split_positional(arguments)
    if words and words[0] in SUBCOMMANDS and _is_unknown_word(words[0]):
        return [*words, *options]
    return None


def _run(name: str, arguments: list[str]) -> int:
    """Run the named subcommand, or pytest if the name is empty, and return the exit status."""
    subcommand = SUBCOMMANDS.get(name)
    if subcommand and wants_help(arguments):
        print(subcommand.get_help(arguments).format())
        return 0
    for mistake in list_misread_options(arguments):
        raise UsageError(mistake)
    # Most command lines do not need the help, which takes time to build.
    has_short_names = any(word.partition("=")[0] in PREFIXED_OPTIONS for word in arguments)
    shared = subcommand.get_help(arguments).options if subcommand and has_short_names else ()
    try:
        with sharing_options(shared):
            return _call(subcommand.function if subcommand else _PYTEST, arguments)
    except RejectedArgumentsError as error:
        own_options = subcommand.get_help(arguments).options if subcommand else ALL_OPTIONS
        options = [*own_options, *_UNLISTED_OPTIONS]
        # The overview lists no options of a run, but the help of `run` does.
        command = f"{COMMAND_NAME} {name or 'run'}"
        raise UsageError(explain_argparse_error(str(error), options, command)) from None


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
