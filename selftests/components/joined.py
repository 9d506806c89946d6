"""A fake, healthy six-node cluster whose API objects a test can break one at a time."""

import json
from collections.abc import Callable
from copy import deepcopy
from dataclasses import dataclass, field
from datetime import timedelta
from typing import Any
from urllib.parse import quote, unquote

from rke2_acceptance.cluster.queries.requests import (
    ConnectionRejected,
    HostCommand,
    HttpResponse,
    KubeGet,
    NoResponse,
)
from rke2_acceptance.lab.api.objects import add_required_pod_fields
from selftests.components.texts import CPS, startup_replies, unit
from selftests.components.world import AT, Reply, World, build_result, wetopi

WORKERS = ("rke-platform01", "rke-platform02", "rke-platform03")
NODES = (*CPS, *WORKERS)
ADDRESSES = dict(zip(NODES, ("21", "22", "23", "41", "42", "43"), strict=True))
LIST_NODES = "/api/v1/nodes"
LIST_PODS = "/api/v1/pods"
SELECT_PODS = "/api/v1/namespaces/kube-system/pods?labelSelector="
LIST_LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
LIST_CILIUMNODES = "/apis/cilium.io/v2/ciliumnodes"
CLOCK = "date -u +%s.%N"
KUBECONFIG = "/var/lib/rancher/rke2/agent/kubelet.kubeconfig"
STAT_KUBECONFIG = f"""sudo -n /bin/sh -c 'stat -c "%a %U %G %F" {KUBECONFIG}'"""
SIZE_OF_KUBECONFIG = f"sudo -n /bin/sh -c 'stat -Lc %s {KUBECONFIG}'"
TEST_KUBECONFIG = f"sudo -n /bin/sh -c 'test -f {KUBECONFIG}'"
CP_TAINT = {"key": "node-role.kubernetes.io/control-plane", "value": "true", "effect": "NoSchedule"}
LONG_AGO = "2026-11-30T11:00:00Z"


def select(selector):
    """Return the API path that lists the kube-system pods with the label."""
    return SELECT_PODS + quote(selector)


def show(node):
    return (
        "systemctl show -p Id,LoadState,ActiveState,SubState,Result,NRestarts,UnitFileState,"
        f"ExecMainStartTimestamp {service(node)}"
    )


def service(node):
    return f"rke2-{'server' if node in CPS else 'agent'}.service"


def stamp(moment):
    return moment.strftime("%Y-%m-%dT%H:%M:%SZ")


def at(seconds):
    """Return the condition timestamp for that many seconds after the start of the gate."""
    return stamp(AT + timedelta(seconds=seconds))


@dataclass
class JoinedWorld(World):
    """A fake cluster that serves API responses from its objects, unless `bodies` has the path.

    Attributes:
        renewed_ago: Seconds since each node's Lease was renewed, or None if it has no Lease.
        ahead: Seconds by which each node's clock is ahead.
        happens: A callback that receives the time and may change the objects before each response.
        slow: Seconds that each response takes.
    """

    nodes: dict[str, Any] = field(default_factory=dict)
    pods: list[Any] = field(default_factory=list)
    ciliumnodes: dict[str, Any] = field(default_factory=dict)
    renewed_ago: dict[str, float | None] = field(default_factory=dict)
    ahead: dict[str, float] = field(default_factory=dict)
    bodies: dict[str, Reply | ConnectionRejected] = field(default_factory=dict)
    happens: Callable[[JoinedWorld, float], None] = lambda _world, _now: None
    slow: float = 0.0

    def _answer(self, request):
        self.sent.append(request)
        now = AT + timedelta(seconds=self.clock())
        self.happens(self, self.clock())
        if isinstance(request, HostCommand):
            replies = self.replies.get((request.host, request.command))
            if replies is None:
                assert request.command == CLOCK
                ahead = timedelta(seconds=self.ahead[request.host] + self.slow / 2)
                replies = [Reply(f"{(now + ahead).timestamp():.9f}\n")]
            return build_result(request, replies[0], now, self.slow)
        assert isinstance(request, KubeGet)
        if (body := self.bodies.get(request.path)) is not None:
            if isinstance(body, ConnectionRejected):
                return body
            if body.silent:
                return NoResponse(request, body.silent, now, self.slow)
            raw = body.stdout.encode() if body.raw is None else body.raw
            return HttpResponse(request, body.rc or 200, raw, now, self.slow)
        status, document = self.document(request.path, now)
        return HttpResponse(request, status, json.dumps(document).encode(), now, self.slow)

    def document(self, path, now):
        if path == "/apis/apps/v1/daemonsets":
            return 200, {"kind": "DaemonSetList", "items": []}
        if path == LIST_PODS:
            return 200, {"kind": "PodList", "items": self.pods}
        if path.startswith((SELECT_PODS, f"{LIST_PODS}?labelSelector=")):
            key, value = unquote(path.partition("=")[2]).split("=")
            selected = [
                pod
                for pod in self.pods
                if (path.startswith(LIST_PODS) or pod["metadata"]["namespace"] == "kube-system")
                and pod["metadata"]["labels"].get(key) == value
            ]
            return 200, build_pod_list(selected)
        if path.startswith("/api/v1/namespaces/kube-system/pods/"):
            return self.find_pod_document(path.rpartition("/")[2])
        for listing, kind, items in (
            (LIST_NODES, "Node", self.nodes),
            (LIST_LEASES, "Lease", self.leases(now)),
            (LIST_CILIUMNODES, "CiliumNode", self.ciliumnodes),
        ):
            if path == listing:
                return 200, {"kind": f"{kind}List", "items": list(items.values())}
            name = path.removeprefix(f"{listing}/")
            if name != path:
                return (
                    (200, {"kind": kind, **items[name]})
                    if name in items
                    else not_found_response(name)
                )
        raise AssertionError(path)

    def find_pod_document(self, name):
        for pod in build_pod_list(self.pods)["items"]:
            if pod["metadata"]["name"] == name:
                return 200, {"kind": "Pod", **pod}
        return not_found_response(name)

    def leases(self, now):
        return {
            name: {
                "metadata": {"name": name, "namespace": "kube-node-lease"},
                "spec": {
                    "holderIdentity": name,
                    "renewTime": (now + timedelta(seconds=self.ahead[name] - ago)).strftime(
                        "%Y-%m-%dT%H:%M:%S.%fZ"
                    ),
                },
            }
            for name, ago in self.renewed_ago.items()
            if ago is not None
        }

    def later(self, seconds, change):
        """Apply the change once, after the gate has waited that many seconds."""
        due = [change]
        self.happens = lambda _, now: now >= seconds and due and due.pop()()

    def ready(self, name, status="True", since=LONG_AGO):
        condition = {"type": "Ready", "status": status, "reason": "Why", "message": "because"}
        if since is not None:
            condition["lastTransitionTime"] = since
        self.nodes[name]["status"]["conditions"] = [condition]

    def taint(self, name, *taints):
        self.nodes[name]["spec"]["taints"] = list(taints)

    def unit(self, name, **state):
        self.say(name, show(name), Reply(unit(service(name), **state)))

    def pod(self, name):
        """Return the first pod whose name starts with the prefix."""
        return next(pod for pod in self.pods if pod["metadata"]["name"].startswith(name))

    def remove(self, name):
        """Remove every pod whose name starts with the prefix."""
        self.pods = [pod for pod in self.pods if not pod["metadata"]["name"].startswith(name)]

    def copy(self, name, new, **metadata):
        """Add and return a copy of the first pod whose name starts with the prefix."""
        pod = deepcopy(self.pod(name))
        pod["metadata"] |= {"name": new, "uid": f"uid-{new}", **metadata}
        self.pods.append(pod)
        return pod


