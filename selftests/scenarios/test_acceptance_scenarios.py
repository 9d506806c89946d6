"""What Cilium's own tools say of the lab's cluster; what the connectivity test makes is removed."""

import shutil

import pytest

from rke2_acceptance.gates import Phase
from rke2_acceptance.gates.d2_cilium import GATES
from rke2_acceptance.lab.scenario import load
from selftests.passed import pass_all_before
from selftests.scenarios.comparing import cases, compare, expected
from selftests.scenarios.replay import SCENARIOS, replay
from selftests.scenarios.test_pod_scenarios import steps

FILES = sorted((SCENARIOS / "acceptance").glob("*.yaml"))
IDS = [gate.id for gate in GATES]
SPACES = {"cilium-test-1", "cilium-test-ccnp1", "cilium-test-ccnp2"}
# Where the test came so far that it made them; elsewhere a reply stands for it.
MADE = {
    "a-node-apart",
    "connectivity-hangs",
    "connectivity-killed",
    "healthy",
    "no-forward",
    "nothing-moves",
    "relay-down",
}


@pytest.fixture(scope="module")
def passed_d(tmp_path_factory):
    """Reports in which everything before D2 was passed."""
    reports = tmp_path_factory.mktemp("passed-d")
    pass_all_before(reports, Phase.D2)
    return reports


@pytest.mark.parametrize("path", cases(FILES))
def test_scenario(path, passed_d, tmp_path):
    scenario = load(path)
    reports = shutil.copytree(passed_d, tmp_path / "reports")
    ended = replay(reports, path, "", f"--gate={','.join(IDS)}")
    compare(ended, lambda key: expected(scenario, key))
    assert set(ended.verdicts) == set(IDS), ended.console
    removed = steps(reports, "remove Namespace")
    assert removed == (SPACES if path.stem in MADE else set()), ended.console


@pytest.mark.parametrize("gate", IDS)
@pytest.mark.parametrize("verdict", ["PASS", "FAIL", "UNKNOWN"])
def test_every_gate_has_a_scenario_for_each_verdict(gate, verdict):
    assert any(load(path).expect.get(gate, "PASS") == verdict for path in FILES)
