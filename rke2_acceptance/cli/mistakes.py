"""Recognizes common mistakes on the command line that argparse would accept or misread.

PYTEST_DONT_REWRITE: the command imports this module before pytest starts.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rke2_acceptance.cli.arguments import list_option_values
from rke2_acceptance.session.arguments.options import ALL_OPTIONS
from rke2_acceptance.session.arguments.user_options import find_user_options

if TYPE_CHECKING:
    from collections.abc import Iterator

_OVERRIDABLE: Final = ("--operator", "--reports", "--lab-inventory", "--lab-nodes", "--lab-rtt")
"""A wrapper may set these and its caller override them, since no real verdict depends on them."""


def list_misread_options(arguments: list[str]) -> Iterator[str]:
    """Yield an error for each option that pytest would take for one of its own short options."""
    for argument in arguments:
        name = argument.partition("=")[0]
        if f"-{name}" in ALL_OPTIONS:
            yield f"{name} needs two dashes. Did you mean -{name}?"


def list_overridden_options(arguments: list[str], command: str = "") -> Iterator[str]:
    """Yield an error for each option that takes one value, but was given different ones."""
    user_options = find_user_options(arguments)
    for name, settings in ALL_OPTIONS.items():
        is_repeatable = "action" in settings and (command, name) != ("restore", "--server")
        values = [] if is_repeatable else list_option_values(arguments, name)
        if len(set(values)) < 2 or name in user_options or name in _OVERRIDABLE:
            continue
        message = f"{name} was given more than once, but takes one value: choose one."
        if name == "--ssh":
            message += "\nOne server is enough, because the other nodes are discovered through it."
        yield message
