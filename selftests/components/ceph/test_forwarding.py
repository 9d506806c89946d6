"""Tests of F1.c: what the gateway's rules do with packets between the nodes and the monitors."""

import json
from ipaddress import IPv4Address

import pytest

from rke2_acceptance.components.ceph.network.firewall import check_ceph_traffic_forwarded
from rke2_acceptance.components.ceph.network.nftables import parse_ruleset
from rke2_acceptance.components.ceph.network.osd_ports import check_osd_ports_forwarded
from rke2_acceptance.components.ceph.network.routes import Interface
from selftests.components.ceph.verdicts import get_verdict_or_warning
from selftests.components.world import wetopi

CLUSTER = wetopi()
INTERFACES = (Interface("eth0", up=True, addresses=(IPv4Address("10.72.0.2"),)),)

STATE = {"ct": {"key": "state"}}
SADDR = {"payload": {"protocol": "ip", "field": "saddr"}}
DADDR = {"payload": {"protocol": "ip", "field": "daddr"}}
LAN = {"prefix": {"addr": "10.72.0.0", "len": 23}}
CEPH = {"prefix": {"addr": "192.168.96.0", "len": 20}}
ACCEPT = {"accept": None}
GENERAL = [{"match": {"op": "in", "left": STATE, "right": ["established", "related"]}}, ACCEPT]


def match(left, right, op="=="):
    return {"match": {"op": op, "left": left, "right": right}}


OUT = [match(SADDR, LAN), match(DADDR, CEPH), ACCEPT]
BACK = [
    match({"meta": {"key": "iifname"}}, "eth2"),
    match({"meta": {"key": "oifname"}}, "eth0"),
    match(SADDR, "@ceph_net"),
    {"counter": {"packets": 0, "bytes": 0}},
    ACCEPT,
]


def ruleset_text(*rules, elements=(CEPH,), policy="drop", more=()):
    table = {"family": "inet", "table": "wetopi_filter"}
    base = {"type": "filter", "hook": "forward", "prio": 0, "policy": policy}
    entries = [
        {"metainfo": {}},
        {"chain": table | {"name": "forward"} | base},
        {"set": table | {"name": "ceph_net", "elem": [*elements]}},
        *more,
        *({"rule": table | {"chain": "forward", "expr": rule}} for rule in rules),
    ]
    return json.dumps({"nftables": entries})


def ruleset(*rules, **more):
    return parse_ruleset(ruleset_text(*rules, **more))


PORTS = match({"payload": {"protocol": "tcp", "field": "dport"}}, {"set": [3300, 6789]})
VMAP = {
    "vmap": {
        "key": STATE,
        "data": {
            "set": [["established", ACCEPT], ["related", ACCEPT], ["invalid", {"drop": None}]]
        },
    }
}
RANGE = {"range": ["192.168.96.0", "192.168.111.255"]}
HALVES = (
    {"prefix": {"addr": "192.168.96.0", "len": 21}},
    {"elem": {"val": {"prefix": {"addr": "192.168.104.0", "len": 21}}, "timeout": 9}},
)
JUMP = {"chain": {"family": "inet", "table": "wetopi_filter", "name": "ceph"}}
IN_JUMP = {"rule": {"family": "inet", "table": "wetopi_filter", "chain": "ceph", "expr": OUT}}
OTHER = {
    "chain": {"family": "ip", "table": "filter", "name": "FORWARD", "type": "filter",
              "hook": "forward", "prio": 0, "policy": "drop"},
}  # fmt: skip
HARMLESS = {"chain": OTHER["chain"] | {"policy": "accept"}}
AT = {"family": "inet", "table": "wetopi_filter"}
DISPATCH = {
    "map": AT | {
        "name": "dispatch", "type": "ifname", "map": "verdict",
        "elem": [["eth0", {"jump": {"target": "ceph"}}], ["eth1", {"drop": None}]],
    },
}  # fmt: skip
BY_MAP = [{"vmap": {"key": {"meta": {"key": "iifname"}}, "data": "@dispatch"}}]
BY_NO_MAP = [{"vmap": {"key": {"meta": {"key": "iifname"}}, "data": "@nowhere"}}]
TCP_DPORT = {"payload": {"protocol": "tcp", "field": "dport"}}
TOGETHER = {"concat": [DADDR, TCP_DPORT]}
MONITOR_PORTS = {"set": [{"concat": [CEPH, port]} for port in (3300, 6789)]}
CONC = {"set": AT | {"name": "conc", "elem": [{"concat": [CEPH, {"range": [3300, 6800]}]}]}}
NARROW = {"set": [{"concat": ["192.168.96.10", 3300]}]}
REPLY = [match({"ct": {"key": "direction"}}, "reply")]
CLAMP = [match({"payload": {"protocol": "tcp", "field": "flags"}}, "syn", "in"), {"mangle": {}}]
COUNT = [{"ct count": {"val": 10, "inv": True}}, {"drop": None}]
QUOTA = [{"quota": {"val": 10, "val_unit": "mbytes", "inv": True}}, {"drop": None}]
METER = [{"set": {"op": "add", "elem": {"elem": {"val": SADDR}}, "set": "@seen"}}]


