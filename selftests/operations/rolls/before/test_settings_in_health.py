"""Settings that stop RKE2's next start get one card in a roll, and need one acceptance."""

import pytest

from rke2_acceptance.procedures.rolls.events import RollKind
from selftests.operations.health.harness import fault

pytestmark = pytest.mark.thorough

SERVER = "rke-cp02"
RESET = fault("config-drop-in", node=SERVER, text="cluster-reset: true")


def list_failed(lab, step, node=None):
    gates = [f"{step}.configuration", f"{step}.health"]
    return list(lab.run_step(step, node, gates=gates).failures)


def test_health_fails_only_for_the_nodes_that_the_other_gate_does_not_check(lab):
    lab.open_roll(RollKind.RESTART, gates=["before.health"])
    lab.apply(RESET)
    assert list_failed(lab, "before") == ["before.configuration"]
    assert list_failed(lab, "next", SERVER) == ["next.configuration"]
    assert "next.health" in list_failed(lab, "next", "rke-cp01")
    assert list_failed(lab, "after") == ["after.health"]


@pytest.mark.parametrize("name", ["before.configuration", f"next.configuration={SERVER}"])
def test_an_acceptance_for_the_other_gate_suffices_in_every_step(lab, name):
    lab.apply(RESET)
    lab.open_roll(RollKind.RESTART, gates=["before.health"], accepted={name: "known"})
    assert list_failed(lab, "next", SERVER) == []
    assert "next.health" not in list_failed(lab, "next", "rke-cp01")
    assert list_failed(lab, "after") == []


@pytest.mark.parametrize(("replaced", "failed"), [(SERVER, []), ("rke-cp03", ["before.health"])])
def test_a_replacement_has_no_such_gate_but_needs_no_settings_of_its_node(lab, replaced, failed):
    lab.apply(RESET)
    lab.create_roll(RollKind.REPLACE, nodes=[replaced])
    assert list_failed(lab, "before") == failed
