"""The resources, priorities, affinities and ports of RKE2's static pods and bundled charts.

Each entry has fields of a `PodTemplate`. The charts are those of v1.36.3.
"""

from typing import Any, Final

_CLUSTER_CRITICAL: Final = "system-cluster-critical"
_NODE_CRITICAL: Final = "system-node-critical"
_STATIC_POD_REQUESTS: Final = {
    "cloud-controller-manager": {"cpu": "100m", "memory": "128Mi"},
    "etcd": {"cpu": "200m", "memory": "512Mi"},
    "kube-apiserver": {"cpu": "250m", "memory": "1Gi"},
    "kube-controller-manager": {"cpu": "200m", "memory": "256Mi"},
    "kube-proxy": {"cpu": "250m", "memory": "128Mi"},
    "kube-scheduler": {"cpu": "100m", "memory": "128Mi"},
}


def _port(name: str, number: int, protocol: str = "TCP", *, on_host: int = 0) -> dict[str, Any]:
    """Return a named port of a container."""
    port = {"containerPort": number, "name": name, "protocol": protocol}
    return port | ({"hostPort": on_host} if on_host else {})


STOCK_SETTINGS: Final[dict[str, dict[str, Any]]] = {
    **{
        name: {"priority_class": _CLUSTER_CRITICAL, "resources": {"requests": requests}}
        for name, requests in _STATIC_POD_REQUESTS.items()
    },
    "ceph-csi-rbd-nodeplugin": {"priority_class": _NODE_CRITICAL},
    "ceph-csi-rbd-provisioner": {
        "priority_class": _CLUSTER_CRITICAL,
        "anti_affinity": {
            "matchExpressions": [
                {"key": "app", "operator": "In", "values": ["ceph-csi-rbd"]},
                {"key": "component", "operator": "In", "values": ["provisioner"]},
            ]
        },
    },
    "cilium": {
        "priority_class": _NODE_CRITICAL,
        "anti_affinity": {"matchLabels": {"k8s-app": "cilium"}},
        "ports": [_port("health", 9879, on_host=9879)],
    },
    "cilium-operator": {
        "priority_class": _CLUSTER_CRITICAL,
        "anti_affinity": {"matchLabels": {"io.cilium/app": "operator"}},
        "ports": [_port("health", 9234, on_host=9234), _port("prometheus", 9963, on_host=9963)],
    },
    "rke2-canal": {"priority_class": _NODE_CRITICAL, "resources": {"requests": {"cpu": "250m"}}},
    "rke2-coredns-rke2-coredns": {
        "priority_class": _CLUSTER_CRITICAL,
        "anti_affinity": {
            "matchExpressions": [{"key": "k8s-app", "operator": "In", "values": ["kube-dns"]}]
        },
        "resources": {
            "limits": {"cpu": "100m", "memory": "128Mi"},
            "requests": {"cpu": "100m", "memory": "128Mi"},
        },
        "ports": [_port("udp-53", 53, "UDP"), _port("tcp-53", 53), _port("tcp-9153", 9153)],
    },
    "rke2-coredns-rke2-coredns-autoscaler": {
        "priority_class": _CLUSTER_CRITICAL,
        "resources": {
            "limits": {"cpu": "100m", "memory": "64Mi"},
            "requests": {"cpu": "25m", "memory": "16Mi"},
        },
    },
    "rke2-metrics-server": {
        "priority_class": _CLUSTER_CRITICAL,
        "resources": {"requests": {"cpu": "100m", "memory": "200Mi"}},
        "ports": [_port("https", 10250)],
    },
    "rke2-snapshot-controller": {"ports": [_port("http", 8080)]},
    "rke2-traefik": {
        "ports": [
            _port("metrics", 9100),
            _port("traefik", 8080),
            _port("web", 8000, on_host=80),
            _port("websecure", 8443, on_host=443),
        ]
    },
}
