"""Fuzz tests: a parser returns a value or raises `ParseError`, and a gate gives a verdict.

A client can return JSON in another format than the command printed (kubernetes-client/python#1032).
"""

import json
from collections.abc import Callable

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from rke2_acceptance.cluster.queries.host.files import parse_stat
from rke2_acceptance.cluster.queries.host.units import parse_unit
from rke2_acceptance.cluster.queries.kube.events import parse_warning_events
from rke2_acceptance.cluster.queries.kube.namespaces import parse_namespace, parse_namespaces
from rke2_acceptance.cluster.queries.kube.nodes import parse_node, parse_nodes
from rke2_acceptance.cluster.queries.kube.pods import parse_pod, parse_pods
from rke2_acceptance.components.cilium.endpoints import parse_ciliumnodes
from rke2_acceptance.components.etcd.etcd import parse_endpoint_health, parse_member_list
from rke2_acceptance.components.nodes.api import parse_readyz
from rke2_acceptance.components.nodes.identity import parse_kube_system_uid
from rke2_acceptance.components.nodes.network import parse_ping_statistics
from rke2_acceptance.components.nodes.readiness import (
    parse_lease_renew_time,
    parse_lease_renew_times,
)
from rke2_acceptance.components.pods.dns import parse_nslookup
from rke2_acceptance.components.vip.keepalived_config import (
    list_include_patterns,
    parse_config_statements,
    parse_keepalived_config,
)
from rke2_acceptance.components.vip.vip import parse_interface_addresses
from rke2_acceptance.procedures.gates import GATES, GateScope, Phase
from selftests.components.fuzzing import VALUES, ParserFuzzTests
from selftests.components.gate_runner import run_gate
from selftests.components.joined import LIST_CILIUMNODES, LIST_LEASES, LIST_PODS, build_joined_world
from selftests.components.nodes.config_text import parse_config
from selftests.components.texts import (
    CPS,
    PING_OK,
    UID,
    addresses,
    conf,
    health,
    items,
    listing,
    member,
    mirrors,
    node_object,
    pod_object,
    rke2_config,
    unit,
)
from selftests.components.world import AT, Reply, healthy


def conf_parser(text):
    matches = {("conf", pattern): ("conf",) for pattern in list_include_patterns(text)}
    return parse_keepalived_config(
        parse_config_statements("conf", {"conf": text}, matches, "rke-cp01")
    )


def objects(kind, path):
    """Return the JSON that the API of a healthy cluster serves at the path."""
    _, document = build_joined_world().document(path, AT)
    assert document["kind"] == kind
    return json.dumps(document)


SAMPLES: dict[str, tuple[Callable[[str], object], str]] = {
    "addresses": (parse_interface_addresses, addresses("10.72.0.21/23", "10.72.0.20/23")),
    "listing": (parse_member_list, listing(member(node) for node in CPS)),
    "health": (parse_endpoint_health, health(CPS, dead=CPS[:1])),
    "nodes": (
        parse_nodes,
        items([node_object("a", taints=[{"key": "k", "effect": "NoSchedule"}], podCIDRs=["x"])]),
    ),
    "node": (parse_node, objects("Node", "/api/v1/nodes/rke-platform01")),
    "lease": (parse_lease_renew_time, objects("Lease", f"{LIST_LEASES}/rke-platform01")),
    "leases": (parse_lease_renew_times, objects("LeaseList", LIST_LEASES)),
    "ciliumnodes": (parse_ciliumnodes, objects("CiliumNodeList", LIST_CILIUMNODES)),
    "pods of six nodes": (parse_pods, objects("PodList", LIST_PODS)),
    "pods": (
        parse_pods,
        items([*mirrors(CPS), pod_object("p", "n", spec={"nodeSelector": {"a": "b"}})]),
    ),
    "unit": (lambda text: parse_unit(text, "k.service"), unit("k.service", NRestarts="3")),
    "readyz": (parse_readyz, "ok\n200"),
    "ping": (parse_ping_statistics, PING_OK),
    "stat": (parse_stat, "755 root root regular file\n"),
    "uid": (
        parse_kube_system_uid,
        json.dumps({"kind": "Namespace", "metadata": {"name": "kube-system", "uid": UID}}),
    ),
    "keepalived.conf": (conf_parser, conf("rke-cp01")),
    "config.yaml": (
        parse_config,
        rke2_config("rke-cp02"),
    ),
}
DELETED = "2026-01-01T00:00:00Z"
NAMESPACE = {
    "kind": "Namespace",
    "metadata": {"name": "x", "uid": UID, "labels": {"a": "b"}, "deletionTimestamp": DELETED},
    "status": {"conditions": [{"type": "x", "status": "True", "message": "x"}]},
}
POD = {
    "kind": "Pod",
    "metadata": {"name": "p", "namespace": "n", "uid": UID},
    "spec": {"nodeName": "n"},
    "status": {
        "phase": "Pending",
        "conditions": [{"type": "Ready", "status": "False", "reason": "x"}],
        "containerStatuses": [
            {"name": "c", "ready": False, "state": {"terminated": {"exitCode": 1, "reason": "x"}}}
        ],
    },
}
SAMPLES |= {
    "namespace": (parse_namespace, json.dumps(NAMESPACE)),
    "namespaces": (parse_namespaces, items([NAMESPACE])),
    "pod": (parse_pod, json.dumps(POD)),
    "warnings": (parse_warning_events, items([{"type": "Warning", "reason": "x", "message": "y"}])),
    "nslookup": (
        parse_nslookup,
        "Server:\t1.1.1.1\n\nName:\tx\nAddress: 1.2.3.4\n** server can't\n",
    ),
}


def test_every_sample_is_parsed():
    for parse, text in SAMPLES.values():
        parse(text)


class TestAnyAnswer(ParserFuzzTests):
    samples = SAMPLES


GATE_IDS = [gate for gate in GATES if gate.phase in {Phase.B, Phase.C} and not gate.drill]
REPLIES = st.builds(
    Reply,
    raw=st.binary(max_size=60)
    | st.text(max_size=40).map(str.encode)
    | VALUES.map(json.dumps).map(str.encode),
    stderr=st.sampled_from(
        ["", "sudo: x\n", "Error\n", "x: No such file or directory\n", "\x1b[31m"]
    ),
    rc=st.sampled_from([0, 0, 1, 2, 7, 28, 126, 127, 128, 137, 255, -1]),
    cut=st.sampled_from([0, 0, 0, 5]),
)


@pytest.mark.thorough
@pytest.mark.parametrize("gate", GATE_IDS, ids=lambda gate: gate.id)
@settings(max_examples=40, deadline=None, suppress_health_check=list(HealthCheck))
@given(data=st.data())
def test_a_gate_gives_a_verdict_for_any_reply(gate, data):
    """An arbitrary reply never causes an exception or control characters in the message."""
    node = "rke-cp02" if gate.scope is GateScope.CONTROL_PLANE else ""
    world = healthy()
    run_gate(world, gate.id, node)
    sent = sorted(key for key in world.replies if key[1] in world.commands(key[0]))
    if sent:
        world.say(*data.draw(st.sampled_from(sent)), data.draw(REPLIES))
    outcome = run_gate(world, gate.id, node)
    assert outcome.verdict in {"PASS", "FAIL", "UNKNOWN"}
    assert all(char.isprintable() for char in outcome.text)
