"""The scenario files of health give the verdicts that they state."""

import pytest

from rke2_acceptance.lab.scenario import load_scenario
from selftests.golden.files import assert_golden_verdicts
from selftests.scenarios.replay import SCENARIOS
from selftests.session.suite import log_lines, suite


@pytest.mark.thorough
@pytest.mark.parametrize("path", sorted(SCENARIOS.glob("health/*.yaml")), ids=lambda p: p.stem)
def test_scenario(tmp_path, path):
    result = suite("--lab", f"--reports={tmp_path}", f"--scenario={path}", "-m", "health")
    rows = [line for line in log_lines(tmp_path) if line["kind"] == "check"]
    verdicts, expected = {row["gate"]: row["verdict"] for row in rows}, load_scenario(path).expect
    assert verdicts == dict.fromkeys(verdicts, "PASS") | expected, result.text
    assert result.status == int(any(verdict != "PASS" for verdict in expected.values()))
    assert_golden_verdicts(f"health/{path.name}", verdicts, result.text)
