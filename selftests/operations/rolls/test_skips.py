"""The rules for skipped and added nodes, and which health findings a skipped node explains."""

import json
from dataclasses import replace

import pytest

from rke2_acceptance.cluster.inventory.access import Login
from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.cluster.queries.findings import Finding, Level, Urgency
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.operations.health.skipped import excuse_skipped
from rke2_acceptance.operations.roll_checks.skips import leave_out_nodes
from rke2_acceptance.operations.roll_checks.versions import _names_other_release
from rke2_acceptance.procedures.rolls import rules
from rke2_acceptance.procedures.rolls.events import EventType
from rke2_acceptance.procedures.rolls.state import NodeStatus, replay_events
from rke2_acceptance.procedures.rolls.store import RollStore
from rke2_acceptance.records.report.rolls import format_roll_json
from selftests.components.world import wetopi
from selftests.procedures.rolls.test_store import (
    EXAMPLES,
    LocalHosts,
    build_event,
    build_opening,
    open_roll,
)

CLUSTER = load_inventory(EXAMPLES / "load-balancer.yaml")
SERVERS = [node.name for node in CLUSTER.control_planes]
AGENTS = [node.name for node in CLUSTER.workers]


def skip(name):
    return build_event(EventType.NODES_SKIPPED, skipped={name: "repair"})


def reserve_and_pass(*names):
    types = (EventType.RESERVED, EventType.NODE_PASSED)
    return [build_event(event_type, name) for name in names for event_type in types]


def test_a_skipped_node_leaves_the_remaining_nodes_and_blocks_no_other():
    reserved = build_event(EventType.RESERVED, AGENTS[0])
    late_failure = build_event(EventType.NODE_FAILED, AGENTS[0])
    events = [*reserve_and_pass(*SERVERS), reserved, skip(AGENTS[0]), late_failure]
    roll = replay_events([build_opening(CLUSTER), *events])
    status = json.loads(format_roll_json(roll))
    assert status["skipped"] == {AGENTS[0]: "repair"}
    assert status["remaining"] == AGENTS[1:]
    assert status["reserved"] is None
    assert rules.find_next_node(roll) == AGENTS[1]


def test_a_roll_has_started_even_if_its_only_changed_node_is_skipped():
    events = [build_event(EventType.RESERVED, SERVERS[0]), skip(SERVERS[0])]
    assert replay_events([build_opening(CLUSTER), *events]).has_started


def test_the_next_agent_goes_alone_after_a_failed_one_is_skipped():
    opening = build_opening(CLUSTER, settings={"parallel": 3})
    batch = [build_event(EventType.RESERVED, name) for name in AGENTS[1:3]]
    roll = replay_events([opening, *reserve_and_pass(*SERVERS, AGENTS[0]), *batch])
    assert rules.get_batch_size(roll, CLUSTER) == 3
    roll.apply(build_event(EventType.NODE_FAILED, AGENTS[1]))
    roll.apply(skip(AGENTS[1]))
    roll.apply(build_event(EventType.NODE_PASSED, AGENTS[2]))
    assert rules.get_batch_size(roll, CLUSTER) == 1
    for event in reserve_and_pass(AGENTS[3]):
        roll.apply(event)
    assert rules.get_batch_size(roll, CLUSTER) == 3


def test_an_added_server_goes_before_the_remaining_agents():
    order = [*SERVERS, "new", *AGENTS]
    added = build_event(EventType.NODES_ADDED, versions={"new": "v1"}, order=order)
    roll = replay_events([build_opening(CLUSTER), *reserve_and_pass(*SERVERS), added])
    assert rules.find_next_node(roll) == "new"
    assert roll.list_nodes(NodeStatus.PASSED) == SERVERS


@pytest.mark.thorough
def test_a_new_roll_supersedes_the_one_on_a_dead_server(tmp_path):
    hosts = LocalHosts(tmp_path)
    open_roll(CLUSTER, hosts)
    hosts.unreachable = {SERVERS[0]}
    with pytest.raises(InconclusiveError, match=f"--skip='{SERVERS[0]}: REASON'"):
        RollStore(CLUSTER, hosts).read()
    store = RollStore(CLUSTER, hosts, skipped=[SERVERS[0]])
    assert store.read() is None
    opening = build_opening(CLUSTER, "second", settings={"skipped": {SERVERS[0]: "dead"}})
    store.open_roll(replace(opening, at=opening.at.replace(month=2)), {})
    store.append(build_event(EventType.COMPLETED, roll="second"))
    assert RollStore(CLUSTER, hosts).read().id == "second"
    hosts.unreachable = set()
    assert RollStore(CLUSTER, hosts).read().id == "second"


