"""H37 says how a cluster differs from its inventory."""

import json

import pytest

from selftests.operations.health.harness import HealthLab, delete, fault, merge

pytestmark = pytest.mark.thorough


ETCD_ROLE = "node-role.kubernetes.io/etcd"


@pytest.fixture
def lab(tmp_path):
    return HealthLab(tmp_path)


def started_with(*arguments):
    annotations = {"rke2.io/node-args": json.dumps(["server", *arguments])}
    return merge("Node", {"metadata": {"annotations": annotations}}, name="rke-cp01")


def test_the_default_lab_agrees_with_its_inventory(lab):
    assert lab.run("inventory").findings == []


@pytest.mark.parametrize("check", ["inventory", "H16"])
def test_a_node_under_a_second_name_is_not_advised_into_the_inventory(lab, check):
    result = lab.run(check, fault("node-extra", name="ubuntu", address="10.72.0.41"))
    (finding,) = (row for row in result.findings if row.code in {"H16.unlisted", "H37.node-added"})
    assert "has the address of rke-platform01" in finding.observed
    assert "node-name" in finding.hint


def test_each_difference_is_a_finding(lab):
    result = lab.run(
        "inventory",
        started_with("--cluster-cidr", "10.9.0.0/16", "--profile", "cis", "--cni", "none"),
        merge("Node", {"metadata": {"labels": {ETCD_ROLE: None}}}, name="rke-cp02"),
        fault("node-reports-address", node="rke-cp03", address="192.0.2.7"),
        fault("node-extra", name="new-agent", address="192.0.2.8"),
        delete("Node", name="rke-platform01"),
    )
    assert result.levels == {
        "H37.network network.pods": "FAIL",
        "H37.network network.services": "FAIL",
        "H37.profile rke-cp01": "FAIL",
        "H37.role rke-cp02": "FAIL",
        "H37.address rke-cp03": "FAIL",
        "H37.node-added new-agent": "WARN",
        "H37.node-gone rke-platform01": "FAIL",
    }


def test_a_join_address_that_the_inventory_does_not_name_is_a_warning(lab):
    arguments = ["server", "--tls-san", "new.example.com", "--server", "https://new.example.com"]
    annotations = {"rke2.io/node-args": json.dumps(arguments)}
    changes = [
        merge("Node", {"metadata": {"annotations": annotations}}, name=f"rke-cp0{number}")
        for number in (1, 2, 3)
    ]
    assert lab.run("inventory", *changes).levels["H37.endpoint network.endpoint"] == "WARN"


def test_a_list_that_cannot_be_read_is_unknown(lab):
    result = lab.run("inventory", fault("api-answers", request="/daemonsets", status=500))
    assert result.verdict == "UNKNOWN"
