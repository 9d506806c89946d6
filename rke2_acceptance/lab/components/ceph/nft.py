"""A simulation of nft, which prints the gateway's ruleset as JSON (captures: nft.out)."""

import json

from rke2_acceptance.lab.api.objects import KubeObject
from rke2_acceptance.lab.components.ceph.network import (
    CEPH_INTERFACE,
    CEPH_NETWORK,
    WAN_INTERFACE,
    CephLan,
    get_lan_interface,
    is_gateway,
)
from rke2_acceptance.lab.tools.call import Invocation, UsageError

_METAINFO = {"version": "1.0.9", "release_name": "Old Doc Yak #3", "json_schema_version": 1}


async def nft(call: Invocation) -> int:
    """Simulate `nft -j list ruleset`."""
    if call.arguments != ("-j", "list", "ruleset"):
        raise UsageError(f"nft: the lab supports only `-j list ruleset`, not {call.arguments}")
    if call.user != "root":
        call.print_error("Operation not permitted (you must be root)")
        return call.fail("netlink: Error: cache initialization failed: Operation not permitted")
    entries = (
        build_gateway_ruleset(call.world.ceph_lan, get_lan_interface(call.world, call.host))
        if is_gateway(call.host)
        else []
    )
    call.print_lines(json.dumps({"nftables": [{"metainfo": _METAINFO}, *entries]}))
    return 0


def build_gateway_ruleset(lan: CephLan, interface: str = "eth0") -> list[KubeObject]:
    """Return the gateway's nftables objects, as the nat_gateway role renders them."""
    nodes, wan = (
        _build_match("saddr", _build_prefix(lan.node_network)),
        _build_match("oifname", WAN_INTERFACE),
    )
    state = {"op": "in", "left": {"ct": {"key": "state"}}, "right": ["established", "related"]}
    accepted: list[list[KubeObject]] = [
        [{"match": state}],
        [_build_match("iifname", interface), wan, nodes],
    ]
    if lan.has_interface and lan.forward_out:
        accepted.append([nodes, _build_match("daddr", _build_prefix(str(CEPH_NETWORK)))])
    if lan.has_interface and lan.forward_back:
        return_matches = (
            _build_match("iifname", CEPH_INTERFACE),
            _build_match("oifname", interface),
            _build_match("saddr", "@ceph_net"),
        )
        accepted.append([*return_matches, {"counter": {"packets": 0, "bytes": 0}}])
    masqueraded = [[nodes, wan], [nodes]] if lan.nat_everywhere else [[nodes, wan]]
    inet, nat = (
        {"family": "inet", "table": "wetopi_filter"},
        {"family": "ip", "table": "wetopi_nat"},
    )
    ceph_set = {"family": "inet", "name": "ceph_net", **inet, "type": "ipv4_addr", "handle": 2}
    return [
        {"table": {"family": "inet", "name": "wetopi_filter", "handle": 1}},
        _build_chain(inet, "forward", "filter", prio=0, policy="drop"),
        {
            "set": ceph_set
            | {
                "flags": ["interval"],
                "elem": [_build_prefix(network) for network in lan.nft_set_elements],
            }
        },
        *(_build_rule(inet, "forward", matches, "accept") for matches in accepted),
        {"table": {"family": "ip", "name": "wetopi_nat", "handle": 2}},
        _build_chain(nat, "postrouting", "nat", prio=100, policy="accept"),
        *(_build_rule(nat, "postrouting", matches, "masquerade") for matches in masqueraded),
    ]


def _build_chain(table: KubeObject, hook: str, kind: str, **extra_fields: object) -> KubeObject:
    """Build an nftables chain in the JSON format of `nft -j`."""
    return {
        "chain": {**table, "name": hook, "handle": 1, "type": kind, "hook": hook, **extra_fields}
    }


def _build_rule(
    table: KubeObject, chain: str, matches: list[KubeObject], verdict: str
) -> KubeObject:
    """Build an nftables rule in the JSON format of `nft -j`."""
    return {"rule": {**table, "chain": chain, "handle": 4, "expr": [*matches, {verdict: None}]}}


def _build_match(key: str, value: object) -> KubeObject:
    """Return an nftables expression that matches an address or an interface name."""
    ip, meta = {"payload": {"protocol": "ip", "field": key}}, {"meta": {"key": key}}
    return {"match": {"op": "==", "left": ip if key.endswith("addr") else meta, "right": value}}


def _build_prefix(network: str) -> KubeObject:
    """Return a network in CIDR notation as an nftables prefix expression."""
    address, _, length = network.partition("/")
    return {"prefix": {"addr": address, "len": int(length)}}
