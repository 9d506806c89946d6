"""The subcommands `status`, `log` and `lab`, which do not start pytest.

PYTEST_DONT_REWRITE: the command imports this module before pytest starts.
"""

from __future__ import annotations

import runpy
import sys


def log(arguments: list[str]) -> int:
    """Run one of the apply log's commands, and return its exit status."""
    from rke2_acceptance.report import command

    return command.main(arguments)


def status(arguments: list[str]) -> int:
    """Run `log status`, and return its exit status."""
    return log(["status", *arguments])


def lab(arguments: list[str]) -> int:
    """Run the embedded lab's own command, which exits by itself if it fails."""
    sys.argv[1:] = arguments
    runpy.run_module("rke2_acceptance.lab", run_name="__main__")
    return 0
