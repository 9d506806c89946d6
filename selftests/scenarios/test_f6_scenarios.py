"""Single gates of F6, and statements nobody made: each as its scenario says."""

import shutil

import pytest

from rke2_acceptance.gates import Phase
from rke2_acceptance.lab.scenario import load
from selftests.passed import pass_all_before
from selftests.scenarios.comparing import cases, compare, expected
from selftests.scenarios.conftest import SHORT
from selftests.scenarios.replay import SCENARIOS, replay

FILES = sorted((SCENARIOS / "f6").glob("*.yaml"))


@pytest.fixture(scope="module")
def passed(tmp_path_factory):
    """Reports in which everything before E was passed, once."""
    reports = tmp_path_factory.mktemp("f6")
    pass_all_before(reports, Phase.E)
    (reports / "short.yaml").write_text(SHORT)
    return reports


@pytest.mark.parametrize("path", cases(FILES))
def test_scenario(path, passed, tmp_path):
    scenario = load(path)
    gates = [gate for gate in scenario.expect if not gate.endswith(".undo")]
    reports = shutil.copytree(passed, tmp_path / "reports")
    options = [f"--scenario={path}", f"--gate={','.join(gates)}", "--authorize=Ana"]
    run = replay(reports, reports / "short.yaml", "", *options)
    compare(run, lambda key: expected(scenario, key))
    assert set(run.verdicts) == set(scenario.expect), run.console
