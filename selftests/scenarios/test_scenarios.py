"""Tests that each scenario of phases B and C gives the verdicts that it expects."""

import pytest

from rke2_acceptance.lab.scenario import load_scenario
from rke2_acceptance.procedures.gates import GATES, Phase
from selftests.passed import pass_all_before
from selftests.scenarios.comparing import cases, compare, expected, split_by_need_for_a_run
from selftests.scenarios.in_process import replay_in_process
from selftests.scenarios.replay import SCENARIOS, needs_phase_b, replay

WHOLE_RUNS, REPEATS = split_by_need_for_a_run(sorted(SCENARIOS.glob("*.yaml")))
# The phases whose read-only gates are replayed here; drills have self-tests of their own.
REPLAYED = {Phase.B, Phase.C}
READ_ONLY_GATES = [gate for gate in GATES if gate.phase in REPLAYED and not gate.drill]


@pytest.mark.parametrize("path", cases(REPEATS))
def test_scenario_in_process(path, tmp_path):
    scenario = load_scenario(path)
    if needs_phase_b(scenario) or not scenario.expect:
        replay_in_process(path, tmp_path, "c", applied_before=frozenset({"rke-cp01"}))
    else:
        replay_in_process(path, tmp_path, "b")


@pytest.mark.thorough
@pytest.mark.parametrize("path", cases(WHOLE_RUNS))
def test_scenario(path, tmp_path, reports_after_b):
    scenario = load_scenario(path)
    after_b = needs_phase_b(scenario)
    reports = reports_after_b() if after_b else pass_all_before(tmp_path, Phase.B)
    run = replay(reports, path, select_gates(scenario))
    compare(run, lambda key: expected(scenario, key))
    assert list_expected_keys(scenario) <= set(run.verdicts), (
        "the scenario expects gates that did not run"
    )


def select_gates(scenario):
    """Return the marker expression for the scenario's gates. If B fails, C cannot run."""
    if needs_phase_b(scenario):
        return "gate_c and not drill"
    return "gate_b" if scenario.expect else "(gate_b or gate_c) and not drill"


def list_expected_keys(scenario):
    """Return the expected gate keys. A per-node gate without a node means its first node."""
    per_node = {gate.id for gate in READ_ONLY_GATES if gate.scope != "cluster"}
    return {f"{key}[rke-cp01]" if key in per_node else key for key in scenario.expect}
