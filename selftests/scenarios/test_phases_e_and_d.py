"""Cilium, workers that join, and what must run on them end as each scenario says (E, D, D2)."""

from rke2_acceptance.applylog.ledger import Ledger
from rke2_acceptance.applylog.record import LineKind
from rke2_acceptance.applylog.state import history
from rke2_acceptance.gates import Phase, d2_cilium, list_phase_gates, phase_d, phase_d2
from rke2_acceptance.lab.scenario import load_scenario
from selftests.passed import NODES, pass_also
from selftests.scenarios.comparing import as_expected, each_of, expected, ids, steps
from selftests.scenarios.replay import replay

E = ids(list_phase_gates(Phase.E))
WITH_PODS = [e.id for e in list_phase_gates(Phase.D2) if e.creates and e.id != "D2.connectivity"]
# What the API alone answers; a scenario that names gates is about those.
OF_THE_API = "D2.nodes,D2.labels,D2.coredns,D2.operator,D2.agents,D2.kube-proxy,D2.ciliumnodes"
SPACES = {"cilium-test-1", "cilium-test-ccnp1", "cilium-test-ccnp2"}
# Where the test came so far that it made them; elsewhere a reply stands for it.
MADE = {
    "a-node-apart",
    "connectivity-hangs",
    "connectivity-killed",
    "healthy",
    "no-forward",
    "nothing-moves",
    "relay-down",
}


@each_of("cilium")
def test_cilium(path, before):
    def wanted(scenario, key):
        barred = key != "E.0" and expected(scenario, "E.0") != {"PASS"}
        return {"BLOCKED"} if barred else expected(scenario, key)

    run = as_expected(before(Phase.E, cilium_status=1.5), path, E, wanted=wanted)
    assert list(run.verdicts) == E


def test_a_restore_newer_than_what_was_repeated_after_the_last_one_bars_all(before):
    reports = before(Phase.E)
    ledger = Ledger.open(reports, "lab")
    ledger.append(LineKind.STEP, gate="F6-3", step="reset", state="sending", stales=True)
    pass_also(reports, "F6-3", "F6-3.journal", "F6-2R")
    ended = replay(reports, None, "gate_e")
    assert list(ended.verdicts) == E, ended.console
    for verdict, summary in ended.verdicts.values():
        assert verdict == "BLOCKED", ended.console
        assert summary.startswith("waits for F6-1R")
        assert "F6-2R" not in summary


@each_of("join")
def test_workers_join(path, before):
    gates = phase_d.GATES if load_scenario(path).phase.name == "D" else phase_d2.GATES
    reports = before(
        gates[0].phase, worker_registered=0.5, nodes_ready=0.6, ready_holds=0.3, reboot_residue=0.5
    )
    run = as_expected(reports, path, ids(gates))
    assert set(run.verdicts) == {
        key for gate in gates for key in history.list_gate_keys(gate, NODES)
    }


@each_of("kube")
def test_a_slow_api_is_not_silent_and_a_silent_one_decides_nothing(path, before):
    run = as_expected(before(Phase.D2), path, load_scenario(path).expect or OF_THE_API.split(","))
    assert all("next: " in why for verdict, why in run.verdicts.values() if verdict == "UNKNOWN")


@each_of("pods")
def test_whatever_pods_show_nothing_is_left_of_them(path, before):
    reports, stays = before(Phase.D2), path.stem == "namespaces-that-stay"
    run = as_expected(reports, path, load_scenario(path).expect or WITH_PODS)
    made = steps(reports, "make Namespace")
    assert made, run.console
    assert steps(reports, "remove Namespace") == (set() if stays else made)
    if stays:
        assert all(f"kubectl delete namespace {name}" in run.console for name in made)
        for _, summary in run.verdicts.values():
            assert summary.startswith("its teardown failed: namespace `rke2-acceptance-")
            assert "(before that: PASS" in summary


@each_of("acceptance")
def test_what_the_connectivity_test_makes_is_removed(path, before):
    reports = before(Phase.D2)
    as_expected(reports, path, ids(d2_cilium.GATES))
    assert steps(reports, "remove Namespace") == (SPACES if path.stem in MADE else set())
