"""Tests that a Node with an inventory node's address under another name is a finding."""

import pytest

from rke2_acceptance.cluster.queries.kube.nodes import parse_nodes
from rke2_acceptance.components.nodes.unlisted import check_no_unexpected_nodes
from selftests.components.gate_runner import run_gate
from selftests.components.texts import CPS, GET_NODES, items, node_object
from selftests.components.world import Reply, healthy, wetopi
from selftests.session.acceptance.test_earlier_wordings import covers
from selftests.session.acceptance.test_fault_identities import serialize

ALIAS = "rke-cp03.site.example"


def list_nodes(address):
    extra = node_object(ALIAS)
    extra["status"]["addresses"] = [{"type": "InternalIP", "address": address}]
    return items([*map(node_object, CPS), extra])


@pytest.mark.parametrize("gate", ["B.6", "C.4"])
@pytest.mark.parametrize(
    ("address", "verdict"),
    [("10.72.0.23", "FAIL"), ("10.72.0.41", "FAIL"), ("10.72.0.99", "PASS"), ("none", "PASS")],
)
def test_only_a_node_with_a_listed_address_fails(gate, address, verdict):
    world = healthy()
    world.say(CPS[0], GET_NODES, Reply(list_nodes(address)))
    assert (ALIAS in run_gate(world, gate).expect(verdict).text) is (verdict == "FAIL")


@pytest.mark.parametrize(("address", "is_new"), [("10.72.0.23", False), ("10.72.0.99", True)])
def test_only_another_machine_is_advised_into_the_inventory(address, is_new):
    (finding,) = check_no_unexpected_nodes(parse_nodes(list_nodes(address)), wetopi())
    assert ("add it to `nodes`" in finding.hint) is is_new


def test_an_alias_that_was_accepted_as_an_unlisted_node_stays_accepted():
    earlier, today = (
        check_no_unexpected_nodes(parse_nodes(list_nodes(address)), wetopi())
        for address in ("10.72.0.99", "10.72.0.23")
    )
    assert covers(serialize(earlier), today)
