"""Tests of the requests that a phase prefetches before its first gate."""

import inspect
from datetime import UTC, datetime
from itertools import chain

import pytest

from rke2_acceptance.cluster.queries.query import QueryMethod
from rke2_acceptance.cluster.queries.requests import HostCommand, NoResponse, is_short_lived
from rke2_acceptance.components.nodes.identity import build_identity_requests
from rke2_acceptance.procedures.gates import GATES
from rke2_acceptance.session.batch import (
    list_gate_queries,
    list_gate_requests,
    prefetch_phase,
)
from selftests.components.world import wetopi


@pytest.mark.parametrize("gate", [gate for gate in GATES if gate.queries], ids=lambda gate: gate.id)
def test_a_gate_declares_only_queries_that_take_nothing_or_a_node(gate):
    assert len(set(gate.queries)) == len(gate.queries)
    for query, _ in list_gate_queries(gate, None, wetopi()):
        assert isinstance(query, QueryMethod)
        assert list(inspect.signature(query.method).parameters) in (["self"], ["self", "node"])


class RecordingClient:
    """A client that records its batches, and to which no host responds."""

    def __init__(self):
        self.batches = []
        self.cache = {}

    def send(self, requests):
        self.batches.append(requests)
        for request in requests:
            self.cache[request] = NoResponse(request, "silent", datetime.now(UTC), 0.0)

    def get_cached(self, request):
        return self.cache.get(request)


def test_the_batch_is_one_round_with_all_first_requests_except_secret_ones():
    cluster = wetopi()
    requests = {gate.id: list_gate_requests(gate, None, cluster) for gate in GATES}
    assert any(map(is_short_lived, requests["0.5"]))
    assert any(map(is_short_lived, requests["F0.plan"]))
    client = RecordingClient()
    prefetch_phase(client, cluster, [(gate, None) for gate in GATES])
    (batch,) = client.batches
    expected = {*build_identity_requests(cluster), *chain(*requests.values())}
    assert set(batch) == {request for request in expected if not is_short_lived(request)}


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
