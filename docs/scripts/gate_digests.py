"""Writes what the built-in gates' tests state, and the digests that show them to be unedited."""

from importlib import import_module

from rke2_acceptance.procedures.gates.released_tests import (
    DIGESTS_FILE,
    render_digests,
    render_runbook,
)
from rke2_acceptance.procedures.gates.source_file import TESTS_DIR
from rke2_acceptance.procedures.gates.sources import read_built_in_tests
from rke2_acceptance.procedures.runbook.released import RUNBOOK_FILE
from rke2_acceptance.session.restore.procedure import STEPS
from rke2_acceptance.session.rolls.procedure import load_procedure


def list_step_gates() -> list[str]:
    """Return the IDs of all gates of rolls and restores."""
    for path in (TESTS_DIR / "restore").glob("test_*.py"):
        import_module(f"tests.restore.{path.stem}")
    steps = (*load_procedure().steps, *STEPS.values())
    return [declared.gate.id for step in steps for declared in step.list_gates()]


if __name__ == "__main__":
    tests = read_built_in_tests()
    RUNBOOK_FILE.write_text(render_runbook(tests), encoding="utf-8")
    DIGESTS_FILE.write_text(render_digests(tests, list_step_gates()), encoding="utf-8")
