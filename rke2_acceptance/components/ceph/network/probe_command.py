"""Builds the requests for the commands that F1's tests state, and that an owner may edit."""

import re
from typing import Final

from rke2_acceptance.cluster.queries.findings import Finding, Fix
from rke2_acceptance.cluster.queries.requests import CommandResult, HostCommand, Result
from rke2_acceptance.cluster.queries.user_code import find_program, is_user_test_running
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.findings.verdicts import InconclusiveError

TOOL_MISSING_STATUSES: Final = frozenset({126, 127})
# Any other braces belong to the shell or to a program such as awk.
_PLACEHOLDER: Final = re.compile(r"(?<!\$)\{(\w+)\}")


def fill_in(command: str, **values: object) -> str:
    """Return the command with each `{name}` replaced by the value of that name."""
    return _PLACEHOLDER.sub(lambda match: str(values.get(match[1], match[0])), command)


def build_probe(node: str, command: str, timeout: float, **targets: object) -> HostCommand:
    """Return the request for a test's command. That of an edited test counts as a user's.

    Raises:
        InconclusiveError: The command lacks a placeholder, so it would probe something else.
    """
    for name in targets:
        if name not in _PLACEHOLDER.findall(command):
            raise build_command_error(f"{{{name}}}")
    is_edited, line = is_user_test_running(), fill_in(command, **targets)
    return HostCommand(node, line, timeout, is_private=is_edited, is_from_test=is_edited)


def build_command_error(missing: str) -> InconclusiveError:
    """Build the error for an edited command that lacks a part which the check needs."""
    hint = Fix(f"put `{missing}` back into the command in tests/f/", Effect.HARMLESS)
    return InconclusiveError(Finding(f"the edited command has no `{missing}`", hint=hint))


def may_fall_back(result: Result, program: str) -> bool:
    """Return whether another tool may stand in for a probe that gave no usable result.

    That tool knows nothing of an edited command's options, so it would hide a mistake in them.
    """
    if not (isinstance(result, CommandResult) and result.request.is_private):
        return True
    return result.rc in TOOL_MISSING_STATUSES and find_program(result.request.command) == program
