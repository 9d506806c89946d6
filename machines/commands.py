"""Runs commands on the host and includes the end of their output in errors."""

import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from machines.errors import LabError

_TAIL_LINES: Final = 15
# The command's children and mounts end with this process, even if it is killed.
_ISOLATION_PREFIX: Final = (
    *("setpriv", "--pdeathsig", "KILL", "--"),
    *("unshare", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc", "--"),
)


def run_command(
    argv: Sequence[str],
    *,
    stdin: str | None = None,
    cwd: Path | None = None,
    env: Mapping[str, str] | None = None,
    timeout: float = 60.0,
    check: bool = True,
    isolated: bool = False,
) -> subprocess.CompletedProcess[str]:
    """Run `argv` to completion and capture stdout and stderr as text.

    With `isolated`, which requires root, the command leaves no process or mount behind, however it
    ends.

    Raises:
        LabError: The command is not installed, timed out, or exited with a non-zero status while
            `check` is set.
    """
    try:
        result = subprocess.run(
            [*_ISOLATION_PREFIX, *argv] if isolated else argv,
            input=stdin,
            stdin=subprocess.DEVNULL if stdin is None else None,
            capture_output=True,
            text=True,
            errors="backslashreplace",
            cwd=cwd,
            env=env,
            timeout=timeout,
            check=False,
        )
    except FileNotFoundError as error:
        raise LabError(f"{argv[0]} is not installed on this host ({error})") from None
    except subprocess.TimeoutExpired:
        raise LabError(f"`{' '.join(argv)}` timed out after {timeout:.0f} s") from None
    if check and result.returncode != 0:
        raise LabError(
            f"`{' '.join(argv)}` exited with status {result.returncode}:\n"
            + format_tail(result.stderr or result.stdout)
        )
    return result


def format_tail(text: str, lines: int = _TAIL_LINES) -> str:
    """Return the last `lines` lines of the text, indented."""
    return "\n".join(f"    {line}" for line in text.rstrip().splitlines()[-lines:])
