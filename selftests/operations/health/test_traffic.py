"""H38 warns of ways into the cluster that lead nowhere, and H41 fails without IP forwarding."""

from dataclasses import replace
from ipaddress import ip_network

import pytest

from rke2_acceptance.cluster.queries.prefetch import list_first_requests
from rke2_acceptance.operations.health.registry import list_speculative_checks
from selftests.components.world import wetopi
from selftests.operations.health.cluster_changes import (
    WORKER,
    api_answers,
    condition,
    owned_by,
    pod,
    put,
)
from selftests.operations.health.harness import fault, reply

OLD = {"creationTimestamp": "now-3d"}
NEW = {"creationTimestamp": "now-1m"}
ADDRESS = {"loadBalancer": {"ingress": [{"ip": "192.0.2.200"}]}}
WEB = {"app": "web", "tier": "front"}
TYPO = {"app": "wbe"}


def service(name, kind="NodePort", metadata=OLD, status=None, **spec):
    ports = [{"name": "http", "port": 80, "targetPort": 8080, "protocol": "TCP"}]
    defaults = {"type": kind, "clusterIP": "10.43.9.9", "ports": ports, "selector": WEB}
    return put("Service", f"shop/{name}", metadata, spec=defaults | spec, status=status or {})


def ingress(name, backend="web", port=80, *, ingress_class="nginx", metadata=OLD, status=None):
    target = {"name": backend, "port": {"number" if isinstance(port, int) else "name": port}}
    rules = [{"host": "a.example.com"}, {"http": {"paths": [{"backend": {"service": target}}]}}]
    spec = {"ingressClassName": ingress_class, "rules": rules}
    return put("Ingress", f"shop/{name}", metadata, spec=spec, status=status or {})


def gateway(name, status, metadata=OLD):
    return put("Gateway", f"shop/{name}", metadata, status=status)


def route(name, parent="main", statuses=(), **backend):
    rules = [{"backendRefs": [{"name": backend.pop("to", "web"), **backend}]}]
    spec = {"parentRefs": [{"name": parent}], "rules": rules}
    return put("HTTPRoute", f"shop/{name}", OLD, spec=spec, status={"parents": statuses})


def rejected_by(parent):
    reference = {"name": parent, "namespace": "shop"}
    return [{"parentRef": reference, **condition("ResolvedRefs", "False", reason="NoBackend")}]


def with_class_annotation(name):
    return OLD | {"annotations": {"kubernetes.io/ingress.class": name}}


PROGRAMMED = condition("Programmed", "True")
SHOP = [
    pod("shop/web", metadata={"labels": WEB}),
    put(
        "Deployment",
        "shop/idle",
        spec={"replicas": 0, "template": {"metadata": {"labels": {"app": "idle"}}}},
    ),
    put(
        "CronJob",
        "shop/nightly",
        spec={"jobTemplate": {"spec": {"template": {"metadata": {"labels": {"app": "nightly"}}}}}},
    ),
    service("nightly", selector={"app": "nightly"}),
    service("web", "ClusterIP"),
    put("IngressClass", "nginx"),
    gateway("main", PROGRAMMED),
]


def test_each_dead_end_is_a_warning(lab):
    listeners = [{"name": "https", **condition("ResolvedRefs", "False")}]
    default_backend = {"ingressClassName": "nginx", "defaultBackend": {"service": {"name": "gone"}}}
    cases = {
        "H38.no-address": [
            service("pending", "LoadBalancer"),
            service("blank", "LoadBalancer", status={"loadBalancer": {"ingress": [{}]}}),
            service("manual", "LoadBalancer", selector={}),
        ],
        "H38.selector": [
            service("typo", "LoadBalancer", status=ADDRESS, selector=TYPO),
            service("partial", selector=WEB | {"tier": "back"}),
            service("other-namespace", selector={"k8s-app": "kube-dns"}),
            service("external-ip", "ClusterIP", selector=TYPO, externalIPs=["192.0.2.7"]),
            service("behind-ingress", "ClusterIP", selector=TYPO),
            service("behind-route", "ClusterIP", selector=TYPO),
        ],
        "H38.backend": [
            ingress("renamed", "gone"),
            ingress("port", port=81),
            ingress("port-name", port="https"),
            put("Ingress", "shop/default", OLD, spec=default_backend),
        ],
        "H38.ingress-class": [
            ingress("removed", ingress_class="gone", status=ADDRESS),
            ingress("no-class", ingress_class=""),
            ingress("annotated", ingress_class="", metadata=with_class_annotation("gone")),
        ],
        "H38.gateway": [
            gateway("no-status", {}),
            gateway("waiting", condition("Programmed", "Unknown", "1970-01-01T00:00:00Z")),
            gateway("refused", condition("Programmed", "False", reason="AddressNotAssigned")),
            gateway("listener", PROGRAMMED | {"listeners": listeners}),
        ],
        "H38.route": [route("orphan", "gone"), route("rejected", statuses=rejected_by("main"))],
    }
    changes = {
        f"{code} shop/{change['objects'][0]['name']}": change
        for code, group in cases.items()
        for change in group
    }
    routes = [ingress("valid", "behind-ingress"), route("valid", to="behind-route")]
    result = lab.run("H38", *SHOP, *routes, *changes.values())
    assert result.verdict == "PASS"
    assert result.levels == dict.fromkeys(changes, "WARN")
    assert "AddressNotAssigned" in result.text


