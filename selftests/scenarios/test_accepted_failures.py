"""An acceptance covers its scenario in a lab that is a day older and has other pods.

One scenario fails several gates, so a few of them reach every gate that can be accepted.
"""

import json
import shutil
from contextlib import closing
from datetime import UTC, datetime, timedelta

import pytest

from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.cluster.transport.ssh.bastion import BastionTransport
from rke2_acceptance.common.findings.verdicts import CheckFailedError
from rke2_acceptance.lab.components.ceph.storage import CEPH_FSID, CEPH_POOL
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.scenario import load_scenario
from rke2_acceptance.lab.server import LabSettings
from rke2_acceptance.procedures.gates import GATES, get_gate
from rke2_acceptance.session.fault_identities import describe_change
from rke2_acceptance.session.outcomes import GateAttempt
from rke2_acceptance.session.records import serialize_failure
from selftests.components.gate_runner import load_gate_functions, run_gate
from selftests.golden.files import read_golden_verdicts
from selftests.operations.health.harness import serve_lab
from selftests.passed import pass_all_before, pass_also
from selftests.scenarios.comparing import shorten_limits
from selftests.scenarios.in_process import _ALL_PASSED, _Client
from selftests.scenarios.replay import SCENARIOS
from selftests.session.suite import log_lines, suite

pytestmark = [pytest.mark.thorough, pytest.mark.extended]

GOLDEN = read_golden_verdicts()
ATTESTATIONS = {
    "F1.a": "192.168.96.31 is allocated",
    "F1.b": "it is in netplan",
    "F2.pre": f"clusterID {CEPH_FSID}, pool {CEPH_POOL}",
}
WAITS = ("cilium_status", "worker_registered", "nodes_ready", "reboot_residue", "argocd_sync")


def list_failing_gates(scenario):
    verdicts = GOLDEN[scenario]
    failing = {key.partition("[")[0] for key, verdict in verdicts.items() if verdict == "FAIL"}
    return failing & {gate.id for gate in GATES if gate.acceptable}


def choose_scenarios(phases):
    """Return a few scenarios in which each acceptable gate of these phases fails."""
    failing = {name: list_failing_gates(name) for name in GOLDEN}
    remaining = {gate.id for gate in GATES if gate.phase.name in phases}
    chosen = []
    while True:
        best = max(failing, key=lambda name: len(failing[name] & remaining))
        if not failing[best] & remaining:
            return chosen
        chosen.append(best)
        remaining -= failing[best]


def measure(directory, scenario, *, days=0):
    """Run the scenario in a lab of this age, and return `found` by the key of each failure."""
    # Some findings name a file in this directory, so every lab gets the same one.
    reports = directory / "reports"
    shutil.rmtree(reports, ignore_errors=True)
    (reports / ".lab").mkdir(mode=0o700, parents=True)
    born = (datetime.now(UTC) - timedelta(days=days)).isoformat(timespec="seconds")
    # The names and UIDs of pods derive from the seed.
    (reports / ".lab" / "seed.json").write_text(json.dumps({"seed": f"{days:064x}", "born": born}))
    failing = list_failing_gates(scenario)
    is_read_only = all(name in load_gate_functions() and name[0] in "BCDE" for name in failing)
    failures = (run_in_process if is_read_only else run_whole)(reports, scenario)
    assert failing <= {gate for gate, _ in failures}, scenario
    return failures


def run_in_process(reports, scenario):
    """Call only the failing gates' tests, which is much cheaper than a run."""
    failing = list_failing_gates(scenario)
    phase = Phase.from_name(get_gate(min(failing)).phase.name.lower())
    # With these limits, a gate that waits gives up after its second attempt.
    shorten_limits(reports, vip_settle=0.01, **dict.fromkeys(WAITS, 0.01))
    scenarios = (load_scenario(SCENARIOS / scenario), load_scenario(reports / "short.yaml"))
    applied = frozenset({"rke-cp01"} if phase is Phase.C else ())
    failures = {}
    with serve_lab(LabSettings(reports, scenarios, phase=phase)) as (lab, inventory, loop):
        if phase is Phase.D:
            # The workers have just joined, and these limits do not wait for their Cilium agents.
            loop.call_soon_threadsafe(lab.world.timeline.fast_forward, 0.0)
        cluster = load_inventory(inventory)
        with closing(_Client(cluster, BastionTransport(cluster))) as client:
            for key, verdict in GOLDEN[scenario].items():
                gate, _, node = key.removesuffix("]").partition("[")
                if gate in failing and verdict == "FAIL":
                    outcome = run_gate(client, gate, node, applied, _ALL_PASSED).expect("FAIL")
                    attempt = GateAttempt(get_gate(gate), None, key, datetime.now(UTC))
                    attempt.errors["call"] = CheckFailedError(outcome.text)
                    failures[gate, node] = serialize_failure(attempt, cluster)
    return failures


def run_whole(reports, scenario):
    """Run the scenario's gates after all earlier ones have passed."""
    keys = GOLDEN[scenario]
    selected = {key.partition("[")[0] for key in keys if not key.endswith(".undo")} - {"F0.apply"}
    if "F1.a" in selected:
        selected.discard("F0.plan")
    gates = [gate for gate in GATES if gate.id in selected]
    phase = gates[0].phase
    pass_all_before(reports, phase)
    pass_also(reports, *(gate.id for gate in GATES[: GATES.index(gates[0])] if gate.phase is phase))
    shorten_limits(reports, ready_holds=0.3, argocd_self_heal=2.0, **dict.fromkeys(WAITS, 1.0))
    result = suite(
        "--lab",
        f"--reports={reports}",
        f"--scenario={reports / 'short.yaml'}",
        f"--scenario={SCENARIOS / scenario}",
        f"--gate={','.join(gate.id for gate in gates)}",
        "--operator=Ada",
        *(["--authorize=Ada"] if any(gate.drill for gate in gates) else []),
        *(f"--attest={name}={text}" for name, text in ATTESTATIONS.items() if name in selected),
    )
    assert result.status == 1, result.text
    return {
        (line["gate"], line["node"] or ""): line["found"]
        for line in log_lines(reports)
        if line.get("verdict") in {"FAIL", "UNKNOWN"} and line["gate"] in selected
        if get_gate(line["gate"]).acceptable
    }


@pytest.mark.parametrize("phases", ["B C E D", "ZERO D2 W", "F G"])
def test_an_acceptance_covers_a_repeat_but_no_further_fault(phases, tmp_path):
    for scenario in choose_scenarios(phases.split()):
        accepted = measure(tmp_path, scenario)
        repeated = measure(tmp_path, scenario, days=1)
        assert repeated.keys() == accepted.keys(), scenario
        for key, found in repeated.items():
            assert not describe_change(accepted[key], found), (scenario, accepted[key], found)
            # Had one of these faults been absent when the gate was accepted, it would be new.
            identities = accepted[key]["identities"]
            for index in range(len(identities)):
                fewer = accepted[key] | {"identities": identities[:index] + identities[index + 1 :]}
                assert describe_change(fewer, found), (scenario, identities[index])
