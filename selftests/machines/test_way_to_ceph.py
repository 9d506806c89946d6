"""Tests that the gateway, the monitor and the routing variables match the runbook."""

import pytest

from machines import ceph_routing, container, gateway, monitors, network, render, topology
from machines.dirs import PROJECT_ROOT
from machines.errors import LabError
from machines.expectations import (
    CEPH_ROUTING_SELECTION,
    EXPECTED_BEFORE_ROUTING,
    GATES_AFTER_ROUTING,
    GATES_BEFORE_ROUTING,
)
from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.common.findings.attestations import Attestation
from rke2_acceptance.components.ceph.network.address_conflicts import get_attested_address
from selftests.components.ceph.routing_files import parse_routing_variables

REAL = load_inventory(PROJECT_ROOT / "inventories" / "wetopi.yaml")


def test_nodes_and_ceph_route_through_the_gateway():
    nodes = (*topology.CONTROL_PLANES, *topology.WORKERS)
    assert all(" default@10.72.0.2\n" in render.render_interfaces(node) for node in nodes)
    assert render.render_interfaces(topology.GATEWAY) == (
        "host0 eth0 10.72.0.2/23\nwan0 eth1 192.0.2.31/24 default@192.0.2.1\n"
    )
    assert render.render_interfaces(topology.MONITOR) == (
        "host0 eth0 192.168.96.10/20 10.72.0.0/23@192.168.96.31\n"
    )
    assert "default" not in render.render_interfaces(topology.BASTION)


def test_each_machine_is_attached_to_the_bridge_of_its_network():
    assert (
        network.get_bridge(topology.GATEWAY)
        == network.get_bridge(topology.BASTION)
        == network.LAN_BRIDGE
    )
    assert network.get_bridge(topology.MONITOR) == network.CEPH_BRIDGE


@pytest.mark.parametrize("ceph", [False, True])
def test_only_wan_traffic_is_masqueraded(ceph):
    rules = gateway.render_ruleset(route_to_ceph=ceph)
    assert [line.strip() for line in rules.splitlines() if "masquerade" in line] == [
        'ip saddr 10.72.0.0/23 oifname "eth1" masquerade'
    ]
    assert "policy drop" in rules


def test_ceph_is_accepted_both_ways_only_after_the_flip():
    rules = gateway.render_ruleset(route_to_ceph=True)
    assert "elements = { 192.168.96.0/20 }" in rules
    assert 'oifname "eth2" ip saddr 10.72.0.0/23 ip daddr @ceph_net accept' in rules
    assert 'iifname "eth2" oifname "eth0" ip saddr @ceph_net' in rules
    assert "ceph" not in gateway.render_ruleset(route_to_ceph=False)
    assert "eth2" not in gateway.render_ruleset(route_to_ceph=False)


def test_the_gateway_forwards_with_a_strict_filter():
    assert "net.ipv4.ip_forward = 1\n" in gateway.render_sysctls()
    assert "net.ipv4.conf.all.rp_filter = 1\n" in gateway.render_sysctls()


def test_the_monitor_speaks_both_messengers():
    assert REAL.ceph is not None
    assert (topology.MONITOR.address,) == REAL.ceph.monitors
    assert REAL.ceph.ports == topology.CEPH_PORTS
    hosts = "mon host = [v2:192.168.96.10:3300,v1:192.168.96.10:6789]\n"
    assert hosts in monitors.render_ceph_conf("an-id")


@pytest.mark.parametrize(
    ("banners", "problem_count"),
    [
        (("ceph v2", "ceph v0"), 0),
        (("ceph v2", ""), 1),
        (("ceph v0", "ceph v2"), 2),
        (("", ""), 2),
    ],
)
def test_the_monitor_is_checked_by_its_banners(banners, problem_count, monkeypatch):
    by_port = dict(zip(topology.CEPH_PORTS, banners, strict=True))
    monkeypatch.setattr(monitors, "_read_banner", by_port.get)
    monkeypatch.setattr(container.Container, "is_running", property(lambda _: True))
    assert len(monitors.check_monitor_healthy()) == problem_count


def test_the_suite_parses_the_routing_variables():
    before, after = (
        parse_routing_variables(ceph_routing.render_group_vars(routing_enabled=on))
        for on in (False, True)
    )
    assert (before.enabled, before.address) == (False, None)
    assert (after.enabled, after.address) == (True, topology.CEPH_GATEWAY.ip)


def test_the_attestation_names_the_gateway_address():
    texts = [
        option.partition("=")[2].partition("=")
        for option in CEPH_ROUTING_SELECTION
        if "--attest" in option
    ]
    attestations = {gate: text for gate, _, text in texts}
    assert set(attestations) == {"F1.a", "F1.b"}
    statement = Attestation("F1.a", attestations["F1.a"], "Lab", "2026-12-01T00:00:00Z")
    assert get_attested_address(statement, REAL) == topology.CEPH_GATEWAY.ip


def test_before_the_flip_every_gate_of_f1_is_expected():
    assert set(EXPECTED_BEFORE_ROUTING.gates) == {*GATES_BEFORE_ROUTING, *GATES_AFTER_ROUTING}
    assert all(EXPECTED_BEFORE_ROUTING.gates[gate] == {"BLOCKED"} for gate in GATES_AFTER_ROUTING)


def test_the_monitor_is_a_machine_of_phase_f_alone():
    assert topology.MONITOR not in topology.list_running_machines(topology.Phase.D)
    assert topology.MONITOR in topology.list_running_machines(topology.Phase.F)
    assert topology.get_machine("ceph-mon01") == topology.MONITOR
    with pytest.raises(LabError, match="ceph-mon01"):
        topology.get_machine("nobody")
