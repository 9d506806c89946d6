"""Writes what the built-in gates' tests state, and the digests that show them to be unedited."""

from rke2_acceptance.procedures.gates.released_tests import (
    DIGESTS_FILE,
    render_digests,
    render_runbook,
)
from rke2_acceptance.procedures.gates.sources import read_built_in_tests
from rke2_acceptance.procedures.runbook.released import RUNBOOK_FILE

if __name__ == "__main__":
    tests = read_built_in_tests()
    RUNBOOK_FILE.write_text(render_runbook(tests), encoding="utf-8")
    DIGESTS_FILE.write_text(render_digests(tests), encoding="utf-8")
