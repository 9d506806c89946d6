"""Tests that the gates of phases E, D and D2 give each scenario's verdicts."""

import pytest

from rke2_acceptance.lab.scenario import load_scenario
from rke2_acceptance.procedures.gates import Phase, list_phase_gates, select_procedure
from rke2_acceptance.procedures.runbook.tables import phase_d, phase_d2
from rke2_acceptance.records.applylog.ledger import Ledger
from rke2_acceptance.records.applylog.record import LineKind
from selftests.passed import NODES, pass_also
from selftests.scenarios.comparing import (
    cases,
    expected,
    files,
    ids,
    parametrize_scenarios,
    replay_and_compare,
    split_by_need_for_a_run,
    steps,
)
from selftests.scenarios.in_process import replay_in_process
from selftests.scenarios.replay import replay

pytestmark = pytest.mark.thorough


PHASE_E_GATES = ids(list_phase_gates(Phase.E))
CILIUM_WHOLE_RUNS, CILIUM_REPEATS = split_by_need_for_a_run(files("cilium"))
GATES_WITH_PODS = [
    gate.id for gate in list_phase_gates(Phase.D2) if gate.creates and gate.id != "D2.connectivity"
]
# The gates that need only the API. They run unless the scenario lists its own gates.
API_ONLY_GATES = "D2.nodes,D2.labels,D2.coredns,D2.operator,D2.agents,D2.kube-proxy,D2.ciliumnodes"
TEST_NAMESPACES = {f"cilium-test-{suffix}" for suffix in (1, 2, 3, 4, "ccnp1", "ccnp2")}
# The scenarios in which the connectivity test creates them. The others use a canned reply.
SCENARIOS_WITH_NAMESPACES = {
    "a-node-apart",
    "connectivity-hangs",
    "connectivity-killed",
    "healthy",
    "no-forward",
    "nothing-moves",
    "relay-down",
}


@pytest.mark.parametrize("path", cases(CILIUM_REPEATS))
def test_cilium_in_process(path, tmp_path):
    replay_in_process(path, tmp_path, "e")


@pytest.mark.parametrize("path", cases(CILIUM_WHOLE_RUNS))
def test_cilium(path, before):
    def wanted(scenario, key):
        is_blocked = key != "E.0" and expected(scenario, "E.0") != {"PASS"}
        return {"BLOCKED"} if is_blocked else expected(scenario, key)

    run = replay_and_compare(before(Phase.E, cilium_status=1.5), path, PHASE_E_GATES, wanted=wanted)
    assert list(run.verdicts) == PHASE_E_GATES
    if path.stem == "ops-half-provisioned":
        assert "render hosts.json" in run.console
        assert "each leftover file" in run.console


def test_a_new_restore_blocks_phase_e_until_its_checks_are_repeated(before):
    reports = before(Phase.E)
    ledger = Ledger.open(reports, "lab")
    ledger.append(LineKind.STEP, gate="F6-3", step="reset", state="sending", stales=True)
    pass_also(reports, "F6-3", "F6-3.journal", "F6-2R")
    result = replay(reports, None, "gate_e")
    assert list(result.verdicts) == PHASE_E_GATES, result.console
    for verdict, summary in result.verdicts.values():
        assert verdict == "BLOCKED", result.console
        assert summary.startswith("waits for F6-1R")
        assert "F6-2R" not in summary


@parametrize_scenarios("join")
def test_workers_join(path, before):
    gates = phase_d.GATES if load_scenario(path).phase.name == "D" else phase_d2.BUILT_IN_GATES
    reports = before(
        gates[0].phase, worker_registered=0.5, nodes_ready=0.6, ready_holds=0.3, reboot_residue=0.5
    )
    run = replay_and_compare(reports, path, ids(gates))
    assert set(run.verdicts) == {
        key for gate in gates for key in select_procedure().expand(NODES).list_keys(gate)
    }


@parametrize_scenarios("kube")
def test_a_slow_api_passes_and_an_unresponsive_one_is_inconclusive(path, before):
    run = replay_and_compare(
        before(Phase.D2), path, load_scenario(path).expect or API_ONLY_GATES.split(",")
    )
    assert all(
        "next: " in summary for verdict, summary in run.verdicts.values() if verdict == "UNKNOWN"
    )


@parametrize_scenarios("pods")
def test_temporary_namespaces_are_removed_whatever_the_verdict(path, before):
    reports, removal_fails = before(Phase.D2), path.stem == "namespaces-that-stay"
    run = replay_and_compare(reports, path, load_scenario(path).expect or GATES_WITH_PODS)
    created = steps(reports, "make Namespace")
    assert created, run.console
    if path.stem == "answered-wrongly":
        assert "kubectl describe nodes" in run.console
    assert steps(reports, "remove Namespace") == (set() if removal_fails else created)
    if removal_fails:
        assert all(f"kubectl delete namespace {name}" in run.console for name in created)
        for _, summary in run.verdicts.values():
            assert summary.startswith(
                "its teardown failed: the deletion of namespace `rke2-acceptance-"
            )
            assert "(before that: PASS" in summary


@parametrize_scenarios("acceptance")
def test_the_namespaces_of_the_connectivity_test_are_removed(path, before):
    reports = before(Phase.D2)
    run = replay_and_compare(reports, path, ids(phase_d2.CILIUM_GATES))
    if path.stem == "connectivity-unproved":
        assert "have not joined" not in run.console
    if path.stem == "connectivity-of-somebody-else":
        assert "kubectl delete namespace cilium-test-1" in run.console
    assert steps(reports, "remove Namespace") == (
        TEST_NAMESPACES if path.stem in SCENARIOS_WITH_NAMESPACES else set()
    )
