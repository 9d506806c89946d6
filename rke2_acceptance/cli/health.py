"""`rke2-acceptance health`: translates its arguments into those of `pytest -m health`.

PYTEST_DONT_REWRITE: the command imports this module before pytest starts.
"""

from __future__ import annotations

import argparse
import re
from functools import partial
from itertools import pairwise
from pathlib import Path
from typing import Final

from rke2_acceptance.cli.usage import wants_help
from rke2_acceptance.inventory.health.catalog import CHECKS, find_check
from rke2_acceptance.inventory.installation import COMMAND_NAME, PACKAGE_DIR
from rke2_acceptance.session.arguments.options import HEALTH_OPTIONS, add_prefixes
from rke2_acceptance.session.commands import launcher

_DESCRIPTION: Final = """\
Check a running cluster without changing it. CHECK is the id or the name of a check (default: all).
PATH holds custom checks that are marked `health`. pytest's options, such as -v, work too.
Exit status: 0 healthy; 1 a check failed or could not run; 2 interrupted or past the deadline;
3 the log cannot be written; 4 the run was refused."""
_PRINTED_FILES: Final = {"--print-schema": "schema.json", "--print-alert-rules": "alerts.yaml"}
_OPTIONS_WITH_VALUE: Final = {"--inventory", "--reports", "--scenario", "--operator", "-k"} | {
    name for name, settings in HEALTH_OPTIONS.items() if "metavar" in settings
}


def main(arguments: list[str]) -> int:
    """Run the health checks and return the exit status."""
    if wants_help(arguments):
        print(_format_help())
        return 0
    if len(arguments) == 1 and arguments[0] in _PRINTED_FILES:
        print(
            (PACKAGE_DIR / "monitoring" / _PRINTED_FILES[arguments[0]]).read_text("utf-8"), end=""
        )
        return 0
    return launcher.main(to_pytest_arguments(arguments))


def to_pytest_arguments(arguments: list[str]) -> list[str]:
    """Return the arguments for pytest, with `--check` in front of each word that names a check."""
    translated = (
        f"--check={word}" if _is_check(word, previous) else word
        for previous, word in pairwise(["", *arguments])
    )
    return ["-m", "health", *add_prefixes(translated)]


def _is_check(argument: str, previous: str) -> bool:
    if previous in _OPTIONS_WITH_VALUE:
        return False
    if find_check(argument.partition(",")[0]):
        return True
    # A misspelled name is passed on as a check too, so that the error can suggest the right one.
    may_be_a_value = previous.startswith("-") and "=" not in previous
    is_flag = previous in {"--lab", "--scheduled", "-v", "-q"}
    is_name = re.fullmatch(r"\w[\w,-]{0,200}", argument) and not Path(argument).exists()
    return bool(is_name) and (is_flag or not may_be_a_value)


def _format_help() -> str:
    cells = [f"{check.id:<4}{check.name:<27}" for check in CHECKS]
    rows = (cells[start : start + 3] for start in range(0, len(cells), 3))
    parser = argparse.ArgumentParser(
        prog=f"{COMMAND_NAME} health",
        usage="%(prog)s [OPTIONS] [CHECK…] [PATH…]",
        description=_DESCRIPTION,
        epilog="\n".join(["checks:", *(f"  {''.join(row).rstrip()}" for row in rows)]),
        add_help=False,
        formatter_class=partial(argparse.RawTextHelpFormatter, max_help_position=26),
    )
    parser.add_argument(
        "--inventory", metavar="PATH", help="the cluster (default: $RKE2_INVENTORY)"
    )
    parser.add_argument("--lab", action="store_true", help="check the embedded lab instead")
    parser.add_argument("--reports", metavar="DIR", help="where the log and the reports are kept")
    for name, settings in HEALTH_OPTIONS.items():
        parser.add_argument(name, **settings)
    parser.add_argument("--print-schema", action="store_true", help="print the JSON Schema")
    parser.add_argument("--print-alert-rules", action="store_true", help="print Prometheus rules")
    return parser.format_help().rstrip()