def target(name):
    return {"xt": {"type": "target", "name": name}}


MATCHED = [{"xt": {"type": "match", "name": "multiport"}}]
DROP_NODE = [match(SADDR, "10.72.0.43"), {"drop": None}]


@pytest.mark.parametrize(
    ("rules", "verdict"),
    [
        (ruleset(GENERAL, OUT, BACK), "PASS"),
        (ruleset([VMAP], OUT, BACK), "PASS"),
        (ruleset(GENERAL, OUT, BACK, elements=[RANGE]), "PASS"),
        (ruleset(GENERAL, OUT, BACK, elements=HALVES), "PASS"),
        (ruleset(GENERAL, [PORTS, *OUT], BACK), "PASS"),
        (ruleset(GENERAL, [{"jump": {"target": "ceph"}}], BACK, more=[JUMP, IN_JUMP]), "PASS"),
        (ruleset([match(STATE, "invalid", "in"), {"drop": None}], OUT, BACK), "PASS"),
        (ruleset(GENERAL, OUT, [match(STATE, ["established"], "in"), *BACK]), "PASS"),
        (ruleset([{"limit": {"rate": 9}}, {"drop": None}], OUT, BACK), "PASS"),
        (ruleset(GENERAL, [match(STATE, "new"), *OUT], BACK), "PASS"),
        # A connection is more than its first packet and the reply.
        (ruleset([match(STATE, "new"), *OUT], BACK), "FAIL"),
        (
            ruleset([match(STATE, "established"), match(SADDR, LAN), {"drop": None}], OUT, BACK),
            "FAIL",
        ),
        (
            ruleset(
                [match(STATE, "established"), {"limit": {"rate": 9}}, *OUT],
                [match(STATE, "new"), *OUT],
                BACK,
            ),
            "UNKNOWN",
        ),
        (ruleset(GENERAL, [match(TCP_DPORT, {"range": [6800, 7300]}), *OUT], BACK), "FAIL"),
        (ruleset(GENERAL, OUT), "FAIL"),
        (ruleset(GENERAL, BACK), "FAIL"),
        (ruleset(GENERAL, OUT, BACK, elements=[HALVES[0]]), "FAIL"),
        (ruleset(GENERAL, OUT, BACK, elements=[]), "FAIL"),
        (ruleset(GENERAL, DROP_NODE, OUT, BACK), "FAIL"),
        (ruleset(policy="accept"), "FAIL"),
        (ruleset(GENERAL, OUT, BACK, more=[OTHER]), "FAIL"),
        (ruleset(GENERAL, OUT, BACK, more=[HARMLESS]), "PASS"),
        (ruleset(GENERAL, [match(SADDR, LAN, "!="), *OUT[1:]], BACK), "FAIL"),
        (ruleset(GENERAL, [match({"meta": {"key": "mark"}}, 1), *OUT], BACK), "UNKNOWN"),
        (ruleset(GENERAL, [{"limit": {"rate": 9}}, *OUT], BACK), "UNKNOWN"),
        (ruleset(GENERAL, OUT, [match(SADDR, "@nowhere"), ACCEPT]), "UNKNOWN"),
        (parse_ruleset('{"nftables": [{"metainfo": {}}]}'), "FAIL"),
        # Named verdict maps and concatenated fields.
        (ruleset(BY_MAP, BACK, more=[JUMP, IN_JUMP, DISPATCH]), "PASS"),
        (ruleset(BY_NO_MAP, OUT, BACK), "UNKNOWN"),
        (ruleset([match(TOGETHER, MONITOR_PORTS), ACCEPT], BACK), "PASS"),
        (ruleset([match(TOGETHER, "@conc"), ACCEPT], BACK, more=[CONC]), "PASS"),
        (ruleset([match(TOGETHER, "@nowhere"), ACCEPT], BACK), "UNKNOWN"),
        (ruleset([match(TOGETHER, NARROW), {"drop": None}], OUT, BACK), "UNKNOWN"),
        # An accept rule that matches no address or interface does not open the return path.
        (ruleset(OUT, [*REPLY, ACCEPT]), "FAIL"),
        (ruleset(OUT, [*REPLY, *BACK]), "PASS"),
        # Statements without a verdict, and conditions that cannot be predicted.
        (ruleset(CLAMP, METER, [target("LOG")], [target("TCPMSS")], OUT, BACK), "PASS"),
        (ruleset(COUNT, OUT, BACK), "PASS"),
        (ruleset(QUOTA, OUT, BACK), "UNKNOWN"),
        (ruleset([*METER, {"drop": None}], OUT, BACK), "UNKNOWN"),
        # iptables statements, which older nft versions do not identify.
        (ruleset([target("REJECT")], OUT, BACK), "FAIL"),
        (ruleset([target("QUEUE")], OUT, BACK), "UNKNOWN"),
        (ruleset([*MATCHED, {"drop": None}], OUT, BACK), "WARN"),
        (ruleset([CLAMP[0], {"drop": None}], OUT, BACK), "WARN"),
        (ruleset([CLAMP[0], {"drop": None}], OUT), "FAIL"),
        (ruleset([CLAMP[0], {"drop": None}], policy="accept"), "FAIL"),
        (ruleset([CLAMP[0], {"drop": None}], DROP_NODE, OUT, BACK), "FAIL"),
        (ruleset([*MATCHED, ACCEPT], OUT, BACK), "PASS"),
        (ruleset([{"xt": None}], OUT, BACK), "UNKNOWN"),
        (ruleset([{"xt": None}, ACCEPT], OUT, BACK), "PASS"),
    ],
)
def test_forwarding(rules, verdict):
    assert (
        get_verdict_or_warning(lambda: check_ceph_traffic_forwarded(rules, INTERFACES, CLUSTER))
        == verdict
    )