def test_what_is_new_idle_or_unusual_on_purpose_is_silent(lab):
    changes = [
        service("new", "LoadBalancer", NEW, selector=TYPO),
        service("deleted", "LoadBalancer", OLD | {"deletionTimestamp": "now-1m"}),
        service("named", "LoadBalancer", status={"loadBalancer": {"ingress": [{"hostname": "a"}]}}),
        service("external-ip", "LoadBalancer", externalIPs=["192.0.2.7"]),
        service("idle", "LoadBalancer", selector={"app": "idle"}),
        service("internal", "ClusterIP", selector=TYPO),
        service("manual", selector={}),
        service("replicas", metadata=OLD | owned_by("Cluster", "db"), selector={"role": "replica"}),
        service("one-pod", selector={"statefulset.kubernetes.io/pod-name": "db-2"}),
        service("stopped-vm", selector={"vm.kubevirt.io/name": "a"}),
        service("outside", "ExternalName", selector=TYPO, ports=[]),
        ingress("new", "gone", ingress_class="gone", metadata=NEW),
        ingress("port-name", port="http"),
        ingress("target-port", port=8080),
        ingress("outside", "outside", 443),
        ingress("redirect", "ssl-redirect", "use-annotation"),
        ingress("served", ingress_class="", status=ADDRESS),
        ingress("annotated", ingress_class="", metadata=with_class_annotation("nginx")),
        gateway("new", {}, NEW),
        gateway("changing", condition("Programmed", "False", "now-1m")),
        route("moved", statuses=rejected_by("former")),
        route("canary", to="internal", weight=0),
    ]
    assert lab.run("H38", *SHOP, *changes).findings == []


@pytest.mark.parametrize(
    "fields",
    [
        {"metadata": {"annotations": {"ingressclass.kubernetes.io/is-default-class": "true"}}},
        {"spec": {"controller": "traefik.io/ingress-controller"}},
    ],
    ids=["default", "traefik"],
)
def test_some_classes_serve_an_ingress_that_names_none(lab, fields):
    changes = [put("IngressClass", "other", **fields), ingress("web", ingress_class="")]
    assert lab.run("H38", *SHOP, *changes).findings == []


def test_a_cluster_without_the_gateway_api_passes(lab):
    assert lab.run("H38").findings == []


@pytest.mark.parametrize(("path", "status"), [("/gateways", 500), ("/ingresses", 404)])
def test_a_list_that_cannot_be_read_is_unknown_and_hides_no_warning(lab, path, status):
    result = lab.run("H38", api_answers(path, "{}", status), service("web", "LoadBalancer"))
    assert result.verdict == "UNKNOWN"
    assert "H38.no-address" in result.codes


def test_a_healthy_cluster_needs_one_round_of_requests(lab):
    lab.run("H38")
    first_round = list_first_requests(list_speculative_checks(wetopi(), ["H38"]))
    assert {request.path for request in lab.requests} == {request.path for request in first_round}


def test_forwarding_that_is_off_fails(lab):
    result = lab.run("H41", fault("forwarding-off", node=WORKER))
    assert result.levels == {f"H41.forwarding {WORKER}": "FAIL"}
    assert "sysctl -w net.ipv4.ip_forward=1" in result.text


def test_forwarding_is_not_blamed_before_rke2_has_started(lab):
    changes = [fault(name, node="rke-cp02") for name in ("forwarding-off", "server-stopped")]
    assert lab.run("H41", *changes).findings == []


@pytest.mark.parametrize(("pods_v6", "verdict"), [(None, "PASS"), ("fd00:42::/56", "FAIL")])
def test_ipv6_forwarding_matters_only_if_pods_use_ipv6(lab, pods_v6, verdict):
    def adapt(cluster):
        network = replace(cluster.network, pods_v6=pods_v6 and ip_network(pods_v6))
        return replace(cluster, network=network)

    assert lab.run("H41", reply(WORKER, "all/forwarding", "0\n"), adapt=adapt).verdict == verdict


def test_forwarding_that_cannot_be_read_is_unknown(lab):
    assert lab.run("H41", reply(WORKER, "ip_forward", "")).verdict == "UNKNOWN"


@pytest.mark.parametrize("resource", ["ingresses", "ingressclasses", "gateways", "httproutes"])
def test_a_kind_that_may_not_be_listed_is_not_checked(lab, resource):
    objects = [*SHOP, ingress("web"), route("web"), service("typo", selector=TYPO)]
    result = lab.run("H38", *objects, fault("api-forbids", request=f"/{resource}"))
    assert result.levels == {"H38.selector shop/typo": "WARN"}
    assert f"may not list {resource}." in result.facts["left_out"][resource]
