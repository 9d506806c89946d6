"""Tests of the network parsers, with measured output and with arbitrary input."""

import json
from contextlib import suppress
from ipaddress import IPv4Address

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from rke2_acceptance.cluster.queries.host.iproute import parse_next_hops
from rke2_acceptance.cluster.queries.host.tcp import TcpResult
from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.components.ceph.network.address_conflicts import parse_arping
from rke2_acceptance.components.ceph.network.ceph_routing import (
    RoutingVariables,
)
from rke2_acceptance.components.ceph.network.hops import parse_tracepath, parse_traceroute
from rke2_acceptance.components.ceph.network.nftables import parse_ruleset
from rke2_acceptance.components.ceph.network.ping import (
    parse_drop_counter,
    parse_rp_filter_settings,
)
from rke2_acceptance.components.ceph.network.routes import (
    parse_interfaces,
    parse_single_route,
)
from rke2_acceptance.components.ceph.network.tcp_probe import parse_bash_probe, parse_nc_probe
from rke2_acceptance.components.ceph.tofu_plan import parse_tofu_plan
from rke2_acceptance.lab.components.ceph import tofu
from selftests.components.ceph.routing_files import parse_routing_variables
from selftests.lab.world import world_at

PARSERS = [
    parse_drop_counter,
    parse_interfaces,
    parse_tofu_plan,
    parse_arping,
    parse_next_hops,
    parse_ruleset,
    parse_routing_variables,
    parse_tracepath,
    parse_traceroute,
    parse_single_route,
    parse_rp_filter_settings,
]
LINES = st.lists(
    st.one_of(
        st.text(max_size=30),
        st.sampled_from(
            [
                " 1  10.72.0.2  0.2 ms !H",
                " 2  * * *",
                "TcpExt: IPReversePathFilter",
                "TcpExt: 7",
                "Received 1 response(s)",
                "natgw_ceph_address: 192.168.96.31",
                "natgw_ceph_routing_enabled: true",
                "net.ipv4.conf.all.rp_filter = 1",
            ]
        ),
    ),
    max_size=5,
).map("\n".join)
DOCUMENTS = st.recursive(
    st.none() | st.booleans() | st.integers() | st.text(max_size=8),
    lambda inner: (
        st.lists(inner, max_size=3)
        | st.dictionaries(
            st.sampled_from(
                [
                    "nftables",
                    "metainfo",
                    "chain",
                    "rule",
                    "set",
                    "expr",
                    "dst",
                    "dev",
                    "addr_info",
                    "format_version",
                    "planned_values",
                    "resource_changes",
                    "change",
                    "actions",
                ]
            ),
            inner,
            max_size=4,
        )
    ),
    max_leaves=12,
).map(json.dumps)


@pytest.mark.thorough
@pytest.mark.parametrize("parse", PARSERS)
@settings(max_examples=60, deadline=None)
@given(text=LINES | DOCUMENTS)
def test_any_text_is_parsed_or_rejected(parse, text):
    with suppress(ParseError):
        parse(text)


@pytest.mark.parametrize(
    ("rc", "stderr", "expected"),
    [
        (0, "Connection to 192.168.96.10 3300 port [tcp/*] succeeded!", TcpResult.OPEN),
        (0, "Connection to mon (192.168.96.10) 3300 port [tcp/ceph] succeeded!", TcpResult.OPEN),
        (
            0,
            "Ncat: Version 7.93\nNcat: Connected to 192.168.96.10:3300.\nNcat: 0 bytes",
            TcpResult.OPEN,
        ),
        (
            0,
            "x: inverse host lookup failed: y\n(UNKNOWN) [192.168.96.10] 3300 (?) open",
            TcpResult.OPEN,
        ),
        (0, "", None),
        (
            1,
            "nc: connect to 192.168.96.10 port 6789 (tcp) failed: Connection refused",
            TcpResult.REFUSED,
        ),
        (1, "(UNKNOWN) [192.168.96.10] 6789 (?) : Connection refused", TcpResult.REFUSED),
        (
            1,
            "nc: connect to x port 1 (tcp) timed out: Operation now in progress",
            TcpResult.TIMED_OUT,
        ),
        (1, "Ncat: TIMEOUT.", TcpResult.TIMED_OUT),
        (1, "Ncat: No route to host.", TcpResult.NO_ROUTE),
        (1, "nc: invalid option -- 'v'\nBusyBox v1.35.0 multi-call binary.", None),
        (127, "bash: nc: command not found", None),
    ],
)
def test_each_kind_of_nc(rc, stderr, expected):
    assert parse_nc_probe(rc, stderr) is expected


