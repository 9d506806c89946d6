"""Tests of the health checks on clusters that differ from the built-in runbook's."""

from dataclasses import replace

import pytest

from rke2_acceptance.cluster.inventory.health_checks import CHECKS, explain_left_out
from rke2_acceptance.cluster.inventory.parts import DEFAULT_PARTS, Part
from rke2_acceptance.cluster.queries.findings import Finding, Fix
from rke2_acceptance.records.report.problems import group_by_cause
from selftests.operations.health.cluster_changes import condition, owned_by, put
from selftests.operations.health.harness import delete, fault, load_example, merge, timestamp
from selftests.operations.health.node_changes import node_args

NOT_THE_RUNBOOK = DEFAULT_PARTS - {Part.RUNBOOK_SITE}
STORAGE = "etcd.rke2.cattle.io/snapshot-storage-node"
USES_S3 = node_args("--etcd-s3", "true", node="solo")


def upload(hours):
    metadata = {"labels": {STORAGE: "s3"}}
    status = {"size": "5Mi", "readyToUse": True, "creationTime": timestamp(hours=hours)}
    return put(
        "ETCDSnapshotFile",
        "a",
        metadata,
        spec={"nodeName": "solo", "location": "s3://b/a"},
        status=status,
    )


def without_snapshots(node, joined):
    registered = merge("Node", {"metadata": {"creationTimestamp": joined}}, name=node)
    return registered, delete("ETCDSnapshotFile", labels={STORAGE: node})


def list_findings(results):
    return [finding for result in results.values() for finding in result.findings]


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("example", "checks"),
    [
        ("single-server", "H5 H7 H8 H10 H15 H18 H30 H33 H35"),
        ("split-roles", "H1 H5 H8 H10 H17 H18 H29 H35"),
        ("hardened", "H30 H35"),
        ("dual-stack", "H13 H15 H24 H25"),
    ],
)
def test_a_healthy_example_has_no_finding(lab, example, checks):
    results = lab.run_all(checks.split(), example=example)
    assert list_findings(results) == []
    assert {result.verdict for result in results.values()} == {"PASS"}


BROKEN = {
    "no Canal": ("edge", {"H30.add-on": "FAIL"}, fault("cni-missing")),
    "no kube-vip": (
        "hardened",
        {"H30.add-on": "FAIL"},
        delete("DaemonSet", namespace="kube-system", name="kube-vip-ds"),
        delete("Pod", labels={"app.kubernetes.io/name": "kube-vip-ds"}),
    ),
    "no Calico": ("hardened", {"H30.add-on": "FAIL"}, fault("cni-missing")),
    "no bundled Cilium": ("dual-stack", {"H25.missing": "FAIL"}, fault("cni-missing")),
    "blocked tunnel": (
        "dual-stack",
        {"H25.pod-network": "FAIL"},
        fault("tunnel-blocked", node="node2.example.com"),
    ),
    "pod CIDR outside the IPv6 range": (
        "dual-stack",
        {"H25.pod-cidr": "FAIL"},
        merge(
            "CiliumNode", {"spec": {"ipam": {"podCIDRs": ["fd99::/64"]}}}, name="node2.example.com"
        ),
    ),
    "two holders with kube-vip": (
        "hardened",
        {"H35.vip": "FAIL"},
        fault("vip-held-by", nodes=["cp-1", "cp-2"]),
    ),
    "no holder with keepalived": ("dual-stack", {"H24.vip": "FAIL"}, fault("vip-nowhere")),
    "stopped keepalived": (
        "dual-stack",
        {"H24.stopped": "FAIL"},
        fault("keepalived-stopped", node="node2.example.com"),
    ),
    "different versions without a pin": (
        "edge",
        {"H15.mixed": "FAIL"},
        merge("Node", {"status": {"nodeInfo": {"kubeletVersion": "v1.2.3"}}}, name="edge-agent-1"),
    ),
    "no place for copies": ("single-server", {"H6.no-copy": "WARN"}),
    "stale uploads": ("single-server", {"H6.no-copy": "FAIL"}, upload(hours=100), USES_S3),
    "uploads turned off": ("single-server", {"H6.no-copy": "WARN"}, upload(hours=100)),
    "new server": ("single-server", {"H5.overdue": "WARN"}, *without_snapshots("solo", "now-1h")),
    "old server": ("single-server", {"H5.overdue": "FAIL"}, *without_snapshots("solo", "now-7d")),
}


@pytest.mark.thorough
@pytest.mark.parametrize("case", BROKEN)
def test_a_problem_of_an_example_is_found(lab, case):
    example, expected, *changes = BROKEN[case]
    result = lab.run(next(iter(expected)).partition(".")[0], *changes, example=example)
    assert expected.items() <= {(row.code, row.level.value) for row in result.findings}


@pytest.mark.parametrize(("joined", "level"), [("now-30m", "WARN"), ("now-7d", "FAIL")])
def test_a_server_of_the_runbook_may_await_its_first_snapshot_too(lab, joined, level):
    result = lab.run("H5", *without_snapshots("rke-cp02", joined))
    assert result.levels == {"H5.overdue rke-cp02": level}


