"""Any plan or ruleset is either rejected by the parser or gets a verdict."""

import json
from contextlib import suppress

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from rke2_acceptance.cluster.queries.host.iproute import parse_next_hops
from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.components.ceph.network.firewall import (
    check_ceph_traffic_forwarded,
    check_nat_limited_to_wan,
)
from rke2_acceptance.components.ceph.network.nftables import parse_ruleset
from rke2_acceptance.components.ceph.network.routes import HostRoutes
from rke2_acceptance.components.ceph.new_nic import check_plan_adds_one_nic, summarize_tofu_plan
from rke2_acceptance.lab.components.ceph import tofu
from rke2_acceptance.lab.components.ceph.network import CephLan
from rke2_acceptance.lab.components.ceph.tools import build_gateway_ruleset
from selftests.components.ceph.test_forwarding import (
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
from selftests.components.ceph.test_nat import WAN, dispatch, inward
from selftests.components.ceph.test_tofu import CLUSTER, read
from selftests.components.fuzzing import replace_random_json_value
from selftests.components.gate_runner import get_check_verdict
from selftests.lab.world import world_at

pytestmark = pytest.mark.thorough


PLAN = tofu.build_plan_document(world_at("f"))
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
RULES["nftables"] += [
    *build_gateway_ruleset(CephLan(has_interface=True)),
    *dispatch(["eth1", {"jump": {"target": "x"}}]),
]
RULES["nftables"] += inward({"vmap": {"key": TOGETHER, "data": "@disp"}}, target("SAME"))
TABLE = parse_next_hops('[{"dst":"default","gateway":"203.0.113.1","dev":"eth1","flags":[]}]')


@settings(max_examples=150, deadline=None)
@given(data=st.data())
def test_any_plan(data):
    with suppress(ParseError):
        plan = read(replace_random_json_value(data, json.dumps(PLAN)))
        assert get_check_verdict(lambda: check_plan_adds_one_nic(plan, CLUSTER, None))
        json.dumps(summarize_tofu_plan(plan, CLUSTER))


@settings(max_examples=150, deadline=None)
@given(data=st.data())
def test_any_ruleset(data):
    with suppress(ParseError):
        rules = parse_ruleset(replace_random_json_value(data, json.dumps(RULES)))
        assert get_check_verdict(lambda: check_ceph_traffic_forwarded(rules, INTERFACES, CLUSTER))
        host_routes = HostRoutes("wetopi-natgw01", TABLE, {})
        assert get_check_verdict(lambda: check_nat_limited_to_wan(rules, host_routes, CLUSTER))
