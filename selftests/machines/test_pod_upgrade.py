"""Tests that the stage `pod-upgrade` notices a warning about settings in the apply log."""

import pytest

from machines.pods.upgrade import require_clean_settings
from machines.suite import UnexpectedResultError
from rke2_acceptance.cluster.queries.context import WARNINGS

CLEAN = [
    {"gate": f"next.{name}", "verdict": "PASS", "summary": "", "facts": {}}
    for name in ("configuration", "rejoin", "prerequisites", "target-settings")
]


@pytest.mark.parametrize("change", [{"verdict": "UNKNOWN"}, {"facts": {WARNINGS: ["changed"]}}])
def test_one_unclean_result_among_clean_ones_fails(change):
    require_clean_settings(CLEAN, "next")
    with pytest.raises(UnexpectedResultError, match=r"next\.configuration is"):
        require_clean_settings([CLEAN[0] | change, *CLEAN], "next")


def test_a_gate_that_did_not_run_fails():
    with pytest.raises(UnexpectedResultError, match=r"next\.configuration did not run"):
        require_clean_settings(CLEAN[1:], "next")
