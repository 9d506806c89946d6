"""The network test on clusters of every shape, and with nodes and pods that do not cooperate."""

from collections import Counter
from contextlib import nullcontext

import pytest

from rke2_acceptance.cluster.queries.requests import KubeChange, KubeExec, KubeGet
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.drills.sandbox.removal import NamespaceToRemove
from rke2_acceptance.operations.network import pods
from selftests.operations.health.cluster_changes import pod, put
from selftests.operations.health.harness import delete, fault, merge, reply
from selftests.operations.network.harness import connect, create_sandbox, run_network, run_on

NODE = "rke-platform02"
DISCOVERY_FAILED = "Discovery failed for some groups, 1 failing: metrics.k8s.io/v1beta1"
TEST_LABELS = {
    "app.kubernetes.io/managed-by": "rke2-acceptance",
    "rke2-acceptance/run": "elsewhere",
    "rke2-acceptance/test": "network",
    "rke2-acceptance/lifetime-seconds": "1020",
}


def pod_reply(name, stdout="", **fields):
    return {"replies": [{"pod": f"*/{name}", "command": "wait", "stdout": stdout, **fields}]}


@pytest.mark.thorough
def test_a_healthy_cluster_passes_with_every_pair_tested(tmp_path):
    outcome = run_network(tmp_path)
    assert outcome.findings == []
    assert [cell.status for cell in outcome.matrix.paths] == ["passed"] * 30
    assert [cell.status for cell in outcome.matrix.services] == ["passed"] * 18
    assert outcome.facts["dns_pods"] == 2
    assert outcome.namespaces == []


@pytest.mark.thorough
@pytest.mark.parametrize("example", ["single-server", "hardened", "edge", "split-roles"])
def test_other_clusters_pass(tmp_path, example):
    outcome = run_network(tmp_path, example=example)
    assert outcome.findings == []
    assert {cell.status for cell in outcome.matrix.paths + outcome.matrix.services} == {"passed"}


@pytest.mark.thorough
def test_dual_stack_is_tested_over_both_families(tmp_path):
    outcome = run_network(tmp_path, example="dual-stack")
    assert outcome.findings == []
    assert outcome.matrix.families == [4, 6]


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("faults", "summary"),
    [([], []), ([fault("coredns-pod-silent")], [f"FAIL network.dns-pod {NODE}"])],
)
def test_a_self_installed_dns_is_tested(tmp_path, faults, summary):
    labels = {"app": "resolver"}
    ports = [{"name": "dns", "port": 53, "protocol": "UDP"}]
    spec = {"clusterIP": "10.68.0.10", "selector": labels, "ports": ports}
    status = {"podIP": "10.64.4.99", "podIPs": [{"ip": "10.64.4.99"}]}
    owner = {"labels": {"kubernetes.io/service-name": "resolver"}}
    endpoint = {"addresses": ["10.64.4.99"], "nodeName": NODE, "targetRef": {"name": "resolver-1"}}
    outcome = run_network(
        tmp_path,
        delete("Service", namespace="kube-system", name="rke2-coredns-rke2-coredns"),
        put("Service", "dns/resolver", spec=spec),
        put("EndpointSlice", "dns/resolver-a", owner, ports=ports, endpoints=[endpoint]),
        pod("dns/resolver-1"),
        put("Pod", "dns/resolver-1", {"labels": labels}, spec={"nodeName": NODE}, status=status),
        *faults,
    )
    assert outcome.summary == summary
    assert outcome.facts["dns_pods"] == 1


@pytest.mark.thorough
def test_a_cordoned_node_is_tested(tmp_path):
    outcome = run_network(tmp_path, fault("node-cordoned", node=NODE))
    assert outcome.findings == []
    assert len(outcome.matrix.paths) == 30


@pytest.mark.thorough
def test_a_windows_node_is_left_out(tmp_path):
    windows = merge("Node", {"metadata": {"labels": {"kubernetes.io/os": "windows"}}}, name=NODE)
    outcome = run_network(tmp_path, windows)
    assert outcome.findings == []
    assert outcome.facts["windows_nodes"] == [NODE]
    assert NODE not in outcome.matrix.nodes


