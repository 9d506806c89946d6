"""Tests of the lab's Hubble with the suite's own commands, each with its own port forward."""

import json
from datetime import UTC, datetime, timedelta

import pytest

from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.components.cilium.hubble import (
    PORT_FORWARD_FAILED_STATUS,
    build_hubble_command,
    parse_flows,
    parse_hubble_status,
)
from selftests.lab.world import ask, world_at
from selftests.scenarios.replay import ROOT

CLUSTER = load_inventory(ROOT / "inventories" / "wetopi.yaml")
OPS01 = CLUSTER.bastion.name
NODES = [node.name for node in CLUSTER.nodes]


def run_hubble(world, subcommand):
    """Run a hubble subcommand through a port forward, and assert that it cleans up."""
    result = ask(world, OPS01, build_hubble_command(CLUSTER, subcommand).command)
    assert result.known
    assert not world.flows.forwarded_ports, "the port forward outlived its query"
    assert ask(world, OPS01, "ls /tmp").out == ""
    return result


def test_the_relay_is_connected_to_every_node_and_its_flow_count_grows():
    world = world_at("d2")
    first, second = (parse_hubble_status(run_hubble(world, "status -o json").out) for _ in range(2))
    assert (first.healthy, first.connected, first.unavailable) == (True, 6, 0)
    assert first.max_flows == 24570
    assert second.seen_flows > first.seen_flows


def test_flows_have_identities_and_verdicts():
    observed = parse_flows(
        run_hubble(world_at("d2"), "observe --since 300s --last 20 -o jsonpb").out
    )
    assert len(observed.flows) == 6 * 20
    assert all(flow.has_identities and flow.verdict == "FORWARDED" for flow in observed.flows)
    assert {flow.node for flow in observed.flows} == set(NODES)


def test_last_selects_the_oldest_flows_if_since_is_given():
    world = world_at("d2")
    oldest, newest = (
        parse_flows(run_hubble(world, f"observe {since} --last 2 -o jsonpb").out).flows
        for since in ("--since 30s", "")
    )
    start = datetime.now(UTC) - timedelta(seconds=20)
    assert all(flow.is_before(start) for flow in oldest)
    assert max(flow.time for flow in oldest) < min(flow.time for flow in newest)


def test_a_recorded_drop_is_seen_by_the_agent_of_the_destination():
    world = world_at("d2")
    dns = world.objects.select("Pod", labels={"k8s-app": "kube-dns"})[0]
    relay = world.objects.select("Pod", labels={"k8s-app": "hubble-relay"})[0]
    dns["metadata"]["namespace"] = "elsewhere"
    world.flows.record(dns, relay, "DROPPED", "POLICY_DENIED")
    (flow,) = parse_flows(
        run_hubble(world, "observe --since 60s --namespace elsewhere -o jsonpb").out
    ).flows
    assert flow.is_dropped
    assert flow.drop_reason == "POLICY_DENIED"
    assert flow.destination.pod == relay["metadata"]["name"]
    assert flow.node == relay["spec"]["nodeName"]


@pytest.mark.thorough
def test_nodes_that_are_missing_are_named_and_have_no_flows():
    world = world_at("d2", ("hubble-unavailable-node", {"nodes": ["rke-platform02"]}))
    status = parse_hubble_status(run_hubble(world, "status -o json").out)
    assert (status.connected, status.unavailable) == (5, 1)
    assert status.unavailable_names == ("rke-platform02",)
    result = run_hubble(world, "observe --since 300s --last 20 -o jsonpb")
    observed = parse_flows(result.out, result.err)
    assert observed.missing_nodes == ("rke-platform02",)
    assert "rke-platform02" not in {flow.node for flow in observed.flows}
    text_lines = run_hubble(world, "status").out.splitlines()
    assert text_lines[0].startswith("Healthcheck (via 127.0.0.1:")
    assert text_lines[3:] == [
        "Connected Nodes: 5/6",
        "Unavailable Nodes: 1",
        "  - rke-platform02",
    ]
    world.flows.unavailable_nodes.update(NODES)
    assert "Connected Nodes: 0/6" in run_hubble(world, "status").out


@pytest.mark.thorough
def test_flows_can_be_frozen_and_empty():
    world = world_at("d2", "flows-frozen", "flows-empty")
    first, second = (run_hubble(world, "status -o json").out for _ in range(2))
    assert first == second
    assert run_hubble(world, "observe --since 300s -o jsonpb").out == ""


@pytest.mark.parametrize(
    ("fault", "rc", "text"),
    [
        ("port-forward-refused", PORT_FORWARD_FAILED_STATUS, "pods is forbidden"),
        ("hubble-relay-down", 1, "error reading server preface"),
        (("vip-held-by", []), PORT_FORWARD_FAILED_STATUS, "connect: no route to host"),
        ("admin-certificate-expired", PORT_FORWARD_FAILED_STATUS, "Unauthorized"),
    ],
)
def test_faults_prevent_the_connection_to_the_relay(fault, rc, text):
    result = run_hubble(world_at("d2", fault), "status -o json")
    assert (result.rc, text in result.err) == (rc, True)


def test_the_relay_is_unreachable_without_a_port_forward():
    result = ask(world_at("d2"), OPS01, "~/bin/hubble status -o json")
    assert result.rc == 1
    assert "failed to connect to 'localhost:4245'" in result.err
    assert "dial tcp 127.0.0.1:4245: connect: connection refused" in result.err


def test_the_status_is_protojson():
    status = json.loads(run_hubble(world_at("d2"), "status -o json").out)
    assert {type(status[key]) for key in ("num_flows", "max_flows", "seen_flows")} == {str}
    assert status["num_unavailable_nodes"] == 0
    assert "unavailable_nodes" not in status
