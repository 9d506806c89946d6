"""Tests of D2.hubble and D2.flows on the whole output of hubble 1.20.1 with six real agents."""

import json
from datetime import UTC, datetime, timedelta

import pytest

from rke2_acceptance.cluster.queries.host.clocks import CLOCK_COMMAND
from rke2_acceptance.cluster.queries.requests import CommandResult
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.cilium import hubble
from selftests.components.captured import ReplayClient, find_captures
from selftests.components.cilium.test_hubble_verdicts import CLUSTER, registered

(STATUS,) = find_captures("hubble-1.20.1.out", "status")
(FLOWS,) = find_captures("hubble-1.20.1.out", "observe")
CAPTURED_AT = datetime(2027, 1, 10, 8, 17, tzinfo=UTC)


def replay(stdout, stderr="", rc=0, *, bastion_time=CAPTURED_AT):
    """Return a Hubble observer on a workstation whose clock is a day ahead."""

    def answer(request):
        at = CAPTURED_AT + timedelta(days=1)
        if request.command == CLOCK_COMMAND:
            return CommandResult(request, 0, b"%d" % bastion_time.timestamp(), b"", at, 0.1)
        assert "--since" not in request.command
        return CommandResult(request, rc, stdout.encode(), stderr.encode(), at, 0.1)

    return hubble.Hubble(CLUSTER, ReplayClient(answer))


def test_the_real_status():
    status = replay(STATUS.stdout).status()
    assert (status.flows, status.max_flows, status.seen_flows) == (17952, 24570, 88157)
    assert hubble.check_relay_reaches_all_nodes(status, CLUSTER) == ()


def test_the_real_flows():
    flows = replay(FLOWS.stdout).recent_flows()
    assert len(flows.flows) == 30
    assert {flow.node for flow in flows.flows} == {node.name for node in CLUSTER.nodes}
    assert hubble.check_flows_observed(flows, registered()) == ()
    assert hubble.check_no_node_errors(flows, CLUSTER) == ()


def test_flows_that_are_old_by_the_bastions_clock_do_not_count():
    flows = replay(FLOWS.stdout, bastion_time=CAPTURED_AT + timedelta(minutes=6)).recent_flows()
    (finding,) = hubble.check_flows_observed(flows, registered())
    assert "no flow at all" in finding


@pytest.mark.parametrize(("state", "count"), [("NODE_ERROR", 1), ("NODE_UNAVAILABLE", 0)])
def test_a_node_that_returns_an_error_fails_beside_the_flows_of_others(state, count):
    status = {"state_change": state, "node_names": ["a/rke-cp02", "x\x1b"], "message": "it broke"}
    flows = replay(FLOWS.stdout, json.dumps({"node_status": status})).recent_flows()
    findings = hubble.check_no_node_errors(flows, CLUSTER)
    assert len(findings) == count
    for finding in findings:
        assert finding.where == "rke-cp02"
        assert "`it broke`" in finding
        assert "\x1b" not in finding


def test_a_relay_that_waits_for_a_silent_node_fails_with_the_repair():
    error = "rpc error: code = DeadlineExceeded desc = context deadline exceeded"
    status = replay("", f"failed to get hubble server status: {error}", 1).status()
    (finding,) = hubble.check_relay_reaches_all_nodes(status, CLUSTER)
    assert "TCP 4244" in finding.hint
    # This is the relay's own health check, which asks no node.
    with pytest.raises(InconclusiveError):
        replay("", f"failed getting status: {error}", 1).status()
