"""A gate's finding keeps its location when a health check reports it."""

import pytest

from rke2_acceptance.cluster.queries.findings import Finding
from rke2_acceptance.operations.health.policy import classify_message
from selftests.components.world import wetopi


@pytest.mark.parametrize(
    ("observed", "expected"),
    [
        ("the VIP is held twice", "rke-cp01, rke-cp02: the VIP is held twice"),
        ("the VIP is on rke-cp01, rke-cp02", "the VIP is on rke-cp01, rke-cp02"),
    ],
)
def test_several_nodes_are_named_exactly_once(observed, expected):
    message = Finding(observed, where="rke-cp01, rke-cp02")
    (finding,) = classify_message("H24.configuration", "VIP", message, wetopi())
    assert finding.where == "rke-cp01"
    assert finding.observed == expected
