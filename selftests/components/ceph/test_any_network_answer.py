"""Whatever gateway and nodes tell of their ways is read or refused, and judged without error."""

import json
from contextlib import suppress

from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.components.ceph.network.address_conflicts import parse_arping
from rke2_acceptance.components.ceph.network.ceph_routing import parse_routing_variables
from rke2_acceptance.components.ceph.network.gateway_routes import (
    check_gateway_routes,
    check_no_ceph_network_overlap,
)
from rke2_acceptance.components.ceph.network.routes import (
    HostRoutes,
    parse_interfaces,
    parse_routes,
    parse_single_route,
)
from rke2_acceptance.components.ceph.network.rp_filter import (
    parse_drop_counter,
    parse_rp_filter_settings,
)
from rke2_acceptance.queries.results import ParseError
from selftests.components.ceph.test_network_verdicts import CLUSTER, FLIP, INTERFACES, MONITOR, OWN
from selftests.components.damage import VALUES, AnyAnswer, quick
from selftests.components.deciding import verdict_of

GATEWAY = [
    {"dst": "default", "gateway": "203.0.113.1", "dev": "eth1", "flags": []},
    {"dst": "10.72.0.0/23", "dev": "eth0", "scope": "link", "prefsrc": "10.72.0.2", "flags": []},
    {"dst": "192.168.96.0/20", "dev": "eth2", "scope": "link", "prefsrc": str(OWN), "flags": []},
    {"type": "unreachable", "dst": "192.168.128.0/24", "flags": ["dead"]},
    {"dst": "198.51.100.0/24", "nexthops": [{"gateway": "10.72.0.9", "dev": "eth0", "flags": []}]},
]
NODE = [
    {"dst": "default", "gateway": "10.72.0.2", "dev": "eth0", "flags": []},
    {"dst": "10.64.1.0/24", "gateway": "10.64.1.5", "dev": "cilium_host", "flags": []},
]
WAY = [{"dst": str(MONITOR), "gateway": "10.72.0.2", "dev": "eth0", "prefsrc": "10.72.0.21"}]
ADDRESSES = [
    {},
    {"ifname": "eth0", "flags": ["UP"], "addr_info": [{"local": "10.72.0.2", "prefixlen": 23}]},
]
NETSTAT = "TcpExt: SyncookiesSent IPReversePathFilter\nTcpExt: 0 7\nIpExt: InNoRoutes\nIpExt: 0\n"
FILTERS = "net.ipv4.conf.all.rp_filter = 2\nnet.ipv4.conf.eth0.rp_filter = 1\n"
ARPING = "Unicast reply from 192.168.96.31 [BC:24:11:00:00:01] 0.6ms\nReceived 1 response(s)\n"
SWITCH = "natgw_ceph_routing_enabled: true\nnatgw_ceph_address: 192.168.96.31  # VLAN 2\n"


def judged(gateway, node, way):
    """The verdicts on F1.gw and F1.f with these tables and this way."""
    addresses = [MONITOR, *(each.address for each in CLUSTER.nodes)]
    ways = dict.fromkeys(addresses, parse_single_route(way))
    own = HostRoutes("wetopi-natgw01", parse_routes(gateway), ways)
    others = [HostRoutes(each.name, parse_routes(node), ways) for each in CLUSTER.nodes]
    flip = FLIP
    return (
        verdict_of(lambda: check_gateway_routes(own, INTERFACES, flip, CLUSTER)),
        verdict_of(lambda: check_no_ceph_network_overlap(others, own, INTERFACES, CLUSTER)),
    )


SAMPLES = {
    "gateway": (lambda text: judged(text, json.dumps(NODE), json.dumps(WAY)), json.dumps(GATEWAY)),
    "node": (lambda text: judged(json.dumps(GATEWAY), text, json.dumps(WAY)), json.dumps(NODE)),
    "way": (lambda text: judged(json.dumps(GATEWAY), json.dumps(NODE), text), json.dumps(WAY)),
    "interfaces": (parse_interfaces, json.dumps(ADDRESSES)),
    "netstat": (parse_drop_counter, NETSTAT),
    "filters": (lambda text: parse_rp_filter_settings(text).get_effective_value("eth0"), FILTERS),
    "arping": (parse_arping, ARPING),
    "switch": (parse_routing_variables, SWITCH),
}


def test_every_sample_is_understood():
    for read, text in SAMPLES.values():
        read(text)
    assert judged(*(json.dumps(each) for each in (GATEWAY, NODE, WAY))) == ("FAIL", "PASS")


class TestAnyAnswer(AnyAnswer):
    samples = SAMPLES


@quick
@given(networks=st.lists(st.sampled_from(["192.168.96.0/20", "192.168.0.0/16", "192.168.97.5"])))
def test_no_route_into_cephs_network_is_passed_over(networks):
    """Whatever its length: one that is not the gateway's leg, and not through it, is found."""
    routes = [*NODE, *({"dst": each, "dev": "docker0", "flags": []} for each in networks)]
    found = judged(json.dumps(GATEWAY), json.dumps(routes), json.dumps(WAY))
    assert found[1] == ("FAIL" if networks else "PASS")


@quick
@given(value=VALUES)
def test_a_counter_is_a_number_or_nothing(value):
    with suppress(ParseError):
        assert parse_drop_counter(NETSTAT.replace(" 7", f" {value}")) >= 0
