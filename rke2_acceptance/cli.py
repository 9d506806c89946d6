"""The `rke2-acceptance` command: it runs the gates, or `health`, `log` or `lab`."""

from __future__ import annotations

import runpy
import sys
from pathlib import Path

from rke2_acceptance.inventory.installation import COMMAND


def main() -> int:
    """Run what the command line asks for; the exit status."""
    COMMAND.use_installed_command()
    match sys.argv[1:]:
        case ["log", *arguments]:
            from rke2_acceptance.report import command

            return command.main(arguments)
        case ["lab", *arguments]:
            sys.argv[1:] = arguments
            runpy.run_module("rke2_acceptance.lab", run_name="__main__")
            return 0
        case ["health", *arguments] if not _contains_tests(Path("health")):
            from rke2_acceptance.session.health import command as health_command

            return health_command.main(arguments)
        case arguments:
            from rke2_acceptance.session.commands import launcher

            return launcher.main(arguments)


def _contains_tests(directory: Path) -> bool:
    """Return whether pytest would find test files there. Such a path wins over a subcommand."""
    return any(any(directory.rglob(pattern)) for pattern in ("test_*.py", "*_test.py"))
