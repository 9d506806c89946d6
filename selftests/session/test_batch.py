"""Tests of the requests that a phase prefetches before its first gate."""

import inspect

import pytest

from rke2_acceptance.gates import GATES
from rke2_acceptance.queries.query import QueryMethod
from rke2_acceptance.queries.requests import HostCommand, is_secret
from rke2_acceptance.session.batch import (
    list_gate_queries,
    list_gate_requests,
    list_prefetch_requests,
)
from selftests.components.world import wetopi


@pytest.mark.parametrize("gate", [gate for gate in GATES if gate.queries], ids=lambda gate: gate.id)
def test_a_gate_declares_only_queries_that_take_nothing_or_a_node(gate):
    assert len(set(gate.queries)) == len(gate.queries)
    for query, _ in list_gate_queries(gate, None, wetopi()):
        assert isinstance(query, QueryMethod)
        assert list(inspect.signature(query.method).parameters) in (["self"], ["self", "node"])


def test_secret_requests_are_not_prefetched():
    cluster = wetopi()
    secret_requests = {
        gate.id: [
            request for request in list_gate_requests(gate, None, cluster) if is_secret(request)
        ]
        for gate in GATES
    }
    assert {"0.5", "F0.plan"} <= {gate for gate, requests in secret_requests.items() if requests}
    for gate in GATES:
        prefetched = list_prefetch_requests(gate, None, cluster)
        assert not any(map(is_secret, prefetched))
        assert len(prefetched) + len(secret_requests[gate.id]) == len(
            list_gate_requests(gate, None, cluster)
        )


def test_no_request_of_phase_0_prints_the_token():
    cluster = wetopi()
    path = str(cluster.controller["node_token"])
    commands = [
        request.command
        for gate in GATES
        for request in list_gate_requests(gate, None, cluster)
        if isinstance(request, HostCommand) and path in request.command
    ]
    assert commands
    harmless_prefixes = ("stat -c ", "wc -lc < ", "head -c 32 ", "GIT_GRAFT_FILE=/dev/null git ")
    assert all(command.startswith(harmless_prefixes) for command in commands)
    assert all("| grep -c" in command for command in commands if command.startswith("head"))
