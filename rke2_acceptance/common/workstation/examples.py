"""The example files that the package ships, and their names on the command line."""

import os
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from rke2_acceptance.common.messages.text import find_similar, quote_argument
from rke2_acceptance.common.workstation.installation import (
    COMMAND_NAME,
    EXAMPLES_DIR,
    PACKAGE_DIR,
    SUITE_DIR,
)

_TEMPLATES_DIR: Final = SUITE_DIR / "docs" / "examples"
_SCENARIOS_DIR: Final = PACKAGE_DIR / "lab" / "scenarios"

TEMPLATES: Final = {
    "playbook": _TEMPLATES_DIR / "upgrade.yml",
    "plans": _TEMPLATES_DIR / "plans.yaml",
    "roll-checks": _TEMPLATES_DIR / "roll_checks.py",
    "runbook": _TEMPLATES_DIR / "own_runbook.py",
    "reader-role": _TEMPLATES_DIR / "reader-role.yaml",
    "service": _TEMPLATES_DIR / "rke2-health.service",
    "timer": _TEMPLATES_DIR / "rke2-health.timer",
    "gitlab-ci": _TEMPLATES_DIR / "gitlab-ci.yml",
}
"""The files that an operator saves and adapts, by name."""


class UnknownExampleError(ValueError):
    """An option's value is neither a file nor the name of an example."""


def list_inventories() -> dict[str, Path]:
    """Return the example inventories by name, with that of the built-in runbook last."""
    paths = [*sorted(EXAMPLES_DIR.glob("*.yaml")), EXAMPLES_DIR.with_name("wetopi.yaml")]
    return {path.stem: path for path in paths}


def list_scenarios() -> dict[str, Path]:
    """Return the lab's scenarios by name, such as `rolls/old-apiserver`."""
    return {
        path.relative_to(_SCENARIOS_DIR).with_suffix("").as_posix(): path
        for path in sorted(_SCENARIOS_DIR.rglob("*.yaml"))
    }


def find_example(text: str, examples: Mapping[str, Path]) -> Path | None:
    """Return the example that has this name, or this path in a checkout or in the package."""
    for path in (SUITE_DIR / text, PACKAGE_DIR / text):
        if path in examples.values():
            return path
    return examples.get(text)


def format_suggestion(text: str, examples: Mapping[str, Path]) -> str:
    """Return the advice for a name that none of the examples has."""
    stem = Path(text).stem
    same_stem = (name for name, path in examples.items() if path.stem == stem)
    closest = next(same_stem, None) or find_similar(text, examples)
    question = f"Did you mean `{closest}`? " if closest else ""
    return f"{question}`{COMMAND_NAME} examples` lists the names."


def find_lab_inventory(text: str) -> Path:
    """Return the file that a value of `--lab-inventory` means, or raise `UnknownExampleError`."""
    return _find_own_file(text) or _require_example(text, list_inventories(), "inventory")


def find_scenario(text: str) -> Path:
    """Return the file that a value of `--scenario` means, or raise `UnknownExampleError`."""
    return _find_own_file(text) or _require_example(text, list_scenarios(), "scenario")


def _find_own_file(text: str) -> Path | None:
    """Return the operator's file of this name. It wins over an example; a directory does not."""
    # Unlike their counterparts in pathlib, these functions never raise.
    path = os.path.expanduser(text)  # noqa: PTH111
    is_file = os.path.lexists(path) and not os.path.isdir(path)  # noqa: PTH112
    return Path(path) if is_file or Path(path).is_absolute() else None


def _require_example(text: str, examples: Mapping[str, Path], kind: str) -> Path:
    if example := find_example(text, examples):
        return example
    if Path(text).suffix:
        # The operator meant a file, and its loader explains why it cannot be read.
        return Path(text)
    raise UnknownExampleError(
        f"{quote_argument(text)} is neither a file nor an example {kind}. "
        f"{format_suggestion(text, examples)}"
    )
