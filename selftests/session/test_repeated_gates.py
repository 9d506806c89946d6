"""Gates that passed before all nodes existed are repeated in the phase that accepts the rest."""

import pytest

from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.procedures.gates import Phase, get_gate, list_phase_gates, select_procedure
from rke2_acceptance.records.applylog.ledger import Ledger
from rke2_acceptance.records.applylog.state.gate_status import StatusEvaluator
from selftests.advice.commands import status
from selftests.gate_ids import PHASE_C
from selftests.passed import NODES, RUN, pass_all_before, write
from selftests.session.suite import log_lines, verdicts
from selftests.session.test_what_counts import run

pytestmark = pytest.mark.thorough


MISCONFIGURED_PEERS = [
    {
        "config-line": {
            "node": "rke-cp02",
            "key": "cluster-cidr",
            "text": "cluster-cidr: 10.42.0.0/16",
        }
    },
    {"check-script-content": {"node": "rke-cp03", "content": "always-well"}},
]


def gates_run(reports):
    """Return the ids of the gates in the latest run."""
    lines = log_lines(reports)
    return [
        line["gate"] for line in lines if line["kind"] == "gate" and line["run"] == lines[-1]["run"]
    ]


def test_phase_c_fails_if_the_servers_that_joined_are_misconfigured(reports):
    assert run(reports, "-m", "gate_b").status == 0
    result = run(reports, "-m", "gate_c", faults=MISCONFIGURED_PEERS)
    assert result.status == 1, result.text
    assert (verdicts(reports)["B.7"], verdicts(reports)["B.8"]) == ("FAIL", "FAIL")
    assert "PHASE C:" not in result.text


def test_phase_c_repeats_the_gates_once_and_is_still_reported_as_phase_c(reports):
    assert run(reports, "-m", "gate_b").status == 0
    result = run(reports, "-m", "gate_c and not drill")
    assert result.status == 0, result.text
    assert gates_run(reports)[-3:] == [PHASE_C[-1], "B.7", "B.8"]
    assert "PHASE C: 6 of 6 read-only gates PASS" in result.text
    assert "Checked again: B.7, B.8." in result.text
    assert run(reports, "-m", "gate_c and not drill").status == 0
    assert "B.7" not in gates_run(reports)


def test_phase_d2_fails_if_a_pod_on_a_new_worker_has_no_endpoint(tmp_path):
    assert run(pass_all_before(tmp_path, Phase.E), "-m", "gate_e").status == 0
    write(Ledger.open(tmp_path, "lab", run=RUN), list_phase_gates(Phase.D))
    # Phase E has passed, and E.6 needs no run of its own, because phase D2 repeats it.
    progress = status(tmp_path)
    assert "due   phase D2: " in progress
    assert "later phase E (only E.6), W" in progress
    assert "next: pytest -m gate_d2 " in progress
    endpoints = {"kind": "CiliumEndpoint", "namespace": "kube-system", "delete": True}
    endpoints["labels"] = {"k8s-app": "hubble-relay"}
    result = run(tmp_path, "-m", "gate_d2 and not creates", objects=[endpoints])
    assert (result.status, verdicts(tmp_path)["E.6"]) == (1, "FAIL"), result.text
    assert "it has no CiliumEndpoint" in result.text


def gates_to_repeat(reports, phase):
    """Return the ids of the gates that this phase must repeat."""
    evaluator = StatusEvaluator(
        Ledger.open(reports, "lab").read(), select_procedure().expand(NODES)
    )
    return [gate.id for gate in evaluator.list_gates_to_repeat(phase)]


def test_a_pass_that_does_not_list_its_nodes_is_repeated_once_workers_have_joined(tmp_path):
    ledger = Ledger.open(pass_all_before(tmp_path, Phase.W), "lab", run=RUN)
    assert gates_to_repeat(tmp_path, Phase.D2) == ["E.6"]
    write(ledger, [get_gate("E.6")])
    assert gates_to_repeat(tmp_path, Phase.D2) == []


def test_nothing_is_repeated_until_the_phase_itself_passes(tmp_path):
    ledger = Ledger.open(pass_all_before(tmp_path, Phase.D2), "lab", run=RUN)
    assert gates_to_repeat(tmp_path, Phase.D2) == []
    write(ledger, list_phase_gates(Phase.D2))
    write(ledger, [get_gate("D2.agents")], verdict=Verdict.FAIL)
    assert gates_to_repeat(tmp_path, Phase.D2) == []
    write(ledger, [get_gate("D2.agents")])
    assert gates_to_repeat(tmp_path, Phase.D2) == ["E.6"]
