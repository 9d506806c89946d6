"""Separates a subcommand's words from pytest's options.

PYTEST_DONT_REWRITE: the command imports this module before pytest starts.
"""

import re
from itertools import pairwise
from typing import Any, Final

from rke2_acceptance.common.messages.text import find_similar
from rke2_acceptance.session.arguments.options import ALL_OPTIONS
from rke2_acceptance.session.arguments.user_options import find_user_options
lazy from rke2_acceptance.session.commands.launcher import load_pytest_options

_TYPO_SIMILARITY: Final = 0.8


def _remove_prefix(argument: str) -> str:
    """Return `--format` for `--rke2-format`, and any other argument unchanged."""
    return argument.replace("--rke2-", "--")


def has_option(arguments: list[str], name: str) -> bool:
    """Return whether the option is given, with or without the `--rke2-` prefix."""
    return any(_remove_prefix(argument).partition("=")[0] == name for argument in arguments)


def takes_value(argument: str) -> bool:
    """Return whether the next word is certain to be this option's value."""
    return argument in {"-k", "-m"} or "metavar" in ALL_OPTIONS.get(_remove_prefix(argument), {})


def may_take_value(argument: str) -> bool:
    """Return whether the argument is an option without a value that is not known to be a flag."""
    if not argument.startswith("-") or "=" in argument or argument in {"-", "--"}:
        return False
    name = _remove_prefix(argument)
    if name in ALL_OPTIONS or takes_value(name):
        return takes_value(name)

    is_flag = load_pytest_options()
    if name in is_flag:
        return not is_flag[name]
    if not name.startswith("--"):
        # Short options can be combined, as in `-vvv` or `-xk`, and `-rA` contains its value.
        *leading, last = (is_flag.get(f"-{letter}", False) for letter in name[1:])
        return all(leading) and not last
    # A mistyped flag must not swallow the next word, or the error would be about that word.
    similar = find_similar(name, ALL_OPTIONS, _TYPO_SIMILARITY)
    return similar is None or takes_value(similar)


def list_option_values(arguments: list[str], name: str) -> list[str]:
    """Return the values that an option was given, as `--name=VALUE` or as `--name VALUE`."""
    return [
        argument.removeprefix(f"{name}=")
        for previous, argument in pairwise(["", *arguments])
        if previous == name or argument.startswith(f"{name}=")
    ]


def split_positional(arguments: list[str]) -> tuple[list[str], list[str]]:
    """Return the positional arguments, and the options with their values.

    A word after an option that is not known to be a flag is taken for that option's value.
    """
    positional: list[str] = []
    options: list[str] = []
    user_options = find_user_options(arguments)
    for previous, argument in pairwise(["", *arguments]):
        is_value = previous in user_options or may_take_value(previous)
        is_option = re.match(r"-\S", argument)  # A text may start with a bullet.
        (options if is_value or is_option else positional).append(argument)
    return positional, options


def select_options(*names: str) -> dict[str, dict[str, Any]]:
    """Return the settings of the named options of the suite. `--format` brings `--json`."""
    options = {}
    for name in names:
        options[name] = ALL_OPTIONS[name]
        if name == "--format":
            options["--json"] = {"action": "store_true", "help": "the same as --format=json"}
    return options
