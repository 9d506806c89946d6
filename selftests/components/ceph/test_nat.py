"""Tests of F1.nat: which NAT rules are limited to the WAN, in the JSON format of nft 1.0.6."""

import json

import pytest

from rke2_acceptance.cluster.queries.host.iproute import parse_next_hops
from rke2_acceptance.cluster.queries.results import Unknown
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.ceph.network.firewall import check_nat_limited_to_wan
from rke2_acceptance.components.ceph.network.nftables import parse_ruleset
from rke2_acceptance.components.ceph.network.routes import HostRoutes
from selftests.components.ceph.test_forwarding import (
    CLUSTER,
    DADDR,
    LAN,
    SADDR,
    TCP_DPORT,
    match,
    target,
)
from selftests.components.ceph.verdicts import get_verdict_or_warning


def nat(*rules, more=()):
    table = {"family": "ip", "table": "wetopi_nat"}
    base = {"type": "nat", "hook": "postrouting", "prio": 100, "policy": "accept"}
    chain = {"chain": table | {"name": "postrouting"} | base}
    entries = [{"metainfo": {}}, chain, *more]
    entries += [{"rule": table | {"chain": "postrouting", "expr": rule}} for rule in rules]
    return parse_ruleset(json.dumps({"nftables": entries}))


WAN = match({"meta": {"key": "oifname"}}, "eth1")
MASQUERADE = {"masquerade": None}
INNER = {"chain": {"family": "ip", "table": "wetopi_nat", "name": "inner"}}
IN_INNER = {"rule": {"family": "ip", "table": "wetopi_nat", "chain": "inner", "expr": [MASQUERADE]}}
TO_INNER = {"jump": {"target": "inner"}}
OIFNAME, IIFNAME = ({"meta": {"key": key}} for key in ("oifname", "iifname"))
NAT_TABLE = {"family": "ip", "table": "wetopi_nat"}
WANS = {"set": NAT_TABLE | {"name": "wans", "type": "ifname", "elem": ["eth1"]}}
SNATS = {"map": {"key": SADDR, "data": "@snats"}}
TOGETHER = {"concat": [SADDR, OIFNAME]}
NETMAP = {"family": "ip", "addr": {"map": {"key": SADDR, "data": {"set": []}}}, "flags": "netmap"}
COUNTER = {"counter": {"packets": 0, "bytes": 0}}
COMMENT = {"xt": {"type": "match", "name": "comment"}}


def vmap(key, *pairs):
    return {"vmap": {"key": key, "data": {"set": [*pairs]}}}


def dispatch(*pairs):
    """Return a named verdict map and the inner chain that it may jump to."""
    named_map = {"map": NAT_TABLE | {"name": "disp", "map": "verdict", "elem": [*pairs]}}
    return [INNER, IN_INNER, named_map]


BY_MAP = {"vmap": {"key": OIFNAME, "data": "@disp"}}


def inward(*statements):
    """Return a prerouting chain with one rule."""
    base = {"name": "pre", "type": "nat", "hook": "prerouting", "prio": -100, "policy": "accept"}
    return [
        {"chain": NAT_TABLE | base},
        {"rule": NAT_TABLE | {"chain": "pre", "expr": [*statements]}},
    ]


FROM_WAN = match(IIFNAME, "eth1")
TO_PORT = {"dnat": {"addr": "10.72.0.5"}}
INET = {"family": "inet", "table": "mangle"}
MARKS = [
    {"chain": INET | {"name": "fwd", "type": "filter", "hook": "forward", "prio": -150}},
    {"rule": INET | {"chain": "fwd", "expr": [target("CONNMARK")]}},
]
IPV6_TABLE = {"family": "ip6", "table": "nat6"}
IPV6_MASQUERADE = [
    {"chain": IPV6_TABLE | {"name": "post", "type": "nat", "hook": "postrouting", "prio": 100}},
    {"rule": IPV6_TABLE | {"chain": "post", "expr": [MASQUERADE]}},
]


