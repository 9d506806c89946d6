"""Collects the gates: quickly, and no file of which nothing can be selected."""

from __future__ import annotations

import gc
import re
from typing import TYPE_CHECKING, Final

import pytest

from rke2_acceptance.gates import GATES
from rke2_acceptance.inventory.installation import SUITE
from rke2_acceptance.session import target
from rke2_acceptance.session.order import selection
from rke2_acceptance.session.state import TAKEN

if TYPE_CHECKING:
    from collections.abc import Generator
    from pathlib import Path

_PHASES: Final = re.compile(r"gate_\w+( or gate_\w+)*( and not \w+)*")


@pytest.hookimpl(wrapper=True)
def pytest_collection(session: pytest.Session) -> Generator[None, object, object]:
    """Importing makes many objects and no garbage: looking for some is wasted."""
    gc.disable()
    try:
        return (yield)
    except pytest.UsageError:
        if TAKEN in session.config.stash:
            target.drop_report(session.config)
        raise
    finally:
        gc.freeze()
        gc.set_threshold(20_000)
        gc.enable()


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Leave out a file that has nothing but gates, and none of the chosen ones."""
    option = config.option
    if collection_path == SUITE / "tests" / "health":
        # The runbook has no such phase: it runs only when it is asked for.
        return "health" not in option.markexpr or None
    ours = collection_path.suffix == ".py" and collection_path.is_relative_to(SUITE / "tests")
    if not ours or option.with_prerequisites:
        return None
    phases = re.findall(r"gate_\w+", option.markexpr) if _PHASES.fullmatch(option.markexpr) else []
    wanted = selection.gate_ids(option.gate, "--gate") or [
        gate.id for gate in GATES if gate.phase.marker in phases
    ]
    text = collection_path.read_text("utf-8", "replace")
    decided = re.findall(r'@gate\("([^"]+)"\)', text)
    plain = decided and len(decided) == text.count("def test_") and "mark." not in text
    return (
        True
        if (wanted or option.markexpr == "health") and plain and set(wanted).isdisjoint(decided)
        else None
    )
