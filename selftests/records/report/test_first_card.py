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


def test_two_holders_that_both_run_keepalived_point_to_vrrp(run_gates):
    (card,) = run_gates(["B.3"], TWO_HOLDERS)
    assert "Allow VRRP" in get_text(card)
    assert "journalctl -u keepalived" in get_text(card)


@pytest.mark.parametrize(
    ("fault", "is_blamed"), [("ceph-no-return-route", True), ("ceph-monitor-silent", False)]
)
def test_the_return_route_is_blamed_only_if_the_gateway_gets_a_reply(shared_lab, fault, is_blamed):
    shared_lab.reset()
    shared_lab.apply({"faults": [fault]})
    pings = Pings(shared_lab.cluster, shared_lab.client)
    findings = check_monitors_reply_to_ping(pings.to_monitors.refresh(), shared_lab.cluster)
    assert ("lacks the return route" in explain_lost_pings(findings, pings)[0]) is is_blamed
