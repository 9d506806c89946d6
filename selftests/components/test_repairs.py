"""A gate that finds a fault with a known repair gives that repair."""

import pytest

from rke2_acceptance.cluster.queries.finding_catalog import get_repair
from rke2_acceptance.cluster.queries.findings import split_into_findings
from selftests.components.gate_runner import run_gate
from selftests.operations.rolls.harness import serve_roll

pytestmark = pytest.mark.thorough
WORKER = "rke-platform01"


@pytest.fixture(scope="module")
def lab(tmp_path_factory):
    limits = {"cilium_status": 0.0, "nodes_ready": 0.0}
    with serve_roll(tmp_path_factory.mktemp("lab"), **limits) as served:
        served.client.forget = served.client.clear_cache
        yield served


@pytest.mark.parametrize(
    ("gate", "fault", "repair"),
    [
        ("C.1", "etcd-alarm", get_repair("H7.nospace")),
        ("C.8", {"platform-pod-on-cp": "rke-cp01"}, "move or remove the workload"),
        ("E.2", {"cilium-scaled-to-zero": "cilium-operator"}, get_repair("H25.missing")),
        ("E.5", {"hubble-port-dropped": WORKER}, get_repair("H25.hubble-port")),
        ("E.5", {"tunnel-blocked": WORKER}, "UDP 8472"),
        ("D2.ciliumnodes", {"cilium-pool": "10.0.0.0/8"}, get_repair("H25.pod-cidr")),
        ("E.7", "hubble-disabled", "upgrade the Helm release"),
        ("D.2", {"label-lost": WORKER}, f"kubectl label node {WORKER}"),
        ("D2.ciliumnodes", {"ciliumnode-missing": WORKER}, get_repair("H25.node")),
    ],
    ids=lambda value: str(value)[:24],
)
def test_a_failure_has_its_repair(lab, gate, fault, repair):
    lab.reset()
    lab.apply({"faults": [fault]})
    findings = split_into_findings(run_gate(lab.client, gate).expect("FAIL").text)
    assert any(repair in step for finding in findings for step in finding.fix)
