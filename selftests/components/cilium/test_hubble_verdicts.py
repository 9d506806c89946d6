"""Tests of when D2.hubble and D2.flows pass, fail or are inconclusive."""

from collections import defaultdict
from dataclasses import replace
from functools import partial

import pytest
from msgspec import structs

from rke2_acceptance.cluster.queries.kube.nodes import parse_nodes
from rke2_acceptance.cluster.queries.polling import poll_until
from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.common.findings.causes import Cause
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.cilium.hubble import (
    PORT_FORWARD_FAILED_STATUS,
    Flow,
    FlowEndpoint,
    Flows,
    Hubble,
    HubbleStatus,
    check_flow_count_grows,
    check_flows_observed,
    check_relay_node_count,
    check_relay_reaches_all_nodes,
    summarize_flows,
)
from selftests.components.cilium.test_hubble import DENIED, WITH_NODES
from selftests.components.gate_runner import FakeClock
from selftests.components.texts import items, node_object
from selftests.components.world import Reply, World, wetopi

CLUSTER = wetopi()
GOOD = HubbleStatus(
    healthy=True, flows=9, max_flows=24570, seen_flows=100, connected=6, version="relay"
)
REAL = Flow(
    "FORWARDED",
    "",
    FlowEndpoint(1, labels=("reserved:host",)),
    FlowEndpoint(7, "a", "b"),
    "",
    "rke-cp01",
)


def registered(*names):
    names = names or tuple(node.name for node in CLUSTER.nodes)
    return parse_nodes(items([node_object(name) for name in names]))


def hubble(**reply):
    """Return a Hubble observer whose commands all get the same reply."""
    return Hubble(CLUSTER, World(CLUSTER, defaultdict(lambda: [Reply(**reply)])))


@pytest.mark.parametrize(
    ("status", "text"),
    [
        (HubbleStatus(healthy=False), "is not healthy"),
        (replace(GOOD, connected=5, unavailable=1, unavailable_names=("rke-cp02",)), "`rke-cp02`"),
        (replace(GOOD, connected=4, unavailable=2), "2 unavailable: it does not name them"),
        (
            replace(GOOD, connected=6, unavailable=1, unavailable_names=("x\x1b",)),
            "unavailable: `x\\x1b`",
        ),
        (replace(GOOD, connected=3), "3 of 6 nodes and does not know the others"),
        (replace(GOOD, connected=0), "0 of 6"),
        (replace(GOOD, connected=7), "7 nodes, the inventory has 6"),
    ],
)
def test_a_relay_that_misses_nodes(status, text):
    (finding,) = check_relay_reaches_all_nodes(status, CLUSTER)
    assert text in finding


def test_a_relay_that_is_connected_to_all():
    assert check_relay_reaches_all_nodes(GOOD, CLUSTER) == ()


def test_a_status_without_a_node_count_is_inconclusive():
    with pytest.raises(InconclusiveError, match="did not reach hubble-relay"):
        check_relay_reaches_all_nodes(replace(GOOD, connected=None), CLUSTER)


def test_the_api_node_count_reveals_another_clusters_relay():
    two = registered("rke-cp01", "rke-cp02")
    assert check_relay_node_count(GOOD, registered(), CLUSTER) == ()
    # Another check already reports this mismatch.
    assert check_relay_node_count(replace(GOOD, connected=5), two, CLUSTER) == ()
    (finding,) = check_relay_node_count(GOOD, two, CLUSTER)
    assert "connected to 6 nodes, the API has 2" in finding


@pytest.mark.parametrize("node", ["rke-cp01", "default/rke-cp01", ""])
def test_flows_of_a_node_of_this_cluster(node):
    assert (
        check_flows_observed(Flows((structs.replace(REAL, node=node),)), registered("rke-cp01"))
        == ()
    )


@pytest.mark.parametrize("node", ["rke-cp0", "rke-cp01x", "other/elsewhere\x1b"])
def test_flows_from_another_cluster_are_inconclusive(node):
    with pytest.raises(InconclusiveError, match="which is not a registered node"):
        check_flows_observed(Flows((structs.replace(REAL, node=node),)), registered("rke-cp01"))


def seconds_until_growth(*counts):
    """Assert that these flow counts pass as growth, and return the seconds waited."""
    time, remaining = FakeClock(), list(counts)

    def refresh():
        count = remaining.pop(0) if len(remaining) > 1 else remaining[0]
        if isinstance(count, str):
            raise InconclusiveError(count)
        return replace(GOOD, seen_flows=count)

    wait = partial(poll_until, clock=lambda: time.now, sleep=time.sleep)
    assert not (findings := check_flow_count_grows(GOOD, refresh, wait, CLUSTER.limits)), findings[
        0
    ]
    return time.now


