"""Drills that replace a built-in gate: one that cannot be planned, and one on several nodes."""

import hashlib

import pytest

from rke2_acceptance.procedures.gates import Phase
from selftests.passed import pass_all_before
from selftests.session.suite import log_lines, suite, verdicts

UNPLANNABLE = """
import pytest
from rke2_acceptance.api import gate

@pytest.fixture
def drain():
    raise SystemExit("the drill was started")

@gate("C.5")
def test_drill(drain):
    pass
"""
ON_EVERY_SERVER = """
import time
import pytest

@pytest.mark.drill
@pytest.mark.nodes("rke-cp01", "rke-cp02")
def test_drill(host, watch):
    with watch.sampling():
        time.sleep(0.3)
"""


@pytest.mark.thorough
def test_a_drill_that_cannot_be_planned_is_not_authorized(tmp_path):
    (tmp_path / "test_own.py").write_text(UNPLANNABLE)
    reports = pass_all_before(tmp_path / "reports", Phase.F6)
    arguments = ("--lab", "-c", "pyproject.toml", "tests/w", str(tmp_path / "test_own.py"))
    arguments += (f"--reports={reports}", "--gate=C.5")
    assert "REFUSED: `--plan` cannot run your fixture `drain`" in suite(*arguments, "--plan").text
    ended = suite(*arguments, "--authorize=Ana")
    assert (ended.status, verdicts(reports)) == (1, {"C.5": "UNAUTHORIZED"}), ended.text
    assert "authorization" not in {line["kind"] for line in log_lines(reports)}


@pytest.mark.thorough
def test_a_drill_on_several_nodes_has_a_sample_file_for_each(tmp_path):
    (tmp_path / "test_own.py").write_text(ON_EVERY_SERVER)
    arguments = ("--lab", f"--reports={tmp_path}", str(tmp_path / "test_own.py"))
    ended = suite(*arguments, "-m", "drill", "--authorize=Ana")
    files = {line["node"]: line for line in log_lines(tmp_path) if "sha256" in line}
    assert list(files) == ["rke-cp01", "rke-cp02"], ended.text
    assert len({line["file"] for line in files.values()}) == 2
    for line in files.values():
        content = (tmp_path / "lab" / line["file"]).read_bytes()
        assert hashlib.sha256(content).hexdigest() == line["sha256"]
