"""Tests of the lab's warning about a scenario's reply that never matched a command."""

import pytest

from rke2_acceptance.lab.child_process import LabProcess
from selftests.session.suite import suite

pytestmark = pytest.mark.thorough

SCENARIO = """\
name: one reply is used, and two are not
replies:
  - {host: rke-cp01, command: '^uptime', stdout: canned}
  - {host: rke-cp01, command: '^uptiem', stdout: canned}
  - {host: no-such-host, command: '^uptime', stdout: canned}
"""
CHECK = """\
def test_uptime(get_host):
    assert get_host("rke-cp01").check_output("uptime") == "canned"
"""


@pytest.fixture
def scenario(tmp_path):
    path = tmp_path / "scenario.yaml"
    path.write_text(SCENARIO)
    return path


def test_a_run_names_only_the_unmatched_replies_and_still_passes(scenario, tmp_path):
    check = tmp_path / "test_uptime.py"
    check.write_text(CHECK)
    result = suite(
        "--lab", f"--reports={tmp_path}", f"--scenario={scenario}", check.name, cwd=tmp_path
    )
    assert result.status == 0, result.screen
    assert f"lab: warning: {scenario}:4: replies[1] never matched" in result.screen
    assert f"lab: warning: {scenario}:5: replies[2] never matched" in result.screen
    assert "replies[0]" not in result.screen


def test_a_scenario_that_is_injected_later_is_reported_once(scenario, tmp_path):
    lab = LabProcess.start([f"--reports={tmp_path}"])
    try:
        lab.apply_scenario(scenario)
    finally:
        warnings = lab.stop()
    assert len(warnings) == 3
    assert lab.stop() == []
