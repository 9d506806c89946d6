"""Tests that the drills and the restore (C, F6, W) give each scenario's verdicts."""

import shutil

import pytest

from rke2_acceptance.lab.scenario import load_scenario
from rke2_acceptance.procedures.gates import Phase
from selftests.scenarios.comparing import compare, parametrize_scenarios, replay_and_compare
from selftests.scenarios.conftest import SHORT
from selftests.scenarios.replay import SCENARIOS, replay

pytestmark = pytest.mark.thorough


# The gates to run for the scenarios that list no expected verdicts.
GATES_BY_SCENARIO = {"healthy": ["C.5", "C.6"], "link-cut-after-each-change": ["C.5"]}
OPTIONS = {"authorization-ends-before-the-last-stop": ["--window=6s"]}
# The text that the gate's summary must contain, by scenario.
EXPECTED_SUMMARIES = {
    "bare-pod": "rke-platform01 runs pods without a controller: default/bare",
    "budget-forbids-the-drain": "PodDisruptionBudget default/web-stays allows 0 disruptions",
    "evicted-pod-stays": "did not leave rke-platform01 (1 of 1 terminating)",
    "label-lost-by-the-reboot": "has no label wetopi.io/role, expected wetopi.io/role=platform",
    "reboot-is-inhibited": "Operation denied due to active block inhibitor",
    "reboot-never-happens": "rke-platform02 was not rebooted: its boot id is still",
}


def list_expected_gates(path):
    return [gate for gate in load_scenario(path).expect if not gate.endswith(".undo")]


def run_drill(reports, path, gates):
    return replay_and_compare(reports, path, gates, "--authorize=ops", *OPTIONS.get(path.stem, []))


@parametrize_scenarios("drills")
def test_control_planes(path, reports_after_drills):
    run_drill(
        reports_after_drills, path, GATES_BY_SCENARIO.get(path.stem) or list_expected_gates(path)
    )


@pytest.mark.parametrize(
    ("name", "verdict"), [("no-transient-units", "UNKNOWN"), ("quorum-would-be-lost", "FAIL")]
)
def test_the_second_drill_refuses_to_start_in_a_run_of_its_own(name, verdict, reports_after_drills):
    """In the scenario's own run, C.6 is BLOCKED because C.5 has not passed."""
    scenario = shutil.copy(SCENARIOS / "drills" / f"{name}.yaml", reports_after_drills)
    run = replay(reports_after_drills, scenario, "", "--gate=C.6", "--authorize=ops")
    compare(run, lambda _key: {verdict})


@parametrize_scenarios("restore")
def test_restore(path, reports_after_drills):
    gates = ["F6-1", "P1", "P2", "P3", "P4"]
    gates += [] if path.stem.startswith("snapshot-") else ["F6-3"]
    gates += ["F6-3.journal", "F6-1R"] if path.stem.startswith(("healthy", "journal-")) else []
    run_drill(reports_after_drills, path, gates)


@parametrize_scenarios("f6")
def test_single_gates_of_f6_and_missing_attestations(path, before):
    reports = before(Phase.E)
    (reports / "short.yaml").write_text(SHORT)
    run_drill(reports, path, list_expected_gates(path))


@parametrize_scenarios("workers")
def test_workers(path, before):
    gates = sorted(list_expected_gates(path)) or ["W-1", "W-2"]
    reports = before(Phase.W, *{"W-1"} - {*gates}, vip_poll=0.05, ready_holds=0.5)
    _, summary = run_drill(reports, path, gates).verdicts[gates[0]]
    assert EXPECTED_SUMMARIES.get(path.stem, "") in summary
