"""The subcommands `status`, `log` and `lab`, which do not start pytest.

PYTEST_DONT_REWRITE: the command imports this module before pytest starts.
"""

import runpy
import sys

from rke2_acceptance.cli.help import Help


def describe_log(step: str | None) -> Help:
    """Return the help of `log` or of one of its commands."""
    from rke2_acceptance.records.report.command import build_parser

    return Help.from_parser(build_parser(), step)


def describe_status(_step: str | None) -> Help:
    """Return the help of `status`."""
    return describe_log("status")


def describe_lab(_step: str | None) -> Help:
    """Return the help of `lab`."""
    from rke2_acceptance.lab.arguments import build_parser

    return Help.from_parser(build_parser())


def log(arguments: list[str]) -> int:
    """Run one of the apply log's commands, and return its exit status."""
    from rke2_acceptance.records.report import command

    return command.main(arguments)


def status(arguments: list[str]) -> int:
    """Run `log status`, and return its exit status."""
    return log(["status", *arguments])


def lab(arguments: list[str]) -> int:
    """Run the embedded lab's own command, which exits by itself if it fails."""
    sys.argv[1:] = arguments
    runpy.run_module("rke2_acceptance.lab", run_name="__main__")
    return 0
