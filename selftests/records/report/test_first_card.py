"""The first card names the fault itself, and not the component in which it shows."""

import pytest

from rke2_acceptance.components.ceph.network.ping import (
    Pings,
    check_monitors_reply_to_ping,
    explain_lost_pings,
)
from selftests.records.report import test_gate_causes
from selftests.records.report.test_gate_causes import TWO_HOLDERS, get_text

shared_lab = test_gate_causes.shared_lab
run_gates = test_gate_causes.run_gates

SERVER = "rke-cp02"


def test_a_gateway_that_does_not_forward_comes_first_but_hides_no_crash(run_gates):
    faults = [{"forwarding-off": "wetopi-natgw01"}, {"cni-crash-loop": SERVER}]
    gateway, agent = run_gates(["E.3"], *faults)
    assert "net.ipv4.ip_forward is 0" in gateway.headline
    assert "Cilium agent is not Ready" in agent.headline


def test_two_holders_that_both_run_keepalived_point_to_vrrp(run_gates):
    (card,) = run_gates(["B.3"], TWO_HOLDERS)
    assert "Allow VRRP" in get_text(card)
    assert "journalctl -u keepalived" in get_text(card)


def test_an_operator_without_a_node_explains_the_agents_if_none_is_ready(run_gates):
    operator = {"pods-pending": {"label": "io.cilium/app=operator"}}
    (card,) = run_gates(["E.3"], operator, "cni-crash-loop")
    assert "Cilium operator" in card.headline
    (card,) = run_gates(["E.3"], operator, {"cni-crash-loop": SERVER})
    assert "Cilium agent" in card.headline


@pytest.mark.parametrize(
    ("fault", "is_blamed"), [("ceph-no-return-route", True), ("ceph-monitor-silent", False)]
)
def test_the_return_route_is_blamed_only_if_the_gateway_gets_a_reply(shared_lab, fault, is_blamed):
    shared_lab.reset()
    shared_lab.apply({"faults": [fault]})
    pings = Pings(shared_lab.cluster, shared_lab.client)
    results = pings.to_monitors.refresh("ping -n -c 3 -W 2 {monitor}")
    findings = check_monitors_reply_to_ping(results, shared_lab.cluster)
    assert (
        "lacks the return route" in explain_lost_pings(findings, results, pings)[0]
    ) is is_blamed
