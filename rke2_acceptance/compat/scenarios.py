"""Keeps the `replies` of older lab scenarios away from commands that a gate has gained since."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    import re

# Part of a command that a gate has gained, and the same part of a command that it always sent.
_ADDED_COMMANDS: Final = {
    # Since release 0.2, phase F also checks the checkout. `git .* grep` matches this pipeline.
    "ls-files -v | grep -v '^H '": "grep -h -e '^natgw_ceph_' HEAD",
}


def is_meant_for_older_command(pattern: re.Pattern[str], line: str) -> bool:
    """Return whether a scenario's pattern matches a newly added command only by accident.

    That happens when the command line resembles an older command that the pattern was written for.
    """
    return any(
        added in line
        and pattern.search(line.replace(added, older))
        and not pattern.search(line.replace(added, added.partition(" | ")[0]))
        for added, older in _ADDED_COMMANDS.items()
    )