@pytest.mark.thorough
def test_a_node_that_is_not_ready_gets_no_pod(tmp_path):
    outcome = run_network(tmp_path, fault("node-not-ready", node=NODE))
    assert outcome.summary == [f"UNKNOWN network.node {NODE}"]
    bodies = [request.body or "" for request in outcome.requests if isinstance(request, KubeChange)]
    assert not any(NODE in body for body in bodies)


@pytest.mark.thorough
def test_a_node_that_has_just_died_holds_up_neither_the_start_nor_the_removal(tmp_path):
    def stop_kubelet(world):
        world.hosts[NODE].processes.clear()

    outcome = run_network(tmp_path, stop_kubelet, limits={"network_accept": 3})
    assert f"UNKNOWN network.pod {NODE}" in outcome.summary
    assert not any(line.startswith("FAIL") for line in outcome.summary)
    assert outcome.namespaces == []


@pytest.mark.thorough
def test_an_image_that_cannot_be_pulled_is_unknown(tmp_path):
    outcome = run_network(tmp_path, images={"network": "registry.example/missing:1"})
    assert {(finding.level, finding.code) for finding in outcome.findings} == {
        ("UNKNOWN", "network.pod")
    }
    assert "registry.example/missing:1` cannot be pulled" in outcome.findings[0]
    assert outcome.namespaces == []


@pytest.mark.thorough
def test_a_pod_whose_commands_do_not_work_is_unknown(tmp_path):
    broken = pod_reply("probe-3", "tcp 127.0.0.1:8080 127 sh: wget: not found\n")
    outcome = run_network(tmp_path, broken)
    assert outcome.summary == ["UNKNOWN network.image rke-cp03"]
    assert "wget: not found" in outcome.findings[0]


@pytest.mark.thorough
def test_a_host_that_cannot_run_its_probes_is_unknown(tmp_path):
    outcome = run_network(tmp_path, reply(NODE, "/dev/tcp", "nonsense"))
    assert outcome.summary == [f"UNKNOWN network.ssh {NODE}"]


@pytest.mark.thorough
@pytest.mark.parametrize("every", [2, 10])
def test_loss_is_reported_as_loss(tmp_path, every):
    outcome = run_network(tmp_path, fault("pod-packet-loss", node=NODE, every=every))
    assert outcome.summary == [f"FAIL network.loss {NODE}"]
    assert f"did not arrive ({100 // every} %)" in outcome.findings[0]


@pytest.mark.thorough
def test_the_end_of_the_pods_lifetime_is_not_blamed_on_a_node(tmp_path):
    outcome = run_network(tmp_path, fault("overlay-blocked"), limits={"trial_lives": 1})
    assert {(finding.level, finding.code) for finding in outcome.findings} == {
        ("UNKNOWN", "network.lifetime")
    }
    assert "limits.trial_lives" in outcome.findings[0]


@pytest.mark.thorough
def test_an_unrelated_policy_does_not_hide_a_broken_node(tmp_path):
    policy = merge("GlobalNetworkPolicy", {"spec": {"selector": "app == 'shop'"}}, name="shop")
    outcome = run_network(tmp_path, policy, fault("overlay-blocked", node=NODE))
    assert outcome.summary == [f"FAIL network.blocked {NODE}"]


@pytest.mark.thorough
def test_firewalld_on_the_blamed_node_is_named(tmp_path):
    firewalld = reply(NODE, "is-active firewalld", "active\nactive\n")
    devices = reply(NODE, "nmcli", "eth0:connected\nflannel.1:disconnected\ncali12:unmanaged\n")
    (finding,) = run_network(tmp_path, firewalld, devices, fault("overlay-blocked")).findings
    assert f"firewalld is active on {NODE}" in finding
    assert f"NetworkManager manages flannel.1 on {NODE}" in finding


@pytest.mark.thorough
def test_a_large_cluster_is_sampled_and_its_broken_node_is_found(tmp_path):
    outcome = run_network(
        tmp_path, fault("overlay-blocked", node=NODE), nodes=12, limits={"network_full_mesh": 6}
    )
    assert outcome.summary == [f"FAIL network.blocked {NODE}"]
    assert outcome.matrix.sampled
    assert sum(cell.target == NODE for cell in outcome.matrix.paths) > 4


