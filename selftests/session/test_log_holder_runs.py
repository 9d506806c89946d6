"""Whole runs on an outdated or an unrelated log stop, and their printed way on succeeds."""

import re
import shutil
import subprocess

import pytest

from selftests.session.suite import suite

pytestmark = pytest.mark.thorough

DRILL = """
import pytest

@pytest.mark.drill
def test_drill(get_host):
    assert get_host("rke-cp01").check_output("hostname")
"""


def test_gates_decisions_and_drills_need_the_holders_log(tmp_path):
    reports, log, copy = tmp_path / "reports", tmp_path / "reports/lab", tmp_path / "copy"
    (tmp_path / "test_mine.py").write_text(DRILL)
    gates = ("-m", "gate_0 or gate_b", "--attest=0.3=seen")
    drill = (f"{tmp_path}/test_mine.py::test_drill", "--authorize=Ben")

    def run(status, operator, *arguments):
        result = suite("--lab", f"--reports={reports}", f"--operator={operator}", *arguments)
        assert result.status == status, result.screen
        return result.screen

    def take_over(screen):
        subprocess.run(re.search(r"truncate\s[^`\n]*", screen)[0], shell=True, check=True)

    run(0, "Ana", *gates)
    shutil.copytree(log, copy)
    run(0, "Ana", "--gate=B.1")
    shutil.rmtree(log)
    assert "has none of its recent runs" in " ".join(run(1, "Ben", *drill).split())
    shutil.rmtree(log)
    shutil.copytree(copy, log)
    run(4, "Ben", *drill)
    refusal = run(4, "Ben", "--gate=B.1")
    assert "Ana has this cluster's apply log" in refusal
    assert {path.name for path in log.iterdir()} == {path.name for path in copy.iterdir()}
    assert (log / "apply-log.jsonl").read_bytes() == (copy / "apply-log.jsonl").read_bytes()
    take_over(refusal)
    run(0, "Ben", "--gate=B.1")
    run(0, "Ben", *drill)
