"""Any routing output from the gateway or a node is either rejected or gets a verdict."""

import json
from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.cluster.queries.host.iproute import parse_next_hops
from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.components.ceph.network.address_conflicts import parse_arping
from rke2_acceptance.components.ceph.network.ping import (
    parse_drop_counter,
    parse_rp_filter_settings,
)
from rke2_acceptance.components.ceph.network.routes import (
    HostRoutes,
    check_gateway_routes,
    check_no_ceph_network_overlap,
    parse_interfaces,
    parse_single_route,
)
from selftests.components.ceph.routing_files import parse_routing_variables
from selftests.components.ceph.test_network_verdicts import (
    CEPH_ADDRESS,
    CLUSTER,
    INTERFACES,
    MONITOR,
    ROUTING,
)
from selftests.components.fuzzing import VALUES, ParserFuzzTests, quick
from selftests.components.gate_runner import get_check_verdict

GATEWAY = [
    {"dst": "default", "gateway": "203.0.113.1", "dev": "eth1", "flags": []},
    {"dst": "10.72.0.0/23", "dev": "eth0", "scope": "link", "prefsrc": "10.72.0.2", "flags": []},
    {
        "dst": "192.168.96.0/20",
        "dev": "eth2",
        "scope": "link",
        "prefsrc": str(CEPH_ADDRESS),
        "flags": [],
    },
    {"type": "unreachable", "dst": "192.168.128.0/24", "flags": ["dead"]},
    {"dst": "198.51.100.0/24", "nexthops": [{"gateway": "10.72.0.9", "dev": "eth0", "flags": []}]},
]
NODE = [
    {"dst": "default", "gateway": "10.72.0.2", "dev": "eth0", "flags": []},
    {"dst": "10.64.1.0/24", "gateway": "10.64.1.5", "dev": "cilium_host", "flags": []},
]
LOOKUP = [{"dst": str(MONITOR), "gateway": "10.72.0.2", "dev": "eth0", "prefsrc": "10.72.0.21"}]
ADDRESSES = [
    {},
    {"ifname": "eth0", "flags": ["UP"], "addr_info": [{"local": "10.72.0.2", "prefixlen": 23}]},
]
NETSTAT = "TcpExt: SyncookiesSent IPReversePathFilter\nTcpExt: 0 7\nIpExt: InNoRoutes\nIpExt: 0\n"
FILTERS = "net.ipv4.conf.all.rp_filter = 2\nnet.ipv4.conf.eth0.rp_filter = 1\n"
ARPING = "Unicast reply from 192.168.96.31 [BC:24:11:00:00:01] 0.6ms\nReceived 1 response(s)\n"
ROUTING_VARIABLES = (
    "natgw_ceph_routing_enabled: true\nnatgw_ceph_address: 192.168.96.31  # VLAN 2\n"
)


def get_verdicts(gateway, node, lookup):
    """Return the verdicts of F1.gw and F1.f for these routing tables and this route lookup."""
    addresses = [MONITOR, *(host.address for host in CLUSTER.nodes)]
    lookups = dict.fromkeys(addresses, parse_single_route(lookup))
    gateway_routes = HostRoutes("wetopi-natgw01", parse_next_hops(gateway), lookups)
    node_routes = [HostRoutes(host.name, parse_next_hops(node), lookups) for host in CLUSTER.nodes]
    routing = ROUTING
    return (
        get_check_verdict(
            lambda: check_gateway_routes(gateway_routes, INTERFACES, routing, CLUSTER)
        ),
        get_check_verdict(
            lambda: check_no_ceph_network_overlap(node_routes, gateway_routes, INTERFACES, CLUSTER)
        ),
    )


SAMPLES = {
    "gateway": (
        lambda text: get_verdicts(text, json.dumps(NODE), json.dumps(LOOKUP)),
        json.dumps(GATEWAY),
    ),
    "node": (
        lambda text: get_verdicts(json.dumps(GATEWAY), text, json.dumps(LOOKUP)),
        json.dumps(NODE),
    ),
    "way": (
        lambda text: get_verdicts(json.dumps(GATEWAY), json.dumps(NODE), text),
        json.dumps(LOOKUP),
    ),
    "interfaces": (parse_interfaces, json.dumps(ADDRESSES)),
    "netstat": (parse_drop_counter, NETSTAT),
    "filters": (lambda text: parse_rp_filter_settings(text).get_effective_value("eth0"), FILTERS),
    "arping": (parse_arping, ARPING),
    "switch": (parse_routing_variables, ROUTING_VARIABLES),
}


def test_every_sample_is_parsed():
    for read, text in SAMPLES.values():
        read(text)
    assert get_verdicts(*(json.dumps(sample) for sample in (GATEWAY, NODE, LOOKUP))) == (
        "FAIL",
        "PASS",
    )


class TestAnyAnswer(ParserFuzzTests):
    samples = SAMPLES


@pytest.mark.thorough
@quick
@given(networks=st.lists(st.sampled_from(["192.168.96.0/20", "192.168.0.0/16", "192.168.97.5"])))
def test_every_route_into_the_ceph_network_is_reported(networks):
    """A route of any prefix length is reported unless it uses the gateway or its Ceph NIC."""
    routes = [*NODE, *({"dst": network, "dev": "docker0", "flags": []} for network in networks)]
    verdicts = get_verdicts(json.dumps(GATEWAY), json.dumps(routes), json.dumps(LOOKUP))
    assert verdicts[1] == ("FAIL" if networks else "PASS")


@quick
@given(value=VALUES)
def test_a_counter_is_a_number_or_is_rejected(value):
    with suppress(ParseError):
        assert parse_drop_counter(NETSTAT.replace(" 7", f" {value}")) >= 0
