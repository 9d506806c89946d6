"""The gates that release a node ask the right servers, and count all members."""

from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from rke2_acceptance.queries.query import run_query
from rke2_acceptance.rolls.checks import etcd, next_node, recovery, skips, versions
from selftests.rolls.test_gate_refusals import (
    answer_with,
    build_context,
    build_members,
    build_registered,
    decide,
)
from selftests.rolls.test_rule_refusals import A1, S1, S2, S3, passed
from selftests.rolls.test_skips import CLUSTER, SERVERS, skip


def test_no_agent_goes_until_every_layer_of_every_server_runs_the_target(monkeypatch):
    monkeypatch.setattr(next_node, "check_each_node", lambda _, nodes, checks: (nodes, checks))
    nodes, checks = next_node.check_servers_upgraded(build_context(A1, passed(*SERVERS)))
    assert [node.name for node in nodes] == SERVERS
    assert set(checks) >= {
        versions.check_rke2_version,
        versions.check_kubelet_version,
        versions.check_static_pods,
        versions.check_api_version,
    }


def test_a_server_that_has_passed_must_keep_its_version_service_and_api():
    assert set(next_node.CORE_CHECKS) >= {
        versions.check_rke2_version,
        versions.check_api_version,
        recovery.check_service,
        recovery.check_api_ready,
    }


@pytest.mark.parametrize(("name", "asked"), [(S1, S2), (S2, S1), (A1, S1)])
def test_a_server_is_not_asked_about_its_own_membership(monkeypatch, name, asked):
    """A rebuilt server that has founded a new cluster looks healthy to itself."""
    servers = []

    def list_members(server):
        servers.append(server.name)
        return answer_with([])

    monkeypatch.setattr(etcd.EtcdMembers, "seen_by", SimpleNamespace(subquery=list_members))
    run_query(MagicMock(), etcd.query_members(replace(build_context(name), client=MagicMock())))
    assert servers == [asked]


def test_the_member_of_a_skipped_server_is_known_by_its_name(monkeypatch):
    clusters = []

    def build_observer(cluster, _client):
        clusters.append(cluster)
        return SimpleNamespace(seen_by_peers=SimpleNamespace(subquery=lambda _: None))

    monkeypatch.setattr(etcd, "EtcdMembers", build_observer)
    etcd.query_members(build_context(S1, cluster=skips.leave_out_nodes(CLUSTER, [S3], S1)))
    assert {node.name for node in clusters[0].etcd_nodes} == {*SERVERS}


@pytest.mark.parametrize(
    ("changes", "is_refused"), [({}, True), ({"is_learner": True}, False)], ids=["voter", "learner"]
)
def test_a_voter_that_is_not_in_the_inventory_raises_the_quorum_of_a_skip(changes, is_refused):
    cluster = skips.leave_out_nodes(CLUSTER, [S3], S1)
    context = build_context(None, [*passed(S1, S2), skip(S3)], cluster=cluster)
    members = build_members()
    members.append(replace(members[-1], node="stranger", **changes))
    check = skips.check_servers_spared(context, [S3], lambda words, *_: words)
    assert ("would lose quorum" in decide(check, build_registered(), members)) is is_refused
