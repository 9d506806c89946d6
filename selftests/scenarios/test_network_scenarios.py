"""Each fault of the pod network gives one finding, with the right nodes and the right cause."""

import pytest

from rke2_acceptance.lab.scenario import load_scenario
from selftests.operations.network.harness import run_network
from selftests.scenarios.replay import SCENARIOS

NODE = "rke-platform02"
# For each scenario: the finding's id, a part of its headline, and a part of its suspected cause.
EXPECTED = {
    "overlay-blocked": (
        f"network.blocked {NODE}",
        f"nothing reaches pods on {NODE}, although its host answers",
        "drops UDP 8472",
    ),
    "overlay-blocked-one-way": (
        f"network.blocked rke-cp01, {NODE}",
        f"nothing from pods on rke-cp01 reaches pods on {NODE}",
        f"from rke-cp01 to {NODE}",
    ),
    "tunnel-deleted": (f"network.blocked {NODE}", "no tunnel device cilium_vxlan", "not restored"),
    "addresses-exhausted": (f"network.exhausted {NODE}", "no free pod address", "leaked"),
    "underlay-mtu": (f"network.mtu {NODE}", "full-size packets are lost", "these pods need 1500"),
    "forwarding-off": (f"network.forwarding {NODE}", "does not forward packets", "sysctl"),
    "service-rules-missing": (f"network.services {NODE}", "Services do not work", "kube-proxy"),
    "coredns-pod-silent": ("network.dns-pod rke-", "DNS pod rke2-coredns", "DNS server hangs"),
    "tcp-dropped": (f"network.tcp {NODE}", "although UDP works", "drops forwarded TCP"),
    "cluster-policy": (
        "network.policy cluster",
        "CiliumClusterwideNetworkPolicy `default-deny`",
        "policy",
    ),
}


@pytest.mark.thorough
@pytest.mark.parametrize("path", sorted(SCENARIOS.glob("network/*.yaml")), ids=lambda p: p.stem)
def test_scenario(tmp_path, path):
    identifier, headline, suspected = EXPECTED[path.stem]
    outcome = run_network(tmp_path, path)
    (finding,) = outcome.findings
    assert finding.level == load_scenario(path).expect["network"]
    assert finding.id.startswith(identifier)
    assert headline in finding.observed
    assert suspected in outcome.suspected
    assert outcome.namespaces == []