def test_growth_is_waited_for():
    assert seconds_until_growth(101) == 0
    assert seconds_until_growth(100, 100, 101) == 4
    assert seconds_until_growth(100, "the link was lost", 101) == 4


def test_the_count_may_fall_when_an_agent_restarts():
    assert seconds_until_growth(40, 40, 41) == 4


def test_a_count_that_does_not_grow_fails():
    with pytest.raises(AssertionError, match=r"did not rise above 100 .* next: hubble observe"):
        seconds_until_growth(100)
    with pytest.raises(AssertionError):
        seconds_until_growth(90, 80, 70)


def test_buffered_flows_without_a_count_are_inconclusive():
    with pytest.raises(InconclusiveError, match="9 buffered flows but 0 seen flows"):
        seconds_until_growth(0)


def test_an_unreadable_count_is_inconclusive():
    with pytest.raises(InconclusiveError, match="unreachable"):
        seconds_until_growth("unreachable")


@pytest.mark.parametrize(
    ("flows", "text"),
    [
        (Flows(), "shows no flow at all"),
        (Flows(lost_events=12), "12 events were lost"),
        (Flows(missing_nodes=("rke-cp02",)), "no flows were received from `rke-cp02`"),
        (
            Flows((structs.replace(REAL, source=FlowEndpoint()),)),
            "no flow of 1 has a verdict and the identity",
        ),
        (Flows((structs.replace(REAL, verdict=""),)), "no flow of 1 has a verdict"),
    ],
)
def test_flows_that_prove_nothing(flows, text):
    (finding,) = check_flows_observed(flows, registered())
    assert text in finding


def test_one_real_flow_is_enough():
    flows = Flows((structs.replace(REAL, verdict=""), REAL), lost_events=3)
    assert check_flows_observed(flows, registered()) == ()
    assert summarize_flows(flows)["verdicts"] == {"none": 1, "FORWARDED": 1}
    assert summarize_flows(flows)["examples"] == ["reserved:host (1) -> a/b (7) FORWARDED"]


@pytest.mark.parametrize(
    "reply",
    [
        {
            "rc": PORT_FORWARD_FAILED_STATUS,
            "stderr": "\nError: Unable to port forward: no pods found\n",
        },
        {"rc": 1, "stderr": "failed to connect to '127.0.0.1:1': connection refused\n"},
        {"rc": 1, "stderr": "failed getting status: rpc error: code = Unavailable desc = x\n"},
        {"rc": 1, "stdout": WITH_NODES, "stderr": "not healthy, and more text\n"},
        {"rc": 127, "stderr": "bash: line 1: /home/ubuntu/bin/hubble: No such file\n"},
        {"rc": 0, "stdout": "Healthcheck (via localhost:4245): Ok\n"},
        {"rc": 0},
        {"silent": "the link was lost"},
    ],
)
def test_an_unusable_reply_is_inconclusive(reply):
    with pytest.raises(InconclusiveError):
        hubble(**reply).status()


@pytest.mark.parametrize("stderr", ["not healthy", "Error: not healthy", "noise\nnot healthy"])
def test_an_unhealthy_relay_is_recognized(stderr):
    assert hubble(rc=1, stderr=f"{stderr}\n").status() == HubbleStatus(healthy=False)


def test_flows_without_a_forward_are_not_empty():
    with pytest.raises(InconclusiveError, match="cannot reach hubble-relay"):
        hubble(rc=PORT_FORWARD_FAILED_STATUS, stderr="refused").recent_flows()
    assert hubble().recent_flows() == Flows()


def test_a_missing_cilium_command_is_not_blamed_on_the_relay():
    stderr = "timeout: failed to run command 'cilium': No such file or directory"
    with pytest.raises(InconclusiveError, match="a required command is missing"):
        hubble(rc=PORT_FORWARD_FAILED_STATUS, stderr=stderr).recent_flows()


def test_flows_of_a_namespace():
    observer = hubble(stdout=DENIED)
    (flow,) = observer.namespace_flows("n", 12.5).flows
    assert flow.is_dropped
    (request,) = Hubble.namespace_flows.first_requests(CLUSTER, "n", 12.5)
    assert isinstance(request, HostCommand)
    assert "observe --since 12.5s --namespace n -o jsonpb --server" in request.command


def test_a_forbidden_port_forward_is_not_blamed_on_the_relay():
    stderr = "error upgrading connection: pods is forbidden"
    with pytest.raises(InconclusiveError, match="auth can-i create pods"):
        hubble(rc=PORT_FORWARD_FAILED_STATUS, stderr=stderr).recent_flows()


@pytest.mark.parametrize("query", ["status", "recent_flows"])
def test_a_failed_query_names_the_relay_as_its_cause(query):
    with pytest.raises(InconclusiveError) as error:
        getattr(hubble(stderr="connection refused", rc=1), query)()
    assert Cause.HUBBLE_RELAY in str(error.value).symptom_of