OSD_PORTS = match(TCP_DPORT, {"range": [6800, 7300]})
WORKERS = match(SADDR, {"set": [str(worker.address) for worker in CLUSTER.workers]})
DROP = {"drop": None}


@pytest.mark.parametrize(
    ("rules", "level", "message"),
    [
        ([GENERAL, OUT], None, ""),
        ([GENERAL, [OSD_PORTS, *OUT]], None, ""),
        ([GENERAL, [OSD_PORTS, WORKERS, ACCEPT]], None, ""),
        ([GENERAL, [PORTS, *OUT]], "FAIL", "no OSD port"),
        ([GENERAL, [OSD_PORTS, DROP], OUT], "FAIL", "no OSD port"),
        ([OUT], "FAIL", "no OSD port"),
        ([[match(STATE, "new"), *OUT], BACK], "FAIL", "no OSD port"),
        ([GENERAL, [match(TCP_DPORT, {"range": [6800, 7299]}), *OUT]], "WARN", "only some"),
        ([GENERAL, [match(TCP_DPORT, 7011), *OUT]], "WARN", "only some"),
        ([GENERAL, [match(TCP_DPORT, 7011), DROP], OUT], "WARN", "only some"),
        ([GENERAL, [OSD_PORTS, match(DADDR, "192.168.97.5"), ACCEPT]], "WARN", "some addresses"),
        ([GENERAL, [match(TCP_DPORT, 6800, ">="), *OUT]], "WARN", "not checked"),
    ],
)
def test_the_ports_of_the_osds(rules, level, message):
    findings = check_osd_ports_forwarded(ruleset(*rules, more=[HARMLESS]), INTERFACES, CLUSTER)
    assert [finding.level for finding in findings] == ([level] if level else [])
    assert message in "".join(findings)


@pytest.mark.parametrize(("outbound", "verdict"), [([PORTS, *OUT], "FAIL"), (OUT, "WARN")])
def test_an_unclear_drop_in_another_chain_does_not_hide_closed_osd_ports(outbound, verdict):
    flags = match({"payload": {"protocol": "tcp", "field": "flags"}}, ["fin", "syn"])
    drop = {"rule": AT | {"chain": "ceph", "expr": [flags, {"drop": None}]}}
    rules = ruleset([{"jump": {"target": "ceph"}}], GENERAL, outbound, BACK, more=[JUMP, drop])
    arguments = (rules, INTERFACES, CLUSTER)
    assert get_verdict_or_warning(lambda: check_ceph_traffic_forwarded(*arguments)) == "WARN"
    assert get_verdict_or_warning(lambda: check_osd_ports_forwarded(*arguments)) == verdict
