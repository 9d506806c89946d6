"""D2.status tests the tunnel that Cilium uses, once the workers have joined."""

from itertools import permutations

import pytest

from rke2_acceptance.cluster.queries.requests import KubeExec
from rke2_acceptance.components.cilium import lan
from selftests.components import gate_runner
from selftests.components.installed import NODES, build_cilium_world
from selftests.operations.health.harness import fault, merge
from selftests.operations.rolls.harness import serve_roll
from tests.d2 import test_3_cilium

pytestmark = pytest.mark.thorough

WORKER = "rke-platform02"


def test_only_the_blocked_worker_is_named_with_the_port_in_use(tmp_path, monkeypatch):
    gates = {"D2.status": test_3_cilium.test_cilium_status_is_good_on_every_node}
    monkeypatch.setattr(gate_runner, "load_gate_functions", lambda: gates)
    with serve_roll(tmp_path, cilium_status=0.0) as lab:
        lab.client.forget = lab.client.clear_cache

        def run_with(options):
            lab.apply(
                merge("ConfigMap", {"data": options}, namespace="kube-system", name="cilium-config")
            )
            return gate_runner.run_gate(lab.client, "D2.status")

        lab.apply(fault("tunnel-blocked", node=WORKER))
        text = run_with({}).expect("FAIL").text
        assert text.count("does not reach") == 1
        assert f"does not reach {WORKER}" in text
        assert "UDP 8472" in text
        assert "UDP 6081" in run_with({"tunnel-protocol": "geneve"}).text
        assert "UDP 8473" in run_with({"tunnel-port": "8473"}).text
        run_with({"routing-mode": "native"}).expect("PASS")
        lab.reset()
        lab.apply(fault("health-checking-off"))
        assert "was not checked" in run_with({}).expect("PASS").facts["remarks"][0]


@pytest.mark.parametrize("blocked", [None, *NODES])
def test_a_sample_of_the_agents_finds_any_blocked_node(blocked, monkeypatch):
    monkeypatch.setattr(lan, "_MAX_TUNNEL_SOURCES", 3)
    world = build_cilium_world()
    for source, target in permutations(NODES, 2):
        if blocked in {source, target}:
            world.probe(source, target, http={"status": "Connection timed out"})

    tunnel = lan.CiliumLan(world.cluster, world).tunnel()
    findings = lan.check_tunnel_in_use(tunnel, world.cluster)

    assert [finding.where for finding in findings] == ([blocked] if blocked else [])
    assert sum(isinstance(request, KubeExec) for request in world.sent) == 3
    assert lan.list_tunnel_sources(tunnel) == list(NODES[::2])
