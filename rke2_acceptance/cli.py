"""`rke2-acceptance`: pytest on the gates from any folder; `… log` and `… lab` beside it."""

from __future__ import annotations

import runpy
import sys

from rke2_acceptance.inventory.installation import COMMAND


def main() -> int:
    """Run what the command line asks for; the exit status."""
    COMMAND.use_program()
    match sys.argv[1:]:
        case ["log", *arguments]:
            from rke2_acceptance.report import command

            return command.main(arguments)
        case ["lab", *arguments]:
            sys.argv[1:] = arguments
            runpy.run_module("rke2_acceptance.lab", run_name="__main__")
            return 0
        case arguments:
            from rke2_acceptance.session.commands import anywhere

            return anywhere.main(arguments)
