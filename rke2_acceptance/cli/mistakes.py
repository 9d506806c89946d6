"""Recognizes common mistakes on the command line that argparse would accept or misread.

PYTEST_DONT_REWRITE: the command imports this module before pytest starts.
"""

from __future__ import annotations

import re
import shlex
from itertools import pairwise
from typing import TYPE_CHECKING, Final

from rke2_acceptance.cli.arguments import list_option_values
from rke2_acceptance.common.workstation.installation import COMMAND_NAME
from rke2_acceptance.session.arguments.options import ALL_OPTIONS
from rke2_acceptance.session.arguments.user_options import find_user_options

if TYPE_CHECKING:
    from collections.abc import Iterator

_HOST: Final = re.compile(r"(ssh://)?(\w[\w.-]{0,31}@)?\w[\w.:-]{0,99}", re.ASCII)
_INVENTORY: Final = re.compile(r"[\w~./ -]{1,200}\.ya?ml")
_OVERRIDABLE: Final = ("--operator", "--reports", "--lab-inventory", "--lab-nodes", "--lab-rtt")
"""A wrapper may set these and its caller override them, since no real verdict depends on them."""


def suggest_target(command: str, word: str) -> str:
    """Return a question with the command for a word that looks like a host or an inventory.

    The result starts with a space, and is empty for any other word.
    """
    if _INVENTORY.fullmatch(word):
        return f" Did you mean `{COMMAND_NAME} {command} --inventory {shlex.quote(word)}`?"
    if _HOST.fullmatch(word) and ".py" not in word:
        return f" Did you mean `{COMMAND_NAME} {command} --ssh {word}`?"
    return ""


def list_misread_options(arguments: list[str]) -> Iterator[str]:
    """Yield an error for each option that pytest would take for one of its own short options."""
    for argument, following in pairwise([*arguments, ""]):
        name = argument.partition("=")[0]
        if f"-{name}" in ALL_OPTIONS:
            yield f"{name} needs two dashes. Did you mean -{name}?"
        elif argument in {"-ojson", "-o=json"} or (argument, following) == ("-o", "json"):
            yield "-o does not choose the output. Did you mean --format=json?"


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