@pytest.mark.parametrize(
    ("rules", "verdict"),
    [
        (nat([match(SADDR, LAN), WAN, MASQUERADE]), "PASS"),
        (nat([match({"meta": {"key": "oifname"}}, {"set": ["eth1"]}), MASQUERADE]), "PASS"),
        (nat([WAN, TO_INNER], more=[INNER, IN_INNER]), "PASS"),
        (nat([WAN, MASQUERADE], [match(SADDR, LAN), MASQUERADE]), "FAIL"),
        (nat([WAN, MASQUERADE], [{"snat": {"addr": "10.72.0.2"}}]), "FAIL"),
        (nat([match({"meta": {"key": "oifname"}}, "eth0", "!="), MASQUERADE]), "FAIL"),
        (nat([match({"meta": {"key": "oifname"}}, {"set": ["eth1", "eth2"]}), MASQUERADE]), "FAIL"),
        (nat([TO_INNER], more=[INNER, IN_INNER]), "FAIL"),
        (nat([WAN, MASQUERADE], [{"xt": {"type": "target", "name": "MASQUERADE"}}]), "FAIL"),
        (nat(), "FAIL"),
        (nat([match({"meta": {"key": "oifname"}}, "@wan"), MASQUERADE]), "UNKNOWN"),
        (nat([match({"meta": {"key": "oif"}}, "eth1"), COUNTER, MASQUERADE]), "PASS"),
        (nat([match(OIFNAME, "@wans"), {"snat": {"addr": SNATS}}], more=[WANS]), "PASS"),
        (nat([match(OIFNAME, "eth*"), {"masquerade": {"flags": "random"}}]), "FAIL"),
        (nat([match(IIFNAME, "eth1"), MASQUERADE]), "FAIL"),
        (nat([WAN, MASQUERADE], [{"snat": NETMAP}]), "FAIL"),
        (nat([match({"fib": {"result": "type", "flags": ["daddr"]}}, "local"), MASQUERADE]),
         "FAIL"),
        # Concatenated fields.
        (nat([match(TOGETHER, {"set": [{"concat": [LAN, "eth1"]}]}), MASQUERADE]), "PASS"),
        (nat([match(TOGETHER, {"set": [{"concat": [LAN, nic]} for nic in ("eth1", "eth2")]}),
              MASQUERADE]), "FAIL"),
        (nat([match(TOGETHER, "@nowhere"), MASQUERADE]), "UNKNOWN"),
        # With a map, the interfaces of the entries that jump to the chain decide.
        (nat([vmap(OIFNAME, ["eth1", TO_INNER])], more=[INNER, IN_INNER]), "PASS"),
        (nat([vmap(OIFNAME, ["eth1", TO_INNER], ["eth2", TO_INNER])], more=[INNER, IN_INNER]),
         "FAIL"),
        (nat([vmap(OIFNAME, ["eth1", {"accept": None}], ["eth2", TO_INNER])],
             more=[INNER, IN_INNER]), "FAIL"),
        (nat([vmap(IIFNAME, ["eth0", TO_INNER])], more=[INNER, IN_INNER]), "FAIL"),
        (nat([WAN, vmap(IIFNAME, ["eth0", TO_INNER])], more=[INNER, IN_INNER]), "PASS"),
        (nat([BY_MAP], more=dispatch(["eth1", TO_INNER])), "PASS"),
        (nat([BY_MAP], more=dispatch(["eth0", TO_INNER], ["eth1", {"accept": None}])), "FAIL"),
        (nat([WAN, MASQUERADE], [BY_MAP], more=[INNER, IN_INNER]), "UNKNOWN"),
        # A chain whose name is a prefix of another chain's name.
        (nat([WAN, MASQUERADE], [{"jump": {"target": "inner2"}}], more=[INNER, IN_INNER]), "PASS"),
        # Only newer nft versions report what an iptables rule does.
        (nat([WAN, COUNTER, target("MASQUERADE")]), "PASS"),
        (nat([match(SADDR, LAN), COMMENT, COUNTER, target("MASQUERADE")]), "FAIL"),
        (nat([WAN, MASQUERADE], [COUNTER, target("NETMAP")]), "FAIL"),
        (nat([WAN, MASQUERADE], [COUNTER, target("SAME")]), "UNKNOWN"),
        (nat([WAN, target("SAME")]), "PASS"),
        (nat([WAN, MASQUERADE], [COUNTER, {"xt": None}]), "UNKNOWN"),
        (nat([WAN, MASQUERADE], [COUNTER, target("LOG")]), "PASS"),
        (nat([WAN, MASQUERADE], more=MARKS), "PASS"),
        # Inbound NAT must be limited by the input interface.
        (nat([WAN, MASQUERADE], more=inward(FROM_WAN, TO_PORT)), "PASS"),
        (nat([WAN, MASQUERADE], more=inward(FROM_WAN, target("REDIRECT"))), "PASS"),
        (nat([WAN, MASQUERADE], more=inward(TO_PORT)), "FAIL"),
        (nat([WAN, MASQUERADE], more=inward(WAN, TO_PORT)), "FAIL"),
        (nat([WAN, MASQUERADE], more=inward(target("NETMAP"))), "FAIL"),
        # The nodes' addresses are IPv4, so IPv6 rules are ignored.
        (nat([WAN, MASQUERADE], more=IPV6_MASQUERADE), "PASS"),
    ],
)  # fmt: skip
def test_nat(rules, verdict):
    table = parse_next_hops('[{"dst":"default","gateway":"203.0.113.1","dev":"eth1","flags":[]}]')
    host_routes = HostRoutes("wetopi-natgw01", table, {})
    assert (
        get_verdict_or_warning(lambda: check_nat_limited_to_wan(rules, host_routes, CLUSTER))
        == verdict
    )


