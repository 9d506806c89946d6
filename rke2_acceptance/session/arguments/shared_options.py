"""Gives an option to the suite too if a subcommand takes it and the user's code also defines it.

PYTEST_DONT_REWRITE: the command imports this module before pytest starts.
"""

import argparse
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Final

from rke2_acceptance.session.arguments.options import (
    KUBECONFIG_OPTIONS,
    PREFIXED_OPTIONS,
    add_prefixes,
)

_SUBCOMMAND_OPTIONS: Final[ContextVar[frozenset[str]]] = ContextVar(
    "subcommand_options", default=frozenset()
)


@contextmanager
def sharing_options(names: Iterable[str]) -> Iterator[None]:
    """Declare the options of the subcommand that runs during the block."""
    # A user's own `--kubeconfig` must never choose the cluster that the suite checks.
    shared = frozenset(names).intersection(PREFIXED_OPTIONS).difference(KUBECONFIG_OPTIONS)
    # Every subcommand with such options takes `--allow-skips`, although its help may not list it.
    token = _SUBCOMMAND_OPTIONS.set(shared | {"--allow-skips"} if shared else shared)
    try:
        yield
    finally:
        _SUBCOMMAND_OPTIONS.reset(token)


def share_options(
    arguments: list[str], parser: argparse.ArgumentParser, is_valid: Callable[[str, str], bool]
) -> list[str]:
    """Return the arguments with each shared option given to every side that can use it.

    Args:
        arguments: The command line, in which only the user's options still have short names.
        parser: pytest's parser, after the conftest.py files have added their options.
        is_valid: Returns whether the suite's option of that name accepts a value.
    """
    given = {word.partition("=")[0] for word in arguments}
    names = {
        name
        for name in given & _SUBCOMMAND_OPTIONS.get()
        # The prefixed name keeps the two options apart. `health H7` has added that of `--check`.
        if name == "--check" or add_prefixes([name])[0] not in given
    }
    result = []
    remaining = list(arguments)
    while remaining:
        tokens = [remaining.pop(0)]
        name, equals, value = tokens[0].partition("=")
        if name not in names:
            result += tokens
            continue
        action = parser._option_string_actions[name]
        if not equals and action.nargs != 0 and remaining:
            # `health` has taken the value in `--check H7` for one of its own words.
            following = remaining[0].removeprefix(f"{add_prefixes([name])[0]}=")
            if not following.startswith("-"):
                tokens.append(following)
                del remaining[0]
        values = [value] if equals else tokens[1:]
        if "metavar" in PREFIXED_OPTIONS[name]:
            is_for_suite = bool(values) and is_valid(name, values[0])
        else:
            is_for_suite = not values
        if is_for_suite:
            result += add_prefixes(["=".join([name, *values])])
        if not is_for_suite or _accepts(parser, action, values):
            result += tokens
    return result


def _accepts(parser: argparse.ArgumentParser, action: argparse.Action, values: list[str]) -> bool:
    """Return whether the user's option can be parsed with this value, or without one."""
    if not values:
        return action.nargs in {0, argparse.OPTIONAL, argparse.ZERO_OR_MORE}
    if action.nargs == 0:
        return False
    try:
        parser._get_values(action, list(values))
    except argparse.ArgumentError:
        return False
    return True
