"""The built-in Services, and the EndpointSlices that are derived from selectors."""

from collections.abc import Iterable, Iterator
from datetime import datetime
from ipaddress import IPv4Network
from typing import Any

from rke2_acceptance.lab.api.builders import build_metadata
from rke2_acceptance.lab.api.objects import KubeObject, ObjectStore, has_labels
from rke2_acceptance.lab.cluster.pod_index import is_pod_ready
from rke2_acceptance.lab.components.pods.objects import build_owner_references
from rke2_acceptance.lab.model import layout
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.model.seed import Seed

_SERVICE_NETWORK = IPv4Network(layout.SERVICE_CIDR)
SERVICE_NAME_LABEL = "kubernetes.io/service-name"
_FIRST_DYNAMIC_OFFSET = 16
_DNS_PORTS = [("udp-53", 53, "UDP", 53), ("tcp-53", 53, "TCP", 53)]
# Each row has the name, the offset in the service range, the selector and the ports. The first two
# Services exist before a CNI is installed.
_BUILT_IN_SERVICES: tuple[tuple[str, int, dict[str, str], list[tuple[str, int, str, int]]], ...] = (
    ("kubernetes", 1, {}, [("https", 443, "TCP", 6443)]),
    ("rke2-coredns-rke2-coredns", 10, {"k8s-app": "kube-dns"}, _DNS_PORTS),
    ("rke2-metrics-server", 11, {"app": "rke2-metrics-server"}, [("https", 443, "TCP", 10250)]),
    ("hubble-relay", 12, {"k8s-app": "hubble-relay"}, [("grpc", 80, "TCP", 4245)]),
    ("hubble-peer", 13, {"k8s-app": "cilium"}, [("peer-service", 443, "TCP", 4244)]),
    ("hubble-ui", 14, {"k8s-app": "hubble-ui"}, [("http", 80, "TCP", 8081)]),
)
_LABELS_BY_OFFSET = {
    1: {"component": "apiserver", "provider": "kubernetes"},
    10: {"k8s-app": "kube-dns"},
}
_PORT_FIELDS = ("name", "port", "protocol", "targetPort")


def build_built_in_services(
    seed: Seed, phase: Phase, servers: Iterable[Host], created: datetime
) -> Iterator[KubeObject]:
    """Yield the Services that exist at this phase, and the EndpointSlice of `kubernetes`.

    That Service has no selector, so its slice cannot be derived from pods.
    """
    count = (
        len(_BUILT_IN_SERVICES)
        if phase.has_reached(Phase.E)
        else 2
        if phase.has_reached(Phase.B)
        else 1
    )
    for name, number, selector, ports in _BUILT_IN_SERVICES[:count]:
        namespace, address = "kube-system" if selector else "default", str(_SERVICE_NETWORK[number])
        metadata = build_metadata(
            name, seed.derive_uuid("service", namespace, name), created, namespace=namespace
        )
        if number in _LABELS_BY_OFFSET:
            metadata["labels"] = dict(_LABELS_BY_OFFSET[number])
        spec = {
            "clusterIP": address,
            "clusterIPs": [address],
            "internalTrafficPolicy": "Cluster",
            "ipFamilies": ["IPv4"],
            "ipFamilyPolicy": "SingleStack",
            "ports": [dict(zip(_PORT_FIELDS, port, strict=True)) for port in ports],
            "sessionAffinity": "None",
            "type": "ClusterIP",
            **({"selector": dict(selector)} if selector else {}),
        }
        item = {"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec}
        yield {**item, "status": {"loadBalancer": {}}}
        if not selector:
            uid, labels = (
                seed.derive_uuid("endpointslice", namespace, name),
                {SERVICE_NAME_LABEL: name},
            )
            addresses = (host.machine.address for host in servers)
            endpoints = [{"addresses": [ip], "conditions": {"ready": True}} for ip in addresses]
            yield _assemble_endpoint_slice(
                build_metadata(name, uid, created, labels=labels, namespace=namespace),
                spec,
                endpoints,
            )


def allocate_cluster_ip(store: ObjectStore, seed: Seed, *names: str) -> str:
    """Return a pseudo-random cluster IP that no Service uses."""
    taken = {item["spec"].get("clusterIP") for item in store.iterate("Service")}
    span = _SERVICE_NETWORK.num_addresses - _FIRST_DYNAMIC_OFFSET - 1
    number = seed.derive_integer("cluster address", *names) % span
    while (address := str(_SERVICE_NETWORK[_FIRST_DYNAMIC_OFFSET + number])) in taken:
        number = (number + 1) % span
    return address


def build_endpoint_slice(
    seed: Seed, store: ObjectStore, service_object: KubeObject, created: datetime
) -> KubeObject | None:
    """Return the Service's EndpointSlice, or None if the Service has no selector."""
    if not (selector := service_object["spec"].get("selector")):
        return None
    namespace, service, uid = (
        service_object["metadata"][key] for key in ("namespace", "name", "uid")
    )
    name = f"{service}-{seed.derive_name_suffix('slice', namespace, service, digits=5)}"
    if existing := store.peek("EndpointSlice", namespace, name):
        metadata = dict(existing["metadata"])
    else:
        owner = build_owner_references("Service", service, uid, controller=True)
        extra_fields = {
            "labels": {SERVICE_NAME_LABEL: service},
            "namespace": namespace,
            "ownerReferences": owner,
        }
        metadata = build_metadata(
            name, seed.derive_uuid("endpointslice", uid), created, **extra_fields
        )
    pods = (pod for pod in store.iterate("Pod", namespace) if has_labels(pod, selector))
    endpoints = [_build_endpoint(pod) for pod in pods if pod["status"].get("podIP")]
    return _assemble_endpoint_slice(metadata, service_object["spec"], endpoints)


def _assemble_endpoint_slice(
    metadata: KubeObject, service_spec: KubeObject, endpoints: list[Any]
) -> KubeObject:
    """Build an EndpointSlice from its metadata, the Service's ports and the endpoints."""
    ports = [
        {
            "name": port.get("name", ""),
            "port": port.get("targetPort", port["port"]),
            "protocol": port.get("protocol", "TCP"),
        }
        for port in service_spec.get("ports", [])
    ]
    head = {"addressType": "IPv4", "apiVersion": "discovery.k8s.io/v1", "endpoints": endpoints}
    return {**head, "kind": "EndpointSlice", "metadata": metadata, "ports": ports}


def _build_endpoint(pod: KubeObject) -> KubeObject:
    """Build the EndpointSlice entry that gives the pod's address and readiness."""
    ready, is_terminating = is_pod_ready(pod), "deletionTimestamp" in pod["metadata"]
    reference = {key: pod["metadata"][key] for key in ("name", "namespace", "uid")}
    return {
        "addresses": [pod["status"]["podIP"]],
        "conditions": {"ready": ready, "serving": ready, "terminating": is_terminating},
        "nodeName": pod["spec"].get("nodeName", ""),
        "targetRef": {"kind": "Pod", **reference},
    }
