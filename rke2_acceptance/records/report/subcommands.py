"""Spells an advised command in the way in which the operator types commands."""

from __future__ import annotations

import re
import shlex
from typing import TYPE_CHECKING

from rke2_acceptance.common.workstation.installation import COMMAND, COMMAND_NAME
from rke2_acceptance.procedures.model.run_kinds import RUN_KINDS

if TYPE_CHECKING:
    from collections.abc import Sequence


def join_command(arguments: Sequence[str]) -> str:
    """Return a command line that still works when a sentence replaces its placeholder TEXT."""
    words = map(shlex.quote, arguments)
    return " ".join(f"'{word}'" if word.endswith("=TEXT") else word for word in words)


def use_subcommand(options: Sequence[str], last_arguments: Sequence[str]) -> Sequence[str]:
    """Return pytest's options as a subcommand, if the operator has typed one last time."""
    if COMMAND.gates != COMMAND_NAME or "-m" in last_arguments:
        return options
    markers = ["health", *(marker for kind in RUN_KINDS for marker in kind.markers)]
    uses_run = "run" in last_arguments[:1]
    match options:
        case ["-m", marker, *rest] if marker in markers:
            # The subcommands take checks and nodes as positional arguments.
            arguments = (re.sub(r"^--(check|rke2-node)=", "", word) for word in rest)
            return [*marker.split("_"), *arguments]
        case ["-m", marker, *rest] if uses_run and re.fullmatch(r"gate_\w+", marker):
            return ["run", marker.removeprefix("gate_"), *rest]
        case [selection, *rest] if uses_run and selection.startswith("--gate="):
            return ["run", selection.removeprefix("--gate="), *rest]
    return options
