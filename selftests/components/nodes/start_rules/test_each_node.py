"""A problem that several nodes have is reported once, and its advice names them."""

from types import SimpleNamespace

import pytest

from rke2_acceptance.cluster.queries.findings import Finding, Fix, Level
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.components.nodes.start_rules.each_node import check_nodes
from selftests.components.nodes.fake_queries import run

RESTART = Fix("restart it", Effect.STOPS_NODE)


def report(finding, names="ab"):
    """Return the only finding about nodes with these names, which all have the same problem."""
    nodes = [SimpleNamespace(name=name) for name in names]
    (merged,) = run(check_nodes(nodes, lambda _: iter([finding])))
    return merged


@pytest.mark.parametrize(("where", "expected"), [("", "a, b"), ("etcd", "etcd")])
def test_a_finding_names_its_nodes_unless_it_has_a_place(where, expected):
    merged = report(Finding("broken", where=where))
    assert merged.where == expected
    assert not merged.hint


def test_a_repair_names_the_first_nodes_and_keeps_its_effects():
    merged = report(Finding("broken", hint=RESTART), "abcdefgh")
    assert merged.hint == "on a, b, c, d, e and 3 more: restart it"
    assert merged.hint.effects == RESTART.effects


def test_the_advice_for_an_unknown_result_is_left_as_it_is():
    assert report(Finding("no answer", hint=RESTART, level=Level.UNKNOWN)).hint == RESTART
