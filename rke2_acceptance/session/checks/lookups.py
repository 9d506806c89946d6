"""Recognizes the commands that ask whether something exists, and their way of saying no."""

import re
from typing import Final

from rke2_acceptance.cluster.queries.user_code import find_program

_WORDS: Final = r"""(?>[^|;&`$\n'"]++|'[^']*+'|"(?>[^"`$]++|\$(?!\())*+"|\$(?!\())*"""
_FILTER: Final = rf"\| *(?:[ef]?grep|wc|head|tail|sort|uniq|cut|tr|awk|sed)\b{_WORDS}"
_FILTERED_COMMAND: Final = re.compile(rf"(?P<command>{_WORDS})(?:{_FILTER})*")
"""Anything else, such as `xargs`, may have been meant to read what was not found."""
_NO_PACKAGE: Final = (
    r"dpkg-query: (?:package \S+ is not installed|no packages found matching )|(?:and u|U)se dpkg "
)
# For each program: the arguments that make it a look-up, and the start of its error.
_LOOKUPS: Final = {
    "ls": ("", r"\S*ls: .*: No such file or directory"),
    "which": ("", r"\S*which: no \S+ in \("),
    "dpkg": (r" (?:-[sl]|--status|--list) ", _NO_PACKAGE),
    "dpkg-query": (r" (?:-[slW]|--status|--list|--show)", _NO_PACKAGE),
    "crontab": (r" -l", r"(?:crontab: )?no crontab for "),
    "systemctl": (
        r" is-enabled ",
        r"Failed to get unit file state for \S+: No such file or directory",
    ),
    "kubectl": (
        r" get\b.* (?:-o|--output)[ =]?name(?!\S)| (?:-o|--output)[ =]?name .*\bget ",
        r'Error from server \(NotFound\): \S+ "[^"]*" not found',
    ),
}


def omit_absences(line: str, errors: list[str]) -> list[str]:
    """Return the errors of a command line, except a look-up's "it does not exist"."""
    match = _FILTERED_COMMAND.fullmatch(line.strip()) if errors else None
    if match is None or (program := find_program(line)) not in _LOOKUPS:
        return errors
    arguments, absence = _LOOKUPS[program]
    if not re.search(arguments, match["command"]):
        return errors
    return [error for error in errors if not re.match(absence, error)]