@pytest.mark.parametrize(
    ("rc", "stdout", "stderr", "expected"),
    [
        (0, "OK\n", "", TcpResult.OPEN),
        (0, "", "", None),
        (1, "", "bash: connect: Connection refused\nbash: line 1: /dev/tcp/x/1", TcpResult.REFUSED),
        (124, "", "", TcpResult.TIMED_OUT),
        (1, "", "bash: connect: No route to host", TcpResult.NO_ROUTE),
        (1, "", "bash: /dev/tcp/x/1: No such file or directory", None),
    ],
)
def test_bash(rc, stdout, stderr, expected):
    assert parse_bash_probe(rc, stdout, stderr) is expected


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("", RoutingVariables(enabled=False, address=None)),
        ((
'natgw_ceph_routing_enabled: false\nnatgw_ceph_address: ""'
), RoutingVariables(False, None)),
        ("natgw_ceph_routing_enabled: yes # flip", RoutingVariables(True, None)),
        ("natgw_ceph_routing_enabled: true\nnatgw_ceph_address: 192.168.96.31/20  # VLAN 2",
         RoutingVariables(True, IPv4Address("192.168.96.31"))),
        ("natgw_ceph_routing_enabled: 'True'\nnatgw_ceph_address: '192.168.96.31'",
         RoutingVariables(True, IPv4Address("192.168.96.31"))),
        ("natgw_ceph_routing_enabled: true\nnatgw_ceph_routing_enabled: false",
         RoutingVariables(False, None)),
        ("\ufeff'natgw_ceph_routing_enabled':\r\n  true\r\nkey: !vault |\r\n  x\r\n",
         RoutingVariables(True, None)),
        ('{"natgw_ceph_routing_enabled": true, "natgw_ceph_address": null}',
         RoutingVariables(True, None)),
        ("a: &a {natgw_ceph_routing_enabled: on}\n<<: *a", RoutingVariables(True, None)),
        ("natgw_ceph_routing_enabled: no\n<<: {natgw_ceph_routing_enabled: on}",
         RoutingVariables(False, None)),
        ('natgw_ceph_routing_enabled: "{{ x }}"', None),
        ("natgw_ceph_address: eth2", None),
    ],
)  # fmt: skip
def test_routing_variables(text, expected):
    if expected is None:
        with pytest.raises(ParseError):
            parse_routing_variables(text)
    else:
        assert parse_routing_variables(text) == expected


def test_a_route_of_each_kind():
    text = (
        '[{"dst":"default","gateway":"10.72.0.2","dev":"eth0","flags":[]},'
        '{"type":"unreachable","dst":"192.168.97.0/24","flags":[]},'
        '{"dst":"192.168.96.10","dev":"eth2","scope":"link","flags":["linkdown"]}]'
    )
    first, second, third = parse_next_hops(text)
    assert first.is_default
    assert (second.kind, second.device) == ("unreachable", "")
    assert str(third) == "192.168.96.10/32 dev eth2 linkdown"
    assert parse_next_hops("") == ()


def test_interface_names_are_sanitized():
    (route,) = parse_next_hops(
        '[{"dst":"192.168.96.10","dev":"eth\\u001b[2J\\n","type":"\\u0007"}]'
    )
    assert str(route) == r"\x07 192.168.96.10/32 dev eth\x1b[2J\n"


def test_a_missing_interface_does_not_hide_the_others():
    filter_settings = parse_rp_filter_settings(
        "net.ipv4.conf.all.rp_filter = 2\nnet.ipv4.conf.eth0.rp_filter = 1\n"
    )
    assert (
        filter_settings.get_effective_value("eth0"),
        filter_settings.get_effective_value("eth2"),
    ) == (2, None)


def test_configured_attributes_are_read_from_modules():
    document = tofu.build_plan_document(world_at("f"))
    plan = parse_tofu_plan(json.dumps(document))
    assert (
        "initialization"
        in plan.configured_attributes["module.vm.proxmox_virtual_environment_vm.this"]
    )
    assert [resource.change.actions for resource in plan.changes] == [("update",), ("no-op",)]
    with pytest.raises(ParseError, match="format_version"):
        parse_tofu_plan(json.dumps(document | {"format_version": "2.0"}))
    with pytest.raises(ParseError, match="not a plan"):
        parse_tofu_plan('{"format_version": "1.0", "values": {}}')
