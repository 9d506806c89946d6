"""The `rke2-acceptance` command.

PYTEST_DONT_REWRITE: the command imports this package before pytest starts.
"""

import os
import sys
from contextlib import suppress

from rke2_acceptance.common.messages.exhaustion import LostOutput, describe_exhaustion
from rke2_acceptance.common.workstation.streams import replace_closed_streams, write_utf8

_INTERRUPTED_STATUS = 2


def main() -> int:
    """Run the command, and return its exit status even if Ctrl-C arrives during the imports."""
    status = 0
    replace_closed_streams()
    write_utf8()
    try:
        from rke2_acceptance.cli.dispatch import run_command_line

        status = run_command_line()
        if LostOutput.error is None:
            return status
        problem = describe_exhaustion(LostOutput.error)
    except (KeyboardInterrupt, RuntimeError, ImportError, MemoryError, OSError) as error:
        # Extension modules wrap an interrupt that arrives during an import.
        if any(isinstance(cause, KeyboardInterrupt) for cause in (error, error.__context__)):
            print("Interrupted.", file=sys.stderr)
            return _INTERRUPTED_STATUS
        problem = describe_exhaustion(error)
        if not problem:
            raise
    # Only now has the traceback let go of the memory.
    _report_exhaustion(problem)
    return status or 1


def _report_exhaustion(problem: str) -> None:
    """Print the problem, and discard output on which Python would fail again at its exit."""
    with suppress(OSError):
        print(f"ERROR: {problem}", file=sys.stderr)
    for stream in filter(None, (sys.stdout, sys.stderr)):
        try:
            stream.flush()
        except OSError:
            os.dup2(os.open(os.devnull, os.O_WRONLY), stream.fileno())
