"""The first card names the fault itself, and not the component in which it shows."""

import pytest

from rke2_acceptance.components.ceph.network.ping import (
    Pings,
    check_monitors_reply_to_ping,
    explain_lost_pings,
)
from selftests.operations.health.harness import merge, reply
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


@pytest.mark.thorough
def test_a_renamed_host_whose_old_node_remains_has_one_card(run_gates):
    alias = {"node-stranger": {"name": "rke-cp03.site.example", "address": "10.72.0.23"}}
    silent = {"node-ready": {"node": "rke-cp03", "status": "Unknown"}}
    (card,) = run_gates(["C.4", "E.3"], alias, silent)
    assert "registered under the name `rke-cp03.site.example`" in card.headline


@pytest.mark.thorough
def test_a_gate_without_a_quorum_names_every_server_that_is_down(run_gates):
    members = [{"etcd-member-down": name} for name in (SERVER, "rke-cp03")]
    cards = run_gates(["C.4"], *members, {"server-stopped": "rke-cp03"})
    assert {card.headline.partition(":")[0] for card in cards} == {SERVER, "rke-cp03"}
    assert sum("health" in card.rows["diagnose"][-1] for card in cards) == 1


@pytest.mark.thorough
def test_a_keepalived_that_rejects_its_configuration_has_one_card(run_gates):
    rejected = reply("rke-cp01", "keepalived -t -f", rc=4, stderr="interface eth0 doesn't exist\n")
    (card,) = run_gates(["B.2", "B.7"], {"keepalived-failed": "rke-cp01"}, changes=[rejected])
    assert "doesn't exist" in card.headline
    assert (
        len(run_gates(["B.2", "B.7"], {"keepalived-stopped": "rke-cp01"}, changes=[rejected])) == 2
    )


@pytest.mark.thorough
@pytest.mark.parametrize(("other", "count"), [("gearbox", 1), ("belt", 2)])
def test_workloads_with_the_same_fatal_line_share_a_card(run_gates, other, count):
    faults = []
    for label, part in ("k8s-app=hubble-relay", "gearbox"), ("app=rke2-metrics-server", other):
        log = {"label": label, "text": f"panic: the {part} is jammed"}
        faults += [{"pods-crash-loop": {"label": label}}, {"pod-log": log}]
    cards = run_gates(["D2.relay", "D2.metrics"], *faults)
    assert len(cards) == count
    assert sum("hubble-relay-" in line for card in cards for line in card.rows["diagnose"]) == 1


@pytest.mark.thorough
def test_a_credential_that_works_is_not_replaced_for_one_application(run_gates):
    condition = {"type": "ComparisonError", "message": "authentication required"}
    status = {"status": {"sync": {"status": "Unknown"}, "conditions": [condition]}}
    application = merge("Application", status, namespace="argocd", name="web")
    (card,) = run_gates(["G.5", "G.6"], "gitops-child-application", changes=[application])
    assert "the Application's `project`" in card.rows["fix"][0]
