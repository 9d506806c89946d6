"""`rke2-acceptance examples`: lists and prints the example files that the package ships.

PYTEST_DONT_REWRITE: the command imports this module before pytest starts.
"""

import sys
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final

import yaml

from rke2_acceptance.cli.help import Help, format_table
from rke2_acceptance.cli.usage import UsageError
from rke2_acceptance.common.messages.text import get_terminal_width, quote_argument
from rke2_acceptance.common.workstation.examples import (
    TEMPLATES,
    find_example,
    format_suggestion,
    list_inventories,
    list_scenarios,
)
from rke2_acceptance.common.workstation.installation import COMMAND_NAME
from rke2_acceptance.common.workstation.yaml_loader import FastSafeLoader

_ALL_SCENARIOS: Final = "scenarios"
_DESCRIPTION: Final = f"""\
List the examples, or print the one that NAME names.
A GROUP, such as `rolls`, lists those scenarios of the lab, and `{_ALL_SCENARIOS}` lists them all.
--lab-inventory and --scenario take these names in place of a file."""
_EPILOG: Final = f"""\
examples:
  {COMMAND_NAME} examples playbook > upgrade.yml
  {COMMAND_NAME} health --lab --scenario=health/old-certificates"""


def describe(_step: str | None) -> Help:
    """Return the help of the command."""
    names = [*TEMPLATES, *list_inventories(), _ALL_SCENARIOS, *list_scenarios()]
    return Help("examples [NAME | GROUP]", _DESCRIPTION, epilog=_EPILOG, words=names)


def main(arguments: list[str]) -> int:
    """List the examples or print one, and return the exit status."""
    if arguments[1:]:
        raise UsageError(f"examples takes one name, but {quote_argument(arguments[1])} is a second")
    scenarios = list_scenarios()
    if not arguments:
        print(_format_overview(scenarios))
        return 0
    name = arguments[0]
    examples = TEMPLATES | list_inventories() | scenarios
    if path := find_example(name, examples):
        # The output is saved as a file, so it must not depend on the locale's encoding.
        sys.stdout.buffer.write(path.read_bytes())
    elif group := _select_group(name, scenarios):
        print(_format_table(group, _read_scenario_title))
    else:
        suggestion = format_suggestion(name, examples)
        raise UsageError(f"there is no example named {quote_argument(name)}. {suggestion}")
    return 0


def _select_group(group: str, scenarios: Mapping[str, Path]) -> dict[str, Path]:
    prefix = "" if group == _ALL_SCENARIOS else f"{group.rstrip('/')}/"
    return {name: path for name, path in scenarios.items() if name.startswith(prefix)}


def _format_overview(scenarios: Mapping[str, Path]) -> str:
    """Return the list of examples. It omits most scenarios, because there are hundreds."""
    return "\n".join(
        [
            f"Files to adapt, as in `{COMMAND_NAME} examples playbook > upgrade.yml`:",
            _format_table(TEMPLATES, _read_first_comment),
            "",
            "Inventories to copy from, or to simulate with --lab --lab-inventory=NAME:",
            _format_table(list_inventories(), _read_first_comment),
            "",
            "Scenarios to simulate with --lab --scenario=NAME:",
            _format_table(_select_group("health", scenarios), _read_scenario_title),
            "",
            "To list more scenarios:",
            f"  {COMMAND_NAME} examples network     # faults of the pod network",
            f"  {COMMAND_NAME} examples rolls       # rolls that go wrong",
            f"  {COMMAND_NAME} examples {_ALL_SCENARIOS}   # all {len(scenarios)}",
        ]
    )


def _format_table(examples: Mapping[str, Path], summarize: Callable[[Path], str]) -> str:
    rows = ((name, summarize(path)) for name, path in examples.items())
    return "\n".join(format_table(rows, get_terminal_width() // 2))


def _read_first_comment(path: Path) -> str:
    """Return the first line of a file's opening comment or docstring."""
    return path.read_text("utf-8").partition("\n")[0].strip('#" ')


def _read_scenario_title(path: Path) -> str:
    return str(yaml.load(path.read_bytes(), FastSafeLoader)["name"])  # noqa: S506
