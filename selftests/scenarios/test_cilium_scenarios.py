"""Phase E ends as each scenario says: what is provisioned for Cilium, and what it is like then."""

import shutil

import pytest

from rke2_acceptance.applylog.ledger import Ledger
from rke2_acceptance.applylog.record import Kind
from rke2_acceptance.gates import Phase, of_phase
from rke2_acceptance.lab.scenario import load
from selftests.passed import pass_all_before, pass_also
from selftests.scenarios.comparing import cases, compare, expected
from selftests.scenarios.replay import SCENARIOS, replay

FILES = sorted((SCENARIOS / "cilium").glob("*.yaml"))
GATES = [gate.id for gate in of_phase(Phase.E)]
# What does not come is not waited for as long as on a lab that somebody watches.
SHORT = "name: short\nfaults:\n  - limit: {name: cilium_status, value: 1.5}\n"


@pytest.fixture(scope="module")
def passed_f6(tmp_path_factory):
    """Reports in which everything before E was passed."""
    reports = tmp_path_factory.mktemp("passed-f6")
    pass_all_before(reports, Phase.E)
    (reports / "short.yaml").write_text(SHORT)
    return reports


@pytest.mark.parametrize("path", cases(FILES))
def test_scenario(path, passed_f6, tmp_path):
    scenario = load(path)
    reports = shutil.copytree(passed_f6, tmp_path / "reports")
    # Its own faults come after the general ones, and count for more.
    ended = replay(reports, reports / "short.yaml", "gate_e", f"--scenario={path}")
    blocked = {"BLOCKED"} if scenario.expect.get("E.0", "PASS") != "PASS" else set()
    compare(ended, lambda key: expected(scenario, key) if key == "E.0" or not blocked else blocked)
    assert list(ended.verdicts) == GATES, ended.console


@pytest.mark.parametrize("gate", GATES)
@pytest.mark.parametrize("verdict", ["FAIL", "UNKNOWN"])
def test_every_gate_has_a_scenario_for_each_verdict(gate, verdict):
    assert any(load(path).expect.get(gate) == verdict for path in FILES)


def test_a_restore_newer_than_what_was_repeated_after_the_last_one_bars_all(passed_f6, tmp_path):
    reports = shutil.copytree(passed_f6, tmp_path / "reports")
    ledger = Ledger.open(reports, "lab")
    ledger.append(Kind.STEP, gate="F6-3", step="reset", state="sending", stales=True)
    pass_also(reports, "F6-3", "F6-3.journal", "F6-2R")
    ended = replay(reports, None, "gate_e")
    assert list(ended.verdicts) == GATES, ended.console
    for verdict, summary in ended.verdicts.values():
        assert verdict == "BLOCKED", ended.console
        assert summary.startswith("waits for F6-1R")
        assert "F6-2R" not in summary
