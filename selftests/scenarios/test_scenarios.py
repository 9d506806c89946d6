"""Each scenario file gives the verdicts it expects, and every gate has each verdict somewhere."""

import pytest

from rke2_acceptance.gates import GATES, Phase
from rke2_acceptance.lab.scenario import load_scenario
from selftests.passed import pass_all_before
from selftests.scenarios.comparing import cases, compare, expected
from selftests.scenarios.replay import SCENARIOS, needs_phase_b, replay

FILES = sorted(SCENARIOS.glob("*.yaml"))
# The phases whose read-only gates are replayed here; drills have self-tests of their own.
REPLAYED = {Phase.B, Phase.C}
JUDGED = [gate for gate in GATES if gate.phase in REPLAYED and not gate.drill]


@pytest.mark.parametrize("path", cases(FILES))
def test_scenario(path, tmp_path, reports_after_b):
    scenario = load_scenario(path)
    after_b = needs_phase_b(scenario)
    reports = reports_after_b() if after_b else pass_all_before(tmp_path, Phase.B)
    run = replay(reports, path, selection(scenario))
    compare(run, lambda key: expected(scenario, key))
    assert listed(scenario) <= set(run.verdicts), "the scenario expects gates that did not run"


def selection(scenario):
    """The gates the scenario speaks of; with a red B nothing of C would run."""
    if needs_phase_b(scenario):
        return "gate_c and not drill"
    return "gate_b" if scenario.expect else "(gate_b or gate_c) and not drill"


def listed(scenario):
    """The expected gates; one without a node stands for its first node."""
    per_node = {gate.id for gate in JUDGED if gate.scope != "cluster"}
    return {f"{key}[rke-cp01]" if key in per_node else key for key in scenario.expect}
