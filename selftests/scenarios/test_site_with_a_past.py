"""Tests that neither months of use nor the suite's own drills and upgrades fail a gate."""

import json
import re
from pathlib import PurePosixPath

import pytest
import yaml

from machines.argocd import manual
from rke2_acceptance.cluster.queries.context import WARNINGS
from rke2_acceptance.lab.components.argocd.gitops import INVENTORY_VALUES
from rke2_acceptance.lab.components.ceph.storage import CEPH_FSID
from rke2_acceptance.procedures.gates import Phase
from selftests.advice.commands import status as read_status
from selftests.passed import pass_all_before, pass_also
from selftests.session.suite import begin, log_lines, suite, verdicts

pytestmark = pytest.mark.thorough

REPEATABLE_PHASES = " or ".join(
    f"gate_{phase}" for phase in ("0", "b", "c", "e", "d", "d2", "w", "f", "g")
)
LEFTOVER_POLICY = {
    "kind": "CiliumNetworkPolicy",
    "namespace": "cilium-test-1",
    "name": "deny",
    "merge": {"spec": {}},
}
NEW_NAMESPACE = {
    "kind": "Namespace",
    "name": "cilium-test-1",
    "merge": {"metadata": {"creationTimestamp": "now-5m"}},
}


def run_on_site(reports, *arguments, extra=(), status=0):
    options = (
        "--lab",
        "--scenario=site-with-a-past",
        f"--reports={reports}",
        "--operator=operator",
    )
    result = begin(*arguments, *options, *extra, is_command=True, limit=900)()
    assert result.status == status, result.screen
    return result


def list_attestations(reports):
    """Return the sign-offs of phases 0 and F. One quotes the digest that F0.plan has logged."""
    digest = re.findall(r"([0-9a-f]{64})  \S+\.tfplan", json.dumps(log_lines(reports)))[-1]
    return [
        "--attest=0.3=main is protected",
        f"--attest=F0.apply=applied {digest}",
        "--attest=F1.a=192.168.96.31 is allocated to the gateway",
        "--attest=F1.b=the storage team installs 10.72.0.0/23 via 192.168.96.31",
        f"--attest=F2.pre=clusterID {CEPH_FSID} is the fsid, pool kubernetes is dedicated",
    ]


def test_the_pods_of_deployments_have_a_past_too(tmp_path):
    check = tmp_path / "test_past.py"
    check.write_text(
        "from kubernetes import client\n"
        "def test_restarts(kube):\n"
        "    pods = client.CoreV1Api(kube).list_namespaced_pod('argocd').items\n"
        "    running = [pod for pod in pods if pod.status.phase == 'Running']\n"
        "    assert {pod.status.container_statuses[0].restart_count for pod in running} == {2}\n"
    )

    assert "1 of 1 check PASS" in run_on_site(tmp_path / "reports", str(check)).text


def build_synced_row(item):
    """Return the entry with which Argo CD lists an object that it has applied."""
    group, _, version = item["apiVersion"].rpartition("/")
    row = {"group": group, "version": version, "kind": item["kind"], "status": "Synced"}
    return row | item["metadata"]


def test_the_drift_drill_passes_with_the_two_files_of_the_manual(tmp_path):
    (application_path, application), (config_map_path, config_map) = (
        (PurePosixPath(path), yaml.safe_load(text)) for path, text in manual.read_files().items()
    )
    assert str(application_path.parent) == INVENTORY_VALUES["argocd_path"]
    assert str(config_map_path.parent) == application["spec"]["source"]["path"]
    assert application["spec"]["source"]["repoURL"] == INVENTORY_VALUES["infrastructure_repository"]
    # The lab does not sync new files, so the scenario has the result of their first sync.
    application["status"] = {
        "sync": {"status": "Synced", "revision": "c0ffee1"},
        "health": {"status": "Healthy"},
        "resources": [build_synced_row(config_map)],
    }
    root = {"kind": "Application", "namespace": "argocd", "name": "root"}
    objects = [
        *(
            {"kind": item["kind"], **item["metadata"], "merge": item}
            for item in (config_map, application)
        ),
        root | {"merge": {"status": {"resources": [build_synced_row(application)]}}},
    ]
    scenario = tmp_path / "committed.yaml"
    scenario.write_text(json.dumps({"name": "committed", "healthy": True, "objects": objects}))
    reports = pass_all_before(tmp_path / "reports", Phase.G)
    pass_also(reports, "G.4", "G.7")

    run_on_site(reports, "--gate=G.6,G.9", "--authorize=lead", extra=[f"--scenario={scenario}"])

    (record,) = (
        line for line in log_lines(reports) if line["kind"] == "gate" and line["gate"] == "G.9"
    )
    assert record["verdict"] == "PASS"
    assert "which Application drift-check manages" in record["facts"]["observed"]
    assert WARNINGS not in record["facts"]


