"""Services and their EndpointSlices: the built-in ones, and what follows from a selector."""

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
# Name, place in the service range, selector and ports; the first two are there before a CNI.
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
    """The Services that exist at that phase, and the slice of `kubernetes`, which has no pods."""
    count = (
        len(_BUILT_IN_SERVICES)
        if phase.has_reached(Phase.E)
        else 2
        if phase.has_reached(Phase.B)
        else 1
    )
    for name, number, selector, ports in _BUILT_IN_SERVICES[:count]:
        space, address = "kube-system" if selector else "default", str(_SERVICE_NETWORK[number])
        metadata = build_metadata(
            name, seed.derive_uuid("service", space, name), created, namespace=space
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
            uid, labels = seed.derive_uuid("endpointslice", space, name), {SERVICE_NAME_LABEL: name}
            addresses = (host.machine.address for host in servers)
            ends = [{"addresses": [each], "conditions": {"ready": True}} for each in addresses]
            yield _assemble_endpoint_slice(
                build_metadata(name, uid, created, labels=labels, namespace=space), spec, ends
            )


def allocate_cluster_ip(store: ObjectStore, seed: Seed, *names: str) -> str:
    """A cluster address that no Service has, as random as the real allocator's."""
    taken = {item["spec"].get("clusterIP") for item in store.iterate("Service")}
    span = _SERVICE_NETWORK.num_addresses - _FIRST_DYNAMIC_OFFSET - 1
    number = seed.derive_integer("cluster address", *names) % span
    while (address := str(_SERVICE_NETWORK[_FIRST_DYNAMIC_OFFSET + number])) in taken:
        number = (number + 1) % span
    return address


def build_endpoint_slice(
    seed: Seed, store: ObjectStore, service_object: KubeObject, created: datetime
) -> KubeObject | None:
    """The slice that the Service's selector makes of the pods there are; None without selector."""
    if not (selector := service_object["spec"].get("selector")):
        return None
    space, service, uid = (service_object["metadata"][key] for key in ("namespace", "name", "uid"))
    name = f"{service}-{seed.derive_name_suffix('slice', space, service, digits=5)}"
    if made := store.peek("EndpointSlice", space, name):
        metadata = dict(made["metadata"])
    else:
        owner = build_owner_references("Service", service, uid, controller=True)
        more = {
            "labels": {SERVICE_NAME_LABEL: service},
            "namespace": space,
            "ownerReferences": owner,
        }
        metadata = build_metadata(name, seed.derive_uuid("endpointslice", uid), created, **more)
    pods = (pod for pod in store.iterate("Pod", space) if has_labels(pod, selector))
    ends = [_build_endpoint(pod) for pod in pods if pod["status"].get("podIP")]
    return _assemble_endpoint_slice(metadata, service_object["spec"], ends)


def _assemble_endpoint_slice(
    metadata: KubeObject, service_spec: KubeObject, endpoints: list[Any]
) -> KubeObject:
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
    ready, goes = is_pod_ready(pod), "deletionTimestamp" in pod["metadata"]
    reference = {key: pod["metadata"][key] for key in ("name", "namespace", "uid")}
    return {
        "addresses": [pod["status"]["podIP"]],
        "conditions": {"ready": ready, "serving": ready, "terminating": goes},
        "nodeName": pod["spec"].get("nodeName", ""),
        "targetRef": {"kind": "Pod", **reference},
    }
