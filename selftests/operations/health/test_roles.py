"""Health judges DNS, add-ons, nodes and volumes by what they do, and not by their default form."""

import json
from base64 import b64encode
from datetime import UTC, datetime, timedelta

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ed25519

from rke2_acceptance.operations.network.pods import NetworkObjects
from selftests.operations.health.cluster_changes import (
    WORKER,
    api_answers,
    condition,
    owned_by,
    pod,
    put,
)
from selftests.operations.health.harness import delete, fault
from selftests.operations.network.harness import connect

SERVERS = ("rke-cp01", "rke-cp02", "rke-cp03")
NO_DNS_SERVICE = delete("Service", namespace="kube-system", name="rke2-coredns-rke2-coredns")
INGRESS_CHART = put("HelmChart", "kube-system/rke2-ingress-nginx")


def arguments(node, *words):
    return put("Node", node, {"annotations": {"rke2.io/node-args": json.dumps(words)}})


def own_dns(address, *, ready=True):
    ports = [{"port": 53, "protocol": "UDP"}]
    labels = {"kubernetes.io/service-name": "resolver"}
    endpoints = [{"addresses": ["10.42.0.9"], "targetRef": {"name": "resolver-1"}}]
    return (
        put("Service", "dns/resolver", spec={"clusterIP": address, "ports": ports}),
        put(
            "EndpointSlice", "dns/resolver-a", {"labels": labels}, ports=ports, endpoints=endpoints
        ),
        pod("dns/resolver-1", not_ready_since="" if ready else "now-1h"),
    )


def daemon_set(name, count=1, release="rke2-ingress-nginx"):
    counts = ("desiredNumberScheduled", "updatedNumberScheduled", "numberAvailable")
    metadata = {"annotations": {"meta.helm.sh/release-name": release}}
    return put("DaemonSet", f"edge/{name}", metadata, spec={}, status=dict.fromkeys(counts, count))


def static_kube_vip(node):
    spec = {"nodeName": node, "containers": [{"name": "app", "image": "kube-vip:v1"}]}
    return pod(f"kube-system/vip-{node}", metadata=owned_by("Node", node), spec=spec)


def windows(version):
    info = {"operatingSystem": "windows", "kubeletVersion": version}
    return put("Node", WORKER, status={"nodeInfo": info})


def longhorn(robustness, **status):
    return put("Volume", "longhorn-system/data", status={"robustness": robustness, **status})


def node_condition(kind):
    return put("Node", WORKER, status=condition(kind, "True"))


CUSTOM_ADDRESS = arguments(SERVERS[0], "server", "--cluster-dns", "10.68.0.53")
LOCAL_CACHE = arguments(WORKER, "agent", "--kubelet-arg", "cluster-dns=169.254.20.10")
# Each row is the check, its findings as `kind level`, and the changes to the healthy cluster.
CASES = {
    "own DNS": ("H31", "", NO_DNS_SERVICE, *own_dns("10.68.0.10")),
    "DNS at a wrong address": ("H31", "no-endpoint FAIL", NO_DNS_SERVICE, *own_dns("10.68.0.53")),
    "custom DNS address": ("H31", "", NO_DNS_SERVICE, CUSTOM_ADDRESS, *own_dns("10.68.0.53")),
    "only an unused DNS works": (
        "H31",
        "no-endpoint FAIL",
        CUSTOM_ADDRESS,
        *own_dns("10.68.0.53", ready=False),
    ),
    "DNS cache": ("H31", "", LOCAL_CACHE, daemon_set("node-local-dns")),
    "missing DNS cache": ("H31", "cache WARN", LOCAL_CACHE),
    "renamed ingress": ("H30", "", INGRESS_CHART, daemon_set("front")),
    "ingress on no node": ("H30", "add-on FAIL", INGRESS_CHART, daemon_set("front", 0)),
    "only the backend": ("H30", "add-on FAIL", INGRESS_CHART, daemon_set("front-defaultbackend")),
    "another release": ("H30", "add-on FAIL", INGRESS_CHART, daemon_set("front", release="shop")),
    "kube-vip on all servers": ("H30", "", *map(static_kube_vip, SERVERS)),
    "kube-vip on two servers": ("H30", "unavailable FAIL", *map(static_kube_vip, SERVERS[:2])),
    "drained once": ("H16", "", node_condition("Drained")),
    "planned reboot": ("H16", "condition WARN", node_condition("RebootRequired")),
    "negated condition": ("H16", "condition FAIL", node_condition("ClockNotSynced")),
    "faulted volume": ("H20", "replicas FAIL", longhorn("faulted")),
    "rebuilding volume": ("H20", "replicas WARN", fault("longhorn-degraded")),
    "neglected volume": ("H20", "replicas FAIL", longhorn("degraded", lastDegradedAt="now-2d")),
    "detached volume": ("H20", "", longhorn("unknown", lastDegradedAt="")),
    "forbidden volumes": ("H20", "unknown UNKNOWN", api_answers("longhorn", "no", 403)),
}