@pytest.mark.parametrize(("state_host", "is_contacted"), [(SERVERS[0], True), (SERVERS[1], False)])
def test_a_skipped_server_is_contacted_only_if_it_keeps_the_roll(state_host, is_contacted):
    cluster = leave_out_nodes(CLUSTER, [SERVERS[0]], state_host)
    assert [node.name for node in cluster.control_planes] == SERVERS[1:]
    assert cluster.admin_host == state_host
    assert (cluster.node(SERVERS[0]).unreachable_reason is None) == is_contacted


@pytest.mark.parametrize(
    ("fields", "is_excused"),
    [
        ({"where": "a"}, True),
        ({"where": "b", "symptom_of": ["node b"]}, False),
        ({"where": "kube-system/canal", "symptom_of": ["node a"]}, True),
        ({"where": "kube-system/canal", "symptom_of": ["node a", "node b"]}, False),
        ({"where": "shop/db", "symptom_of": ["node a", "claim shop/data"]}, False),
        ({"where": "shop/db", "symptom_of": ["node a", "full disk b"]}, False),
        ({"where": "shop/db"}, False),
        ({"where": "b", "suspects": ["a"], "symptom_of": ["node b", "node a"]}, True),
        ({"where": "b", "code": "H10.member", "symptom_of": ["node b"]}, False),
        ({"where": "a", "urgency": Urgency.CLUSTER_DOWN}, False),
    ],
)
def test_only_what_a_skipped_node_explains_is_excused(fields, is_excused):
    finding = excuse_skipped(Finding("it is broken", **fields), ["a"])
    assert (finding.level is Level.WARN) == is_excused


@pytest.mark.parametrize(
    ("image", "is_other"),
    [
        ("registry:5000/rancher/hardened-kubernetes@sha256:" + "1" * 64, False),
        ("registry.k8s.io/kube-proxy:v1.36.4@sha256:" + "1" * 64, False),
        ("registry.k8s.io/kube-proxy:v1.36.3@sha256:" + "1" * 64, True),
        ("registry.k8s.io/kube-proxy:v1.36.40", True),
    ],
)
def test_only_a_tag_can_name_another_release(image, is_other):
    assert _names_other_release(image, "v1.36.4+rke2r1") == is_other


def test_a_skipped_node_is_still_contacted_if_others_are_reached_through_it():
    door, behind = AGENTS[:2]
    login = Login(via=door)
    nodes = (replace(node, login=login) if node.name == behind else node for node in CLUSTER.nodes)
    cluster = leave_out_nodes(replace(CLUSTER, nodes=tuple(nodes)), [door], SERVERS[0])
    assert [node.unreachable_reason for node in cluster.skipped_nodes] == [None]


@pytest.mark.parametrize(
    ("skipped", "state_host", "admin_host", "operations"),
    [
        (SERVERS[2], SERVERS[1], SERVERS[0], {"kubeconfig", "snapshots"}),
        (SERVERS[0], SERVERS[0], SERVERS[0], {"kubeconfig", "snapshots"}),
        (SERVERS[0], SERVERS[1], SERVERS[1], {"snapshots"}),
    ],
)
def test_the_admin_host_and_its_kubeconfig_are_given_up_only_if_it_is_not_contacted(
    skipped, state_host, admin_host, operations
):
    paths = {"kubeconfig": "/config", "snapshots": "/snapshots"}
    cluster = replace(CLUSTER, entry_node=SERVERS[0], operations=paths)
    reduced = leave_out_nodes(cluster, [skipped], state_host)
    assert (reduced.admin_host, set(reduced.operations)) == (admin_host, operations)


def test_a_bastion_keeps_its_kubeconfig_whatever_is_skipped():
    cluster = replace(wetopi(), operations={"kubeconfig": "/config"})
    reduced = leave_out_nodes(cluster, [cluster.admin_host, "rke-cp01"], "")
    assert reduced.operations == {"kubeconfig": "/config"}
