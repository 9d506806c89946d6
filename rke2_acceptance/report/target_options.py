"""Completes advised commands with the options that name the cluster, so they run as printed."""

from __future__ import annotations

import re
import shlex
from typing import TYPE_CHECKING, Final

from rke2_acceptance.inventory.installation import COMMAND, COMMAND_NAME

if TYPE_CHECKING:
    from collections.abc import Sequence

_TARGET_OPTIONS: Final = (
    "--lab",
    "--lab-nodes",
    "--lab-inventory",
    "--inventory",
    "--ssh",
    "--ssh-config",
    "--reports",
)
# One option: `--gate=C.2,C.3`, `--attest="G.4=two words"` or `'--adopt=b=two words'`.
_OPTION: Final = r"""(?: (?:'--[^']*'|--[\w-]+(?:=(?:"[^"]*"|[^\s`;)]*[^\s`;),.]))?))"""


def parse_target_options(command: str) -> list[str]:
    """Return the options with which a command line named its cluster and its log."""
    try:
        argv = shlex.split(command)
    except ValueError:
        argv = command.split()
    options: list[str] = []
    for index, argument in enumerate(argv):
        name, equals, _ = argument.partition("=")
        if name not in _TARGET_OPTIONS:
            continue
        if equals or name == "--lab":
            options.append(argument)
        elif index + 1 < len(argv):
            options.append(f"{name}={argv[index + 1]}")
    return options


def add_target_options(text: str, target: Sequence[str]) -> str:
    """Append the target options to each command of this suite in the text that lacks them.

    A check does not know how the run was started. Without the options, a command in its advice
    would be refused, or would go to another cluster.
    """

    def complete(match: re.Match[str]) -> str:
        return match[0] if parse_target_options(match[0]) else f"{match[0]} {shlex.join(target)}"

    roll_command = rf"{COMMAND_NAME} (?:upgrade|maintenance) (?:status|abandon){_OPTION}*"
    pattern = rf"(?<![\w/.-])(?:{roll_command}|{re.escape(COMMAND.gates)}{_OPTION}+)"
    return re.sub(pattern, complete, text) if target else text
