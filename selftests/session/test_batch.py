"""Tests of the requests that a phase prefetches before its first gate."""

import inspect
from annotationlib import Format
from dataclasses import replace
from datetime import UTC, datetime
from importlib import import_module
from itertools import chain

import pytest

from rke2_acceptance.cluster.queries.query import NotQueried, QueryMethod
from rke2_acceptance.cluster.queries.requests import HostCommand, NoResponse, is_short_lived
from rke2_acceptance.cluster.queries.user_code import running_test
from rke2_acceptance.components.nodes.identity import build_identity_requests
from rke2_acceptance.procedures.gates import GATES, get_gate
from rke2_acceptance.session.batch import (
    list_gate_queries,
    list_gate_requests,
    prefetch_phase,
)
from selftests.components.world import wetopi


@pytest.mark.parametrize("gate", [gate for gate in GATES if gate.queries], ids=lambda gate: gate.id)
def test_a_gate_declares_only_queries_whose_arguments_are_known(gate):
    import_module("tests.f.test_1_network")
    queries = list(list_gate_queries(gate, None, wetopi()))
    assert len(set(gate.queries)) == len(gate.queries) == len(queries)
    for query, args in queries:
        assert isinstance(query, QueryMethod)
        assert (
            list(inspect.signature(query.method, annotation_format=Format.STRING).parameters)[
                1 + len(args) :
            ]
            == []
        )
        assert not any(isinstance(argument, NotQueried) for argument in args)


@pytest.mark.parametrize(
    ("gate_id", "program"),
    [("F1.e", "ping"), ("F1.ping", "ping"), ("F1.trace", "traceroute"), ("F1.3300", "nc")],
)
def test_a_test_s_command_is_in_the_batch_unless_the_test_is_edited(gate_id, program):
    import_module("tests.f.test_1_network")

    def list_probes(gate):
        with running_test(is_users=True):
            requests = list_gate_requests(gate, None, wetopi())
        return [request for request in requests if request.command.startswith(f"{program} ")]

    probes = list_probes(get_gate(gate_id))
    assert {probe.host for probe in probes} == {node.name for node in wetopi().nodes}
    assert not any(probe.is_private or probe.is_from_test for probe in probes)
    assert not list_probes(replace(get_gate(gate_id), code_digest="edited"))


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