@pytest.mark.thorough
@pytest.mark.parametrize("name", CASES)
def test_situation(lab, name):
    check, expected, *changes = CASES[name]
    findings = lab.run(check, *changes).findings
    assert ", ".join(f"{f.code.partition('.')[2]} {f.level}" for f in findings) == expected


def test_the_network_test_probes_the_dns_that_pods_use(tmp_path):
    with connect(tmp_path, CUSTOM_ADDRESS, *own_dns("10.68.0.53")) as client:
        endpoints = NetworkObjects(client.cluster, client).dns_endpoints()
    assert [endpoint.pod for endpoint in endpoints] == ["dns/resolver-1"]


@pytest.mark.thorough
def test_a_windows_kubelet_is_compared_without_the_release(lab):
    assert lab.run("H15", windows("v1.36.3")).codes == set()
    assert {"H15.mixed", "H15.inventory"} <= lab.run("H15", windows("v1.36.2")).codes


def build_webhook(lifetime, days_left):
    key = ed25519.Ed25519PrivateKey.generate()
    name = x509.Name([])
    end = datetime.now(UTC) + timedelta(days=days_left)
    start = end - timedelta(days=lifetime)
    ca = x509.CertificateBuilder(name, name, key.public_key(), 1, start, end).sign(key, None)
    bundle = b64encode(ca.public_bytes(serialization.Encoding.PEM)).decode()
    return [{"name": "a.example", "clientConfig": {"caBundle": bundle}}]


@pytest.mark.thorough
def test_the_limit_of_a_webhook_ca_follows_its_lifetime(lab):
    healthy = {"kubevirt": (7, 1.4), "daily": (1, 0.3), "cert-manager": (90, 30)}
    broken = {"not-renewed": (7, 0.5), "expired": (7, -1), "overdue": (90, 20)}
    changes = [
        put("ValidatingWebhookConfiguration", name, webhooks=build_webhook(*days))
        for name, days in (healthy | broken).items()
    ]
    assert lab.run("H21", *changes).levels == {f"H21.ca-bundle {name}": "FAIL" for name in broken}


@pytest.mark.parametrize(("updated", "codes"), [(2, set()), (1, {"H30.rollout"})])
def test_the_spare_cilium_operator_of_one_node_is_not_a_stuck_rollout(lab, updated, codes):
    owner = owned_by("ReplicaSet", "cilium-operator-abc")
    status = {"replicas": 2, "updatedReplicas": updated, "availableReplicas": 1}
    status |= condition("Progressing", "False", reason="ProgressDeadlineExceeded")
    unscheduled = condition("PodScheduled", "False", message="didn't match pod anti-affinity rules")
    changes = (
        put("Deployment", "cilium/cilium-operator", spec={"replicas": 2}, status=status),
        pod("cilium/running", metadata=owner, spec={"nodeName": "solo"}),
        pod("cilium/spare", metadata=owner, spec={"nodeName": ""}, phase="Pending", **unscheduled),
    )
    assert lab.run("H30", *changes, example="single-server").codes == codes
