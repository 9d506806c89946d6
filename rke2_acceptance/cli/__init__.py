"""The `rke2-acceptance` command.

PYTEST_DONT_REWRITE: the command imports this package before pytest starts.
"""

import sys

_INTERRUPTED_STATUS = 2


def main() -> int:
    """Run the command, and return its exit status even if Ctrl-C arrives during the imports."""
    try:
        from rke2_acceptance.cli.dispatch import run_command_line

        return run_command_line()
    except (KeyboardInterrupt, RuntimeError, ImportError) as error:
        # Python 3.11 and extension modules wrap an interrupt that arrives during an import.
        if not any(isinstance(cause, KeyboardInterrupt) for cause in (error, error.__context__)):
            raise
        print("Interrupted.", file=sys.stderr)
        return _INTERRUPTED_STATUS
