"""The drills on workers end as each scenario says, and the worker is left as it says (phase W)."""

import shutil

import pytest

from rke2_acceptance.gates import Phase, phase_w
from rke2_acceptance.lab.scenario import load
from selftests.passed import pass_all_before, pass_also
from selftests.scenarios.comparing import cases, compare, expected
from selftests.scenarios.replay import SCENARIOS, replay

FILES = sorted((SCENARIOS / "workers").glob("*.yaml"))
BOTH = [gate.id for gate in phase_w.GATES]
# What whoever is called must read first.
SAYS = {
    "bare-pod": "rke-platform01 runs pods without a controller: default/bare",
    "budget-forbids-the-drain": "PodDisruptionBudget default/web-stays allows 0 disruptions",
    "evicted-pod-stays": "did not leave rke-platform01 (1 of 1 terminating)",
    "label-lost-by-the-reboot": "has no label wetopi.io/role, must be wetopi.io/role=platform",
    "reboot-never-happens": "rke-platform02 was not rebooted: its boot id is still",
}
SHORT = """\
name: short
faults:
  - limit: {name: vip_poll, value: 0.05}
  - limit: {name: ready_holds, value: 0.5}
"""


@pytest.fixture(scope="module")
def passed(tmp_path_factory):
    """Reports in which everything before a gate was passed."""
    found = {gate: tmp_path_factory.mktemp("before") / gate for gate in BOTH}
    found["W-1"].mkdir()
    pass_all_before(found["W-1"], Phase.W)
    shutil.copytree(found["W-1"], found["W-2"])
    pass_also(found["W-2"], "W-1")
    return found


def gates_of(expect):
    """The gates it speaks of; one that expects nothing is about both."""
    return [gate for gate in BOTH if gate in expect] or BOTH


@pytest.mark.parametrize("path", cases(FILES))
def test_scenario(path, passed, tmp_path):
    scenario = load(path)
    gates = gates_of(scenario.expect)
    reports = shutil.copytree(passed[gates[0]], tmp_path / "reports")
    short = reports / "short.yaml"
    short.write_text(SHORT)
    # Its own faults come after the general ones, and count for more.
    options = [f"--scenario={path}", f"--gate={','.join(gates)}", "--authorize=Ana"]
    run = replay(reports, short, "", *options)
    compare(run, lambda key: expected(scenario, key))
    assert set(run.verdicts) == {*gates, *scenario.expect}, run.console
    assert SAYS.get(path.stem, "") in run.verdicts[gates[0]][1]


@pytest.mark.parametrize("gate", phase_w.GATES, ids=lambda gate: gate.id)
@pytest.mark.parametrize("verdict", ["PASS", "FAIL", "UNKNOWN"])
def test_every_gate_has_a_scenario_for_each_verdict(gate, verdict):
    expects = [load(path).expect for path in FILES]
    found = {expect[gate.id] for expect in expects if gate.id in expect}
    assert verdict in found or (verdict == "PASS" and {} in expects)
