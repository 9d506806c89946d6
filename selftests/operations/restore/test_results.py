"""What a restore does to the earlier verdicts."""

import pytest

from rke2_acceptance.procedures import gates


@pytest.mark.parametrize(
    ("gate_id", "survives"), [("F6-3", True), ("C.5", True), ("C.6", False), ("C.1", False)]
)
def test_what_stays_done_after_a_restore(gate_id, survives):
    assert gates.get_rules(gate_id).survives_gated_restore(gates.get_gate(gate_id)) is survives