@pytest.mark.thorough
def test_a_focus_uses_a_few_peers_and_lists_no_nodes(tmp_path):
    outcome = run_network(
        tmp_path, fault("overlay-blocked", node=NODE), nodes=12, focus=[NODE], exclude=["rke-cp01"]
    )
    assert outcome.summary == [f"FAIL network.blocked {NODE}"]
    assert len({request.pod for request in outcome.requests if isinstance(request, KubeExec)}) == 4
    assert "rke-cp01" not in outcome.matrix.nodes
    assert not any(r.path == "/api/v1/nodes" for r in outcome.requests if isinstance(r, KubeGet))


@pytest.mark.thorough
def test_only_expired_namespaces_of_other_tests_are_removed(tmp_path):
    def namespace(name, age, labels):
        metadata = {"labels": labels, "creationTimestamp": f"now-{age}"}
        return merge("Namespace", {"metadata": metadata}, name=f"rke2-acceptance-network-{name}")

    outcome = run_network(
        tmp_path,
        namespace("expired", "18m", TEST_LABELS),
        namespace("recent", "16m", TEST_LABELS),
        namespace("unlabelled", "9d", {}),
    )
    assert outcome.findings == []
    assert sorted(outcome.namespaces) == [
        "rke2-acceptance-network-recent",
        "rke2-acceptance-network-unlabelled",
    ]


@pytest.mark.thorough
def test_a_concurrent_run_is_neither_disturbed_nor_removed(tmp_path):
    with connect(tmp_path) as client:
        other = create_sandbox(client, "other")
        targets = pods.create_pods(other, [NODE])
        outcome = run_on(client)
        assert outcome.findings == []
        assert outcome.namespaces == [other.namespace]
        assert list(pods.wait_for_pods(other, targets)[0]) == [NODE]


@pytest.mark.thorough
def test_forwarding_that_the_test_pod_turns_on_again_is_reported(tmp_path):
    outcome = run_network(tmp_path, reply(NODE, "ipv4/ip_forward", "0\n", times=1))
    assert outcome.summary == [f"FAIL network.forwarding {NODE}"]
    assert "was 0" in outcome.findings[0]


@pytest.mark.thorough
def test_a_firewall_that_rejects_udp_does_not_pass_for_the_pod(tmp_path):
    class Uncounted(Counter):
        """Loses the datagrams of the pod on one node, as if a firewall had answered for it."""

        def __init__(self, world):
            super().__init__()
            self.world = world

        def __getitem__(self, key):
            pods = self.world.objects.select("Pod", node_name=NODE)
            is_rejected = any(pod["metadata"]["uid"] == key[0] for pod in pods)
            return min(super().__getitem__(key), 1) if is_rejected else super().__getitem__(key)

    def reject(world):
        world.pod_network.datagrams = Uncounted(world)

    outcome = run_network(tmp_path, reject)
    assert outcome.summary == [f"FAIL network.udp {NODE}"]
    assert "rejected by a firewall" in outcome.findings[0]


@pytest.mark.parametrize(
    ("blocker", "is_removed"), [(DISCOVERY_FAILED, True), ("pods remain", False)]
)
def test_an_empty_namespace_that_waits_for_an_aggregated_api_counts_as_removed(
    tmp_path, blocker, is_removed
):
    stuck = {
        "metadata": {
            "uid": "stuck",
            "deletionTimestamp": "now-1m",
            "finalizers": ["example.com/a"],
        },
        "status": {"conditions": [{"type": "Blocked", "status": "True", "message": blocker}]},
    }
    with connect(
        tmp_path, merge("Namespace", stuck, name="stuck"), limits={"trial_removal": 0.1}
    ) as client:
        sandbox = create_sandbox(client)
        sandbox.accepts_empty_namespace = True
        with nullcontext() if is_removed else pytest.raises(InconclusiveError, match=blocker):
            sandbox.create_remover().remove([NamespaceToRemove("stuck", "run-1", "stuck")])
