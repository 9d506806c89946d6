"""Tests that gate 0.8 gives each scenario's verdict, even before phase E, and cleans up."""

import pytest

from rke2_acceptance.lab.scenario import load_scenario
from rke2_acceptance.procedures.gates import Phase
from selftests.passed import pass_all_before
from selftests.scenarios.comparing import cases, steps
from selftests.scenarios.replay import SCENARIOS, replay

FILES = sorted((SCENARIOS / "at-rest").glob("*.yaml"))


@pytest.mark.thorough
@pytest.mark.parametrize("path", cases(FILES))
def test_scenario(path, tmp_path):
    result = replay(tmp_path, path, "", "--gate=0.8")
    ((verdict, summary),) = result.verdicts.values()
    assert verdict == load_scenario(path).expect.get("0.8", "PASS"), summary
    assert "Traceback" not in result.console
    assert result.unknown == []
    created, removed = steps(tmp_path, "make Secret"), steps(tmp_path, "remove Secret")
    assert created == removed
    assert bool(created) == (path.stem != "nothing-to-encrypt-yet")


@pytest.mark.parametrize("verdict", ["DEFERRED", "FAIL", "UNKNOWN"])
def test_there_is_a_scenario_for_each_verdict(verdict):
    assert any(load_scenario(path).expect.get("0.8") == verdict for path in FILES)


@pytest.mark.thorough
def test_the_next_run_removes_a_leftover_secret_whichever_gate_it_runs(tmp_path):
    pass_all_before(tmp_path, Phase.B)
    # The lab refuses to delete the Secret, as if the run had been killed before its cleanup.
    scenario = tmp_path / "stays.yaml"
    scenario.write_text(
        "name: stays\nphase: c\nreplies:\n"
        "  - {host: rke-cp01, command: ' delete secret ', rc: 1, stderr: 'no', times: 1}\n"
    )
    first_run = replay(tmp_path, scenario, "", "--gate=0.8")
    ((verdict, summary),) = first_run.verdicts.values()
    assert verdict == "UNKNOWN"
    assert "kubectl -n default delete secret rke2-acceptance-at-rest-" in summary
    (name,) = steps(tmp_path, "make Secret")
    second_run = replay(tmp_path, SCENARIOS / "at-rest" / "healthy.yaml", "", "--gate=B.4")
    assert second_run.rc == 0, second_run.console
    assert f"a dead run may have left Secret {name}" in " ".join(second_run.console.split())
    assert steps(tmp_path, "make Secret") == steps(tmp_path, "remove Secret")
    third_run = replay(tmp_path, SCENARIOS / "at-rest" / "healthy.yaml", "", "--gate=B.4")
    assert "a dead run" not in third_run.console