def test_nat_is_inconclusive_without_exactly_one_wan():
    multipath = (
        '[{"dst":"default","flags":[],"nexthops":['
        '{"gateway":"203.0.113.1","dev":"eth1","weight":1,"flags":[]},'
        '{"gateway":"203.0.113.9","dev":"eth3","weight":1,"flags":[]}]}]'
    )
    for table in ((), parse_next_hops(multipath), Unknown("nobody there")):
        host_routes = HostRoutes("wetopi-natgw01", table, {})
        with pytest.raises(InconclusiveError):
            check_nat_limited_to_wan(nat([WAN, MASQUERADE]), host_routes, CLUSTER)


@pytest.mark.parametrize(
    ("device", "routes"),
    [
        ("eth2", ""),
        ("eth4", ',{"dst":"192.168.96.0/20","dev":"eth4","flags":[]}'),
        ("eth0", ',{"dst":"10.72.0.0/23","dev":"eth0","flags":[]}'),
    ],
)
def test_an_interface_to_the_nodes_or_ceph_is_not_the_wan(device, routes):
    default = f'{{"dst":"default","gateway":"192.0.2.1","dev":"{device}","flags":[]}}'
    host_routes = HostRoutes("wetopi-natgw01", parse_next_hops(f"[{default}{routes}]"), {})
    with pytest.raises(InconclusiveError, match=f"uses {device}, which leads to"):
        check_nat_limited_to_wan(nat([match(OIFNAME, device), MASQUERADE]), host_routes, CLUSTER)


def other_table(*statements):
    """Return a postrouting chain with one rule, in a table that the role does not render."""
    table = {"family": "ip", "table": "nat"}
    return [
        {"chain": table | {"name": "post", "type": "nat", "hook": "postrouting"}},
        {"rule": table | {"chain": "post", "expr": [*statements]}},
    ]


FROM_DOCKER = match(SADDR, {"prefix": {"addr": "172.17.0.0", "len": 16}})
TO_LOCAL = match({"fib": {"result": "type", "flags": ["daddr"]}}, "local")
ROUTES_WITH_STANDBY = [
    {"dst": "default", "gateway": "203.0.113.1", "dev": "eth1"},
    {"dst": "default", "gateway": "192.0.2.1", "dev": "eth3", "metric": 100},
    {"dst": "default", "gateway": "192.168.96.1", "dev": "eth2", "metric": 200},
    {"dst": "10.72.0.0/23", "dev": "eth0"},
]


def check_with_standby(rules):
    host_routes = HostRoutes("wetopi-natgw01", parse_next_hops(json.dumps(ROUTES_WITH_STANDBY)), {})
    return get_verdict_or_warning(lambda: check_nat_limited_to_wan(rules, host_routes, CLUSTER))


@pytest.mark.parametrize(
    ("more", "verdict"),
    [
        (other_table(match(OIFNAME, "eth3"), MASQUERADE), "PASS"),
        (other_table(match(OIFNAME, "eth2"), MASQUERADE), "FAIL"),
        (other_table(FROM_DOCKER, target("MASQUERADE")), "WARN"),
        (other_table(match(IIFNAME, "wg0"), MASQUERADE), "WARN"),
        (other_table(match(IIFNAME, "eth0"), MASQUERADE), "FAIL"),
        (other_table(match(SADDR, "10.72.0.43"), MASQUERADE), "FAIL"),
        (inward(match(DADDR, "203.0.113.31"), TO_PORT), "WARN"),
        (inward(match(DADDR, "192.168.96.21"), TO_PORT), "FAIL"),
        (inward(TO_LOCAL, TO_PORT), "WARN"),
        (inward(match(TCP_DPORT, 443), TO_PORT), "WARN"),
        (inward(match(TCP_DPORT, 6900), TO_PORT), "FAIL"),
        (inward(match(OIFNAME, "eth2", "!="), TO_PORT), "FAIL"),
    ],
)
def test_other_nat_fails_only_if_it_may_match_cephs_traffic(more, verdict):
    assert check_with_standby(nat([WAN, MASQUERADE], more=more)) == verdict


def test_the_roles_own_source_nat_must_exist_and_name_the_wan():
    assert check_with_standby(nat([WAN, MASQUERADE], [FROM_DOCKER, MASQUERADE])) == "FAIL"
    assert check_with_standby(nat(more=other_table(FROM_DOCKER, MASQUERADE))) == "FAIL"
    assert check_with_standby(nat(more=inward(FROM_WAN, TO_PORT))) == "FAIL"


@pytest.mark.parametrize(("devices", "verdict"), [(["eth3"], "FAIL"), (["eth1", "eth3"], "PASS")])
def test_nat_on_the_standby_uplink_alone_is_not_enough(devices, verdict):
    assert check_with_standby(nat([match(OIFNAME, {"set": devices}), MASQUERADE])) == verdict
