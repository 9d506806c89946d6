"""D2.status tests the tunnel that Cilium uses, once the workers have joined."""

import pytest

from selftests.components import gate_runner
from selftests.operations.health.harness import fault, merge
from selftests.operations.rolls.harness import serve_roll
from tests.d2 import test_cilium

pytestmark = pytest.mark.thorough

WORKER = "rke-platform02"


def test_only_the_blocked_worker_is_named_with_the_port_in_use(tmp_path, monkeypatch):
    gates = {"D2.status": test_cilium.test_cilium_status_is_good_on_every_node}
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
