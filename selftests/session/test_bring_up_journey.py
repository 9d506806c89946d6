"""An operator brings up a cluster, and runs `pytest -m gate_c` again after every phase."""

import pytest

from selftests.session.suite import log_lines, verdicts
from selftests.session.test_repeated_gates import gates_run
from selftests.session.test_runs import lab
from selftests.session.test_what_counts import run, status

GATES_AFTER_RESTORE = ("F6-3.journal", "F6-1R", "F6-2R")


@pytest.mark.thorough
@pytest.mark.extended
def test_phase_c_can_be_checked_after_every_phase(tmp_path):
    def expect(exit_status, marker, *options, **scenario):
        scenario_run = run if scenario else lab
        result = scenario_run(tmp_path, "-m", marker, "--operator=operator", *options, **scenario)
        assert result.status == exit_status, result.text
        return result.text

    assert "BLOCKED" in expect(1, "gate_c")
    expect(0, "gate_0", "--attest=0.3=branch protection is on")
    expect(0, "gate_b")
    assert "UNAUTHORIZED  C.5, C.6" in expect(1, "gate_c")
    for marker in ("gate_c", "destructive", "gate_e", "gate_d", "gate_d2", "gate_w"):
        expect(0, marker, "--authorize=lead")
        assert "NOT DUE  C.5  PASS on " in expect(0, "gate_c")
        assert ("B.1" in gates_run(tmp_path)) is (marker == "destructive")

    expect(0, "gate_0 or gate_b or gate_e or gate_d or gate_d2 or gate_w")
    assert "done  phase 0, B, C, F6, E, D, D2, W" in status(tmp_path)
    assert "nothing was measured" in expect(1, "gate_w")

    expect(1, "gate_f6 or gate_e")
    assert (verdicts(tmp_path)["P2"], verdicts(tmp_path)["E.2"]) == ("BLOCKED", "PASS")
    for options in ([], ["--authorize=lead"]):
        expect(1, "destructive", *options)
        assert {verdicts(tmp_path)[gate] for gate in GATES_AFTER_RESTORE} == {"BLOCKED"}
    passes = [line["gate"] for line in log_lines(tmp_path) if line.get("verdict") == "PASS"]
    assert {passes.count(gate) for gate in ("C.5", "C.6", "W-1", *GATES_AFTER_RESTORE)} == {1}

    stopped = [{"server-stopped": {"node": node}} for node in ("rke-cp02", "rke-cp03")]
    assert "NOT DUE" not in expect(1, "gate_c", faults=stopped)
    expect(0, "gate_c")
    assert "&lt;a href" not in (tmp_path / "lab" / "apply-log.html").read_text()
