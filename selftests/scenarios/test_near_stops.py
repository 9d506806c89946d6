"""Tests that a healthy cluster passes although it comes close to what stops a gate."""

from rke2_acceptance.lab.scenario import load_scenario
from rke2_acceptance.procedures.gates import Phase
from selftests.scenarios.comparing import compare, parametrize_scenarios
from selftests.scenarios.conftest import SHORT
from selftests.scenarios.replay import replay
from selftests.session.suite import log_lines


@parametrize_scenarios("near-stops")
def test_nothing_stops(path, before):
    reports = before(Phase.G)
    short = reports / "short.yaml"
    short.write_text(SHORT)
    gates = load_scenario(path).expect
    options = (f"--scenario={path}", f"--gate={','.join(gates)}", "--authorize=ops")
    run = replay(reports, short, "", *options)
    compare(run, lambda _key: {"PASS"})
    records = {line["gate"]: line for line in log_lines(reports) if line["kind"] == "gate"}
    warned = {gate for gate in gates if records[gate]["facts"].get("remarks")}
    assert warned == {"B.7", "C.8", "F1.trace"}
    # Only a gate that has seen a crash reads a node's clock.
    for gate in ("D2.coredns", "D2.operator"):
        assert any("date -u" in item.get("command", "") for item in records[gate]["evidence"])
