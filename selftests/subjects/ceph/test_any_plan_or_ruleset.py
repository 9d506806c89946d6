"""Whatever stands in a plan or in a ruleset, its judgement is a verdict."""

import json
from contextlib import suppress

from hypothesis import given, settings
from hypothesis import strategies as st

from rke2_acceptance.asking.answers import Misread
from rke2_acceptance.lab.subjects.ceph import plan
from rke2_acceptance.lab.subjects.ceph.network import CephLan
from rke2_acceptance.lab.subjects.ceph.nft import tables
from rke2_acceptance.subjects.ceph.network.forwarding import accepts_both_ways
from rke2_acceptance.subjects.ceph.network.nat import nat_only_to_the_wan
from rke2_acceptance.subjects.ceph.network.nftables import parse_ruleset
from rke2_acceptance.subjects.ceph.network.routes import Paths, parse_routes
from rke2_acceptance.subjects.ceph.tofu.changes import told
from rke2_acceptance.subjects.ceph.tofu.new_nic import adds_one_nic
from selftests.lab.world import world_at
from selftests.subjects.ceph.test_forwarding import (
    BACK,
    BY_MAP,
    CONC,
    DISPATCH,
    GENERAL,
    IN_JUMP,
    INTERFACES,
    JUMP,
    OUT,
    TOGETHER,
    VMAP,
    match,
    ruleset_text,
    target,
)
from selftests.subjects.ceph.test_nat import WAN, dispatch, inward
from selftests.subjects.ceph.test_tofu import CLUSTER, read
from selftests.subjects.damage import retyped
from selftests.subjects.deciding import verdict_of

PLAN = plan.document(world_at("f"))
RULES = json.loads(
    ruleset_text(
        GENERAL,
        BY_MAP,
        [VMAP],
        [match(TOGETHER, "@conc"), {"accept": None}],
        [{"xt": None}],
        OUT,
        BACK,
        [WAN, {"masquerade": None}],
        more=[JUMP, IN_JUMP, DISPATCH, CONC],
    )
)
RULES["nftables"] += [*tables(CephLan(leg=True)), *dispatch(["eth1", {"jump": {"target": "x"}}])]
RULES["nftables"] += inward({"vmap": {"key": TOGETHER, "data": "@disp"}}, target("SAME"))
TABLE = parse_routes('[{"dst":"default","gateway":"203.0.113.1","dev":"eth1","flags":[]}]')


@settings(max_examples=150, deadline=None)
@given(data=st.data())
def test_any_plan(data):
    with suppress(Misread):
        found = read(retyped(data, json.dumps(PLAN)))
        assert verdict_of(lambda: adds_one_nic(found, CLUSTER, None))
        json.dumps(told(found, CLUSTER))


@settings(max_examples=150, deadline=None)
@given(data=st.data())
def test_any_ruleset(data):
    with suppress(Misread):
        rules = parse_ruleset(retyped(data, json.dumps(RULES)))
        assert verdict_of(lambda: accepts_both_ways(rules, INTERFACES, CLUSTER))
        paths = Paths("wetopi-natgw01", TABLE, {})
        assert verdict_of(lambda: nat_only_to_the_wan(rules, paths, CLUSTER))
