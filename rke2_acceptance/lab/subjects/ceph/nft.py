"""nft on the gateway: its ruleset as JSON (captures: nft.out)."""

import json

from rke2_acceptance.lab.api.objects import Object
from rke2_acceptance.lab.model import layout
from rke2_acceptance.lab.subjects.ceph.network import LEG, NETWORK, WAN, CephLan, is_gateway
from rke2_acceptance.lab.tools.call import Call, UsageError

_META = {"version": "1.0.9", "release_name": "Old Doc Yak #3", "json_schema_version": 1}


async def nft(call: Call) -> int:
    """`nft -j list ruleset`."""
    if call.arguments != ("-j", "list", "ruleset"):
        raise UsageError(f"nft: the lab knows `-j list ruleset` only, not {call.arguments}")
    if call.user != "root":
        call.complain("Operation not permitted (you must be root)")
        return call.fail("netlink: Error: cache initialization failed: Operation not permitted")
    entries = tables(call.world.ceph_lan) if is_gateway(call.host) else []
    call.say(json.dumps({"nftables": [{"metainfo": _META}, *entries]}))
    return 0


def tables(lan: CephLan) -> list[Object]:
    """The gateway's tables, as the role nat_gateway renders them."""
    nodes, wan = _match("saddr", _prefix(layout.NODE_LAN)), _match("oifname", WAN)
    state = {"op": "in", "left": {"ct": {"key": "state"}}, "right": ["established", "related"]}
    accepted: list[list[Object]] = [[{"match": state}], [_match("iifname", "eth0"), wan, nodes]]
    if lan.leg and lan.forward_out:
        accepted.append([nodes, _match("daddr", _prefix(str(NETWORK)))])
    if lan.leg and lan.forward_back:
        back = _match("iifname", LEG), _match("oifname", "eth0"), _match("saddr", "@ceph_net")
        accepted.append([*back, {"counter": {"packets": 0, "bytes": 0}}])
    masqueraded = [[nodes, wan], [nodes]] if lan.nat_everywhere else [[nodes, wan]]
    inet, nat = (
        {"family": "inet", "table": "wetopi_filter"},
        {"family": "ip", "table": "wetopi_nat"},
    )
    named = {"family": "inet", "name": "ceph_net", **inet, "type": "ipv4_addr", "handle": 2}
    return [
        {"table": {"family": "inet", "name": "wetopi_filter", "handle": 1}},
        _chain(inet, "forward", "filter", prio=0, policy="drop"),
        {"set": named | {"flags": ["interval"], "elem": [_prefix(each) for each in lan.elements]}},
        *(_rule(inet, "forward", matches, "accept") for matches in accepted),
        {"table": {"family": "ip", "name": "wetopi_nat", "handle": 2}},
        _chain(nat, "postrouting", "nat", prio=100, policy="accept"),
        *(_rule(nat, "postrouting", matches, "masquerade") for matches in masqueraded),
    ]


def _chain(table: Object, hook: str, kind: str, **more: object) -> Object:
    return {"chain": {**table, "name": hook, "handle": 1, "type": kind, "hook": hook, **more}}


def _rule(table: Object, chain: str, matches: list[Object], verdict: str) -> Object:
    return {"rule": {**table, "chain": chain, "handle": 4, "expr": [*matches, {verdict: None}]}}


def _match(key: str, right: object) -> Object:
    ip, meta = {"payload": {"protocol": "ip", "field": key}}, {"meta": {"key": key}}
    return {"match": {"op": "==", "left": ip if key.endswith("addr") else meta, "right": right}}


def _prefix(network: str) -> Object:
    address, _, length = network.partition("/")
    return {"prefix": {"addr": address, "len": int(length)}}
