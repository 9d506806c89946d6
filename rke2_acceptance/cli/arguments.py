"""Separates a subcommand's words from pytest's options, and prints a subcommand's help.

PYTEST_DONT_REWRITE: the command imports this module before pytest starts.
"""

from __future__ import annotations

import argparse
from functools import partial
from itertools import pairwise
from typing import TYPE_CHECKING, Any, Final

from rke2_acceptance.inventory.installation import COMMAND_NAME
from rke2_acceptance.session.arguments.options import ALL_OPTIONS

if TYPE_CHECKING:
    from collections.abc import Mapping

_FLAGS: Final = {"-v", "-vv", "-q", "-x", "-s", "--verbose", "--quiet", "--allow-skips"} | {
    name for name, settings in ALL_OPTIONS.items() if "metavar" not in settings
}


def takes_value(argument: str) -> bool:
    """Return whether the next word is certain to be this option's value."""
    return argument == "-k" or (argument in ALL_OPTIONS and argument not in _FLAGS)


def may_take_value(argument: str) -> bool:
    """Return whether the argument is an option without a value that is not known to be a flag."""
    return argument.startswith("-") and "=" not in argument and argument not in _FLAGS


def split_positional(arguments: list[str]) -> tuple[list[str], list[str]]:
    """Return the positional arguments, and the options with their values.

    A word after an option that is not known to be a flag is taken for that option's value.
    """
    positional: list[str] = []
    options: list[str] = []
    for previous, argument in pairwise(["", *arguments]):
        is_value = may_take_value(previous)
        (options if is_value or argument.startswith("-") else positional).append(argument)
    return positional, options


def print_help(
    usage: str, description: str, options: Mapping[str, Mapping[str, Any]], epilog: str = ""
) -> int:
    """Print a subcommand's help with the given options, and return the exit status 0."""
    parser = argparse.ArgumentParser(
        usage=f"{COMMAND_NAME} {usage}",
        description=description,
        epilog=epilog or None,
        add_help=False,
        formatter_class=partial(
            argparse.RawDescriptionHelpFormatter, max_help_position=26, width=100
        ),
    )
    for name, settings in options.items():
        parser.add_argument(name, **settings)
    print(parser.format_help().rstrip())
    return 0


def select_options(*names: str) -> dict[str, dict[str, Any]]:
    """Return the settings of the named options of the suite."""
    return {name: ALL_OPTIONS[name] for name in names}
