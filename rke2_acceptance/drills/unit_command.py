"""Starts a command as a transient systemd unit, without letting systemd change its text.

systemd expands `${name}` and `$$` in a unit's command, so `rm -rf ${dir}/*` would run as
`rm -rf /*`. Escaping is not safe either, because newer versions double each `$` again when they
reload the unit. After a reload, version 252 also puts a backslash before each `;`, which joins two
commands into one. Such a command therefore runs from a file that only root can read.
"""

import re
import shlex
from typing import Final

RUNTIME_DIRECTORY: Final = "/run/rke2-acceptance"

# Some versions also print a line break as it is, which garbles `systemctl list-units`.
_UNSAFE_CHARACTER: Final = re.compile(r"[$;\n]")
# Unlike sudo, systemd does not set these for root, so `$HOME/cache` would mean `/cache`, and
# kubectl would not find root's kubeconfig.
_ENVIRONMENT: Final = "-E HOME=/root -E USER=root -E LOGNAME=root"


def needs_command_file(argv: str) -> bool:
    """Return whether systemd could change a command line, which must then be kept from it."""
    return _UNSAFE_CHARACTER.search(argv) is not None


def format_remove_file_command(unit: str) -> str:
    """Return the command that removes the file of a unit that has not run."""
    return f"sudo -n rm -f {_get_file_path(unit)}"


def format_systemd_run(unit: str, options: str, argv: str, *, is_retried: bool = False) -> str:
    """Return the command line that runs `argv` as a transient unit.

    Args:
        unit: The name of the unit, without a suffix.
        options: The options of `systemd-run`, including the one that names the unit.
        argv: The command, as one shell-quoted line.
        is_retried: Whether systemd repeats a failed command. Its file then stays until it has
            succeeded. Any other file removes itself as soon as the unit starts.
    """
    start = f"sudo -n systemd-run --quiet {options} {_ENVIRONMENT} --"
    if not needs_command_file(argv):
        return f"{start} {argv}"
    path = _get_file_path(unit)
    remove = f"rm -f {path}"
    script = f"{argv} && {remove}" if is_retried else f"{remove}; {argv}"
    # The text is an argument, because a dropped connection could cut standard input short.
    store = f'umask 077; mkdir -p {RUNTIME_DIRECTORY} && printf %s "$1" >{path}'
    return f"sudo -n sh -c '{store}' sh {shlex.quote(script)} && {start} /bin/sh {path}"


def _get_file_path(unit: str) -> str:
    """Return the path of the file from which a unit runs its command."""
    return f"{RUNTIME_DIRECTORY}/{unit}.sh"