def build_pod_list(pods):
    """Return a list of copies of the pods, with the fields that a real API never omits."""
    items = deepcopy(pods)
    for item in items:
        add_required_pod_fields(item)
    return {"kind": "PodList", "items": items}


def not_found_response(name):
    return 404, {"kind": "Status", "reason": "NotFound", "code": 404, "details": {"name": name}}


def node_object(name):
    worker = name in WORKERS
    return {
        "metadata": {
            "name": name,
            "uid": f"uid-{name}",
            "labels": {"wetopi.io/role": "platform"} if worker else {},
        },
        "spec": {} if worker else {"taints": [CP_TAINT]},
        "status": {
            "addresses": [
                {"type": "InternalIP", "address": f"10.72.0.{ADDRESSES[name]}"},
                {"type": "Hostname", "address": name},
            ]
        },
    }


def pod_object(name, node, labels, kind="ReplicaSet"):
    return {
        "metadata": {
            "name": name,
            "namespace": "kube-system",
            "uid": f"uid-{name}",
            "labels": labels,
            "ownerReferences": [{"kind": kind}],
            "creationTimestamp": LONG_AGO,
        },
        "spec": {"nodeName": node},
        "status": {
            "phase": "Running",
            "conditions": [{"type": "Ready", "status": "True", "lastTransitionTime": LONG_AGO}],
            "containerStatuses": [
                {"name": "main", "ready": True, "restartCount": 0, "state": {"running": {}}}
            ],
        },
    }


def build_joined_world():
    """Return a fake cluster in the state that the runbook expects after phase D."""
    world = JoinedWorld(wetopi())
    for number, name in enumerate(NODES):
        world.nodes[name] = node_object(name)
        world.ready(name)
        world.renewed_ago[name] = 5.0
        world.ahead[name] = 0.0
        world.unit(name)
        world.say(name, STAT_KUBECONFIG, Reply("600 root root regular file\n"))
        world.say(name, SIZE_OF_KUBECONFIG, Reply("464\n"))
        world.say(name, TEST_KUBECONFIG, Reply())
        for command, text in startup_replies("server: https://10.72.0.20:9345\n", "agent").items():
            world.say(name, command, Reply(text))
        world.ciliumnodes[name] = {
            "metadata": {"name": name},
            "spec": {
                "health": {"ipv4": f"10.64.{number}.118"},
                "ipam": {"podCIDRs": [f"10.64.{number}.0/24", f"fd00:{number}::/64"]},
            },
            "status": {"ipam": {"operator-status": {}}},
        }
        world.pods += [
            pod_object(f"cilium-{number}", name, {"k8s-app": "cilium"}, "DaemonSet"),
            pod_object(f"cilium-envoy-{number}", name, {"k8s-app": "cilium-envoy"}, "DaemonSet"),
            pod_object(f"kube-proxy-{name}", name, {"component": "kube-proxy"}, "Node"),
        ]
    for name, node, labels in (
        ("coredns-1", CPS[0], {"k8s-app": "kube-dns"}),
        ("coredns-2", CPS[1], {"k8s-app": "kube-dns"}),
        ("autoscaler-1", CPS[0], {"k8s-app": "kube-dns-autoscaler"}),
        ("metrics-1", CPS[0], {"app": "rke2-metrics-server"}),
        ("operator-1", CPS[0], {"io.cilium/app": "operator", "name": "cilium-operator"}),
        ("operator-2", CPS[1], {"io.cilium/app": "operator", "name": "cilium-operator"}),
        ("relay-1", WORKERS[0], {"k8s-app": "hubble-relay"}),
    ):
        world.pods.append(pod_object(name, node, labels))
    return world
