"""The arguments of the lab's command. Help and completion read them without loading the lab."""

import argparse

from rke2_acceptance.common.messages.argument_errors import ConciseParser
from rke2_acceptance.common.workstation.installation import COMMAND_NAME, get_reports_directory

USAGE_EXIT_CODE = 4
_DESCRIPTION = "Run the embedded lab, write its inventory, or list the faults that it can simulate."


class _ArgumentParser(ConciseParser):
    """An argument parser that exits with the suite's status for usage errors."""

    error_prefix = "lab"
    error_status = USAGE_EXIT_CODE


def build_parser() -> argparse.ArgumentParser:
    """Build the parser for the lab's command-line arguments."""
    parser = _ArgumentParser(prog=f"{COMMAND_NAME} lab", description=_DESCRIPTION)
    parser.add_argument(
        "command",
        nargs="?",
        choices=("run", "serve", "describe", "faults"),
        default="run",
        help="run: run the lab in the foreground; serve: run it as a child process of pytest; "
        "describe: write its inventory without starting it; faults: list the available faults",
    )
    parser.add_argument("word", nargs="?", help="for faults: a group, or part of a fault's name")
    parser.add_argument(
        "--reports", default=get_reports_directory(), help="reports directory (default: reports)"
    )
    parser.add_argument(
        "--scenario",
        action="append",
        default=[],
        help="a scenario file, or an example's name; repeatable",
    )
    parser.add_argument("--rtt", default="0ms", help="round-trip time to add, as in 10ms")
    shape = parser.add_mutually_exclusive_group()
    shape.add_argument("--nodes", type=int, help="total number of nodes (default: 6)")
    shape.add_argument(
        "--lab-inventory", metavar="PATH", help="simulate this inventory file or example"
    )
    parser.add_argument("--phase", help="last runbook phase to apply: 0 b c f6 e d d2 w f g")
    parser.add_argument(
        "--control",
        action="store_true",
        help="read control messages from stdin (serve always does)",
    )
    return parser
