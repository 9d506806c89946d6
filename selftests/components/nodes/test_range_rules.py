"""The host rules about the ranges of pods and Services."""

import pytest

from selftests.components.nodes.stock_hosts import addresses, routes
from selftests.components.nodes.test_host_rules import FAIL, OWN_CA, RUNNING, WARN, describe, judge


@pytest.mark.parametrize(
    ("facts", "settings", "expected"),
    [
        ({}, {"cluster-cidr": "10.43.128.0/17"}, "overlaps `service-cidr` 10.43.0.0/16"),
        ({}, {"cluster-cidr": "10.42.0.0/16,fd00:42::/56"}, ""),
        ({"addresses": addresses(eth0="10.43.0.5/24")}, {}, "overlaps its address 10.43.0.5"),
        ({"addresses": addresses(cilium_host="10.42.0.5/32")}, {}, ""),
        ({"ipv4-routes": routes(("10.42.7.0/24", "tun0"))}, {}, "its route to 10.42.7.0/24"),
        ({"ipv4-routes": routes(("10.42.7.0/24", "flannel.1"), ("10.42.0.0/26",))}, {}, ""),
        ({"ipv4-routes": routes(("0.0.0.0/1", "tun0"))}, {}, ""),
        ({"ipv4-routes": routes(("0.0.0.0/2", "tun0"))}, {}, "its route to 0.0.0.0/2"),
        ({"ipv4-routes": routes(("10.42.7.0/31", "tun0"))}, {}, "its route to 10.42.7.0/31"),
        ({"resolvers": "/etc/resolv.conf:nameserver 10.42.0.2"}, {}, "its resolver 10.42.0.2"),
        ({"resolvers": "/etc/resolv.conf:nameserver 10.42.0.2"}, None, ""),
    ],
)
def test_the_cluster_s_ranges_should_overlap_nothing(facts, settings, expected):
    observed = describe("ranges-overlap", facts, settings)
    assert expected in observed
    assert bool(observed) == bool(expected)


@pytest.mark.parametrize(
    ("interfaces", "settings", "expected"),
    [
        ({"eth0": "10.42.0.5/24"}, {}, FAIL),
        ({"eth0": "10.43.0.5/24"}, {}, FAIL),
        ({"eth1": "10.42.0.5/24"}, {"node-ip": "10.42.0.5"}, FAIL),
        ({}, {"cluster-cidr": "10.43.128.0/17"}, FAIL),
        ({"docker0": "10.42.0.1/24"}, {"cluster-cidr": "10.42.0.0/15"}, FAIL),
        ({"docker0": "10.42.0.1/24"}, {}, WARN),
        ({"eth0": "10.42.0.5/24"}, {"cni": "none"}, WARN),
        ({"eth0": "10.42.0.5/24"}, {"cni": "none", "cluster-cidr": "10.42.0.0/16"}, FAIL),
    ],
)
def test_only_the_nodes_address_and_the_service_range_stop_a_range(interfaces, settings, expected):
    facts = {"addresses": addresses(**{"eth0": "192.0.2.5/24"} | interfaces)}
    assert judge("ranges-overlap", facts, settings) == expected


def test_a_server_may_join_a_cluster_whose_own_ranges_overlap():
    settings = {"cluster-cidr": "10.43.128.0/17"}
    assert judge("ranges-overlap", {}, settings, ca_hash=OWN_CA) == WARN


@pytest.mark.parametrize(
    ("prefix", "version", "facts", "expected"),
    [
        (107, "v1.32.9", {}, FAIL),
        (108, "v1.32.9", {}, ""),
        (107, "v1.33.0", {}, WARN),
        (108, "v1.33.0", {}, ""),
        (107, "v1.34.0", {}, ""),
        (107, "", {}, WARN),
        (107, "", RUNNING, ""),
    ],
)
def test_a_large_ipv6_service_range_fails_in_older_releases(prefix, version, facts, expected):
    settings = {"service-cidr": f"10.43.0.0/16,fd00:43::/{prefix}"}
    assert judge("ipv6-range", facts, settings, version=version) == expected
