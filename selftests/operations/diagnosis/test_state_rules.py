"""The rules on state name a cause, and leave clusters that work alone."""

import json
from types import SimpleNamespace

import pytest

from rke2_acceptance.cluster.queries.findings import Finding, Level
from rke2_acceptance.cluster.queries.kube.nodes import parse_node
from rke2_acceptance.operations.diagnosis.state_rules import (
    check_shared_addresses,
    check_version_skew,
)
from rke2_acceptance.records.applylog.explanations import (
    EXPLANATIONS,
    Explanation,
    serialize_explanations,
)
from rke2_acceptance.records.report.explanations import explain_health_rows
from rke2_acceptance.records.report.problems import group_by_cause

OLD = "v1.30.7+rke2r1"
NEW = "v1.31.4+rke2r1"


def build_node(name, version=OLD, addresses=(), ready="True"):
    """Return a Node, which runs an API server if its name starts with `server`."""
    labels = {"node-role.kubernetes.io/control-plane": "true"} if name.startswith("server") else {}
    if name.startswith("etcd"):
        labels["node-role.kubernetes.io/etcd"] = "true"
    status = {
        "nodeInfo": {"kubeletVersion": version},
        "addresses": [{"type": "InternalIP", "address": address} for address in addresses],
        "conditions": [{"type": "Ready", "status": ready}],
    }
    metadata = {"name": name, "uid": name, "labels": labels}
    return parse_node(json.dumps({"kind": "Node", "metadata": metadata, "status": status}))


@pytest.mark.parametrize(
    ("versions", "is_ahead"),
    [
        ({"server": OLD, "agent": NEW}, True),
        ({"server-1": NEW, "server-2": OLD, "agent": NEW}, True),
        ({"server": "v1.9.0+rke2r1", "agent": "v1.10.0"}, True),
        ({"server-1": NEW, "server-2": OLD, "agent": OLD}, False),
        ({"server": NEW, "agent": OLD}, False),
        ({"server": OLD, "agent": "v1.30.8+rke2r1"}, False),
        ({"server": "", "agent": NEW}, False),
    ],
)
def test_a_kubelet_must_not_be_a_minor_version_ahead_of_any_api_server(versions, is_ahead):
    findings = list(check_version_skew([build_node(*row) for row in versions.items()]))
    assert len(findings) == is_ahead
    assert all("Upgrade no further agent" in finding.fix[0] for finding in findings)


@pytest.mark.parametrize("names", [["etcd-1"], ["agent"], ["etcd-1", "agent"]])
def test_a_server_that_runs_etcd_is_never_told_to_downgrade(names):
    (finding,) = check_version_skew([build_node("server"), *(build_node(n, NEW) for n in names)])
    assert "etcd-1" not in finding.hint
    assert ("reinstall the oldest server's version on agent" in finding.hint) is ("agent" in names)


@pytest.mark.parametrize(
    ("addresses", "ready", "expected"),
    [
        (["10.0.2.15"], "True", ["a", "b"]),
        (["10.0.2.15"], "False", ["a", "b"]),
        (["10.0.2.15"], "Unknown", []),
        (["10.0.2.16", "172.17.0.1"], "True", []),
        ([], "True", []),
    ],
)
def test_live_nodes_must_not_share_their_primary_address(addresses, ready, expected):
    first = build_node("a", addresses=["10.0.2.15", "172.17.0.1"])
    second = build_node("b", addresses=addresses, ready=ready)
    assert [finding.where for finding in check_shared_addresses([first, second])] == expected


def test_the_effects_of_a_shared_address_are_on_its_card():
    causes = check_shared_addresses([build_node(name, addresses=["10.0.2.15"]) for name in "ab"])
    effects = [
        Finding("cannot be reached", code="H34.unreachable", where="a"),
        Finding("was not contacted", code="H11.unknown", where="b", level=Level.UNKNOWN),
    ]
    unrelated = Finding("cannot be reached", code="H34.unreachable", where="c")
    first, second = group_by_cause([*effects, unrelated, *causes])
    assert (first.main.code, first.symptoms) == ("H16.address", effects)
    assert second.main.where == "c"


def explain_card(findings, *explanations):
    record = SimpleNamespace(facts={EXPLANATIONS: serialize_explanations(explanations)})
    return explain_health_rows({}, findings, [record])


def test_a_card_does_not_repeat_a_rules_finding_as_its_suspect():
    (cause,) = check_version_skew([build_node("server"), build_node("agent", NEW)])
    effect = Finding("is not Ready", code="H17.not-ready", where="a/b")
    row = Explanation(
        "node agent",
        logged=("event: it waits",),
        suspect=cause.observed,
        findings=(effect.id,),
        chain=("pod a/b", "node agent"),
        causes=(cause.id,),
    )
    rows = explain_card([cause, effect], row)
    assert (rows["suspect"], rows["logged"]) == ([], ["event: it waits"])


@pytest.mark.parametrize(
    ("host_fields", "is_pod_conclusive", "expected"),
    [
        ({"is_conclusive": True}, True, "from the host"),
        ({"fix": ("Open the ports.",)}, False, "from the host"),
        ({"fix": ("Open the ports.",)}, True, "from the pod"),
    ],
)
def test_a_server_and_its_etcd_pod_give_one_suspect(host_fields, is_pod_conclusive, expected):
    member = Finding("is down", code="H10.stopped", where="server")
    label = "pod kube-system/etcd-server"
    host = Explanation("server", suspect="from the host", findings=(member.id,), **host_fields)
    pod = Explanation(
        label,
        suspect="from the pod",
        is_conclusive=is_pod_conclusive,
        findings=(member.id,),
        chain=(label,),
    )
    assert explain_card([member], host, pod)["suspect"] == [expected]