@pytest.mark.extended
def test_every_repeatable_phase_passes_after_the_drills_and_an_upgrade(tmp_path):
    adoption = "--adopt=0,b,c,f6,e,d,d2,g=lead: the apply runbook"
    run_on_site(tmp_path, adoption, "--attest=0.3=main is protected")
    run_on_site(tmp_path, "--gate=C.6,W-1,W-2", "--authorize=lead")
    run_on_site(tmp_path, "--gate=F0.plan")
    attestations = list_attestations(tmp_path)
    run_on_site(tmp_path, "-m", "gate_f", *attestations[1:])
    run_on_site(tmp_path, "upgrade", "before", "--to=v1.36.4+rke2r1")
    run_on_site(tmp_path, "upgrade", "watch")
    line_count = len(log_lines(tmp_path))

    # The drills run again here, so the later phases also see their fresh restarts.
    run_on_site(tmp_path, "-m", REPEATABLE_PHASES, "--authorize=lead", *attestations)

    records = [line for line in log_lines(tmp_path)[line_count:] if line["kind"] == "gate"]
    passed = {record["gate"] for record in records if record["verdict"] == "PASS"}
    assert passed >= {"0.2", "B.8", "C.6", "E.0", "D.1", "D2.connectivity", "W-1", "F2.e", "G.1"}
    assert {record["verdict"] for record in records} <= {"PASS", "ATTESTED", "DEFERRED"}
    run_on_site(tmp_path, "health")


@pytest.mark.parametrize(
    ("change", "verdict", "text"),
    [
        ({"faults": ["connectivity-restart"]}, "FAIL", "restarted during the connectivity test"),
        ({"faults": [{"connectivity-fails": ["check-log-errors"]}]}, "FAIL", "Regeneration failed"),
        ({"objects": [LEFTOVER_POLICY]}, "UNKNOWN", "not started"),
        ({"objects": [NEW_NAMESPACE]}, "UNKNOWN", "not started"),
    ],
    ids=["restart", "error", "leftover-policy", "running-test"],
)
def test_the_past_excuses_nothing_new_in_the_connectivity_test(tmp_path, change, verdict, text):
    scenario = tmp_path / "change.yaml"
    # `healthy` keeps the lab's long timeouts, none of which expires here.
    scenario.write_text(json.dumps({"name": "change", "healthy": True, **change}))
    reports = pass_all_before(tmp_path / "reports", Phase.W)

    result = run_on_site(
        reports, "--gate=D2.connectivity", extra=[f"--scenario={scenario}"], status=1
    )

    assert verdicts(reports)["D2.connectivity"] == verdict
    assert text in result.text


def test_a_provisioner_that_does_not_return_after_the_uncordon_fails_the_drain(tmp_path):
    faults = [{"image-pull-fails": "cephcsi"}, {"limit": {"name": "replicas_back", "value": 5}}]
    scenario = tmp_path / "change.yaml"
    scenario.write_text(
        json.dumps({"name": "change", "phase": "g", "healthy": True, "faults": faults})
    )
    reports = pass_all_before(tmp_path / "reports", Phase.W)

    result = suite(
        "--lab", f"--scenario={scenario}", f"--reports={reports}", "--gate=W-1", "--authorize=lead"
    )

    assert verdicts(reports)["W-1"] == "FAIL", result.screen
    assert "has 2 of 3 replicas ready after rke-platform01 was uncordoned" in result.text


def test_the_commands_after_a_failure_keep_only_the_healthy_scenario(tmp_path):
    scenario = tmp_path / "fault.yaml"
    scenario.write_text(
        "name: another helm\n"
        "replies: [{host: wetopi-ops01, command: helm version, stdout: v4.0.1+g12500dd}]"
    )
    reports = pass_all_before(tmp_path / "reports", Phase.W)

    result = run_on_site(reports, "--gate=E.0", extra=[f"--scenario={scenario}"], status=1)

    (rerun,) = re.findall(r"(?m)^  re-run .*", result.screen)
    for command in (rerun, read_status(reports).splitlines()[-1]):
        assert re.findall(r"--scenario=(\S+)", command) == ["site-with-a-past"]


def test_placement_rules_excuse_no_replica_while_another_worker_is_under_pressure(tmp_path):
    taint = {"key": "node.kubernetes.io/disk-pressure", "effect": "NoSchedule"}
    node = {"kind": "Node", "name": "rke-platform03", "merge": {"spec": {"taints": [taint]}}}
    change = {
        "faults": [{"limit": {"name": "replicas_back", "value": 2}}],
        "triggers": [{"when": "drain rke-platform01", "objects": [node]}],
    }
    scenario = tmp_path / "change.yaml"
    scenario.write_text(json.dumps({"name": "change", "phase": "g", "healthy": True, **change}))
    reports = pass_all_before(tmp_path / "reports", Phase.W)

    result = suite(
        "--lab", f"--scenario={scenario}", f"--reports={reports}", "--gate=W-1", "--authorize=lead"
    )

    assert verdicts(reports)["W-1"] == "FAIL", result.screen
    assert "has the taint node.kubernetes.io/disk-pressure" in result.text
    assert "UNDONE" in result.text