@pytest.mark.parametrize("has_others", [False, True])
def test_the_file_of_an_unfinished_save_is_no_snapshot(lab, has_others):
    name = "etcd-snapshot-solo-1799420400.part"
    partial = put(
        "ETCDSnapshotFile",
        f"local-{name}",
        {"labels": {STORAGE: "solo"}},
        spec={"snapshotName": name, "nodeName": "solo", "location": f"file:///snapshots/{name}"},
        status={"size": "1Mi", "readyToUse": True, "creationTime": timestamp(minutes=0)},
    )
    changes = () if has_others else without_snapshots("solo", "now-7d")
    result = lab.run("H5", *changes, partial, example="single-server")
    assert result.codes == (set() if has_others else {"H5.overdue"})


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("setting", "is_upgraded", "is_missed"),
    [
        ("cloud-provider-name: external", True, False),
        ("cloud-provider-name: external", False, True),
        ("debug: false", True, True),
    ],
)
def test_a_release_may_leave_the_cloud_controller_to_the_provider(
    lab, setting, is_upgraded, is_missed
):
    upgrade = fault("node-upgraded", node="rke-cp01", version="v1.36.8+rke2r1")
    removal = delete("Pod", namespace="kube-system", name="cloud-controller-manager-rke-cp01")
    changes = [upgrade] * is_upgraded + [removal] * is_missed
    result = lab.run("H17", fault("config-on-servers", text=setting), *changes)
    assert ("H17.static-pod" in result.codes) is is_missed


def test_a_recent_upload_counts_as_a_copy(lab):
    assert lab.run("H6", upload(hours=1), USES_S3, example="single-server").findings == []


@pytest.mark.thorough
def test_a_stopped_etcd_only_server_is_one_problem(lab):
    stopped = fault("server-stopped", node="etcd-1")
    results = lab.run_all(["H8", "H10", "H13"], stopped, example="split-roles")
    (problem,) = group_by_cause(list_findings(results))
    assert problem.main.id == "H13.stopped etcd-1"


def test_an_even_number_of_members_is_a_warning(lab):
    played = load_example("load-balancer")
    played = replace(played, nodes=(*played.control_planes[:2], played.workers[0]))
    assert lab.run("H10", example=played).levels == {"H10.even etcd": "WARN"}


def test_an_external_datastore_leaves_out_the_checks_of_etcd(lab):
    played = load_example("single-server")
    played = replace(played, nodes=(replace(played.nodes[0], has_etcd=False),))
    left_out = {check.id for check in CHECKS if "etcd" in explain_left_out(played, check.id)}
    assert left_out == {"H5", "H6", "H7", "H8", "H9", "H10"}
    results = lab.run_all(["H1", "H15", "H17", "H18", "H29"], example=played)
    assert list_findings(results) == []
    assert "the stored sample Secret" in results["H29"].facts["left_out"]


def test_the_second_cilium_operator_may_wait_on_a_single_node(lab):
    played = load_example("dual-stack")
    reason = {"reason": "Unschedulable", "message": "didn't match pod anti-affinity rules"}
    status = {"phase": "Pending", **condition("PodScheduled", "False", **reason)}
    owner = owned_by("ReplicaSet", "cilium-operator-1")
    spare = put(
        "Pod", "kube-system/cilium-operator-1-a", owner, spec={"containers": []}, status=status
    )
    assert lab.run("H17", spare, example=replace(played, nodes=played.nodes[:1])).findings == []
    assert lab.run("H17", spare, example=played).codes == {"H17.not-ready"}


@pytest.mark.thorough
def test_advice_has_the_nodes_own_paths_and_no_sudo_for_root(lab):
    as_root = lab.run("H5", *without_snapshots("solo", "now-7d"), example="single-server").text
    assert "on solo: /usr/bin/rke2 etcd-snapshot save\n" in f"{as_root}\n"
    assert "sudo" not in as_root
    moved = lab.run("H5", *without_snapshots("etcd-1", "now-7d"), example="split-roles").text
    assert "on etcd-1: sudo /opt/rke2/bin/rke2 etcd-snapshot save --data-dir /data/rke2" in moved


def test_a_node_that_is_never_contacted_is_one_problem(lab):
    reason = Finding("edge-agent-1 reports a loopback address", hint=Fix("correct its node-ip"))

    def mark(cluster):
        server, agent, other = cluster.nodes
        return replace(cluster, nodes=(server, replace(agent, unreachable_reason=reason), other))

    results = lab.run_all(["H1", "H11", "H13", "H15", "H16"], example="edge", adapt=mark)
    (problem,) = group_by_cause(list_findings(results))
    assert (problem.main.observed, problem.main.fix) == (reason.observed, (reason.hint,))
    assert [result.verdict for result in results.values()] == [*["UNKNOWN"] * 4, "PASS"]


def test_ceph_and_argo_cd_need_no_tables(lab):
    settings = {"parts": NOT_THE_RUNBOOK, "ceph": None, "names": {}}
    results = lab.run_all(["H20", "H27"], **settings)
    assert list_findings(results) == []
    assert "Ceph's monitors" in results["H20"].facts["left_out"]
    results = lab.run_all(["H20", "H27"], example="edge", parts=frozenset({Part.CEPH, Part.ARGOCD}))
    assert {row.code for row in list_findings(results)} == {"H20.driver", "H27.not-installed"}


@pytest.mark.thorough
def test_removing_a_part_reports_the_open_failure_of_its_portion_once(lab):
    def remove(cluster):
        return replace(cluster, parts=cluster.parts - {Part.KEEPALIVED})

    stopped = fault("keepalived-stopped", node="node2.example.com")
    assert lab.run("H13", stopped, example="dual-stack").verdict == "FAIL"
    first = lab.run("H13", stopped, example="dual-stack", adapt=remove)
    assert (first.verdict, first.codes) == ("FAIL", {"H13.left-out"})
    assert "earlier: node2.example.com: keepalived" in first.text
    assert lab.run("H13", example="dual-stack", adapt=remove).verdict == "PASS"


def test_a_check_whose_part_could_not_be_detected_is_unknown(lab):
    result = lab.run("H24", example="single-server", discovery_errors=("the API refused",))
    assert (result.verdict, result.findings[0].observed) == ("UNKNOWN", "the API refused")
