"""The built-in Services, and the EndpointSlices that are derived from selectors."""

from collections.abc import Iterable, Iterator
from datetime import datetime
from ipaddress import ip_address, ip_network
from typing import Any

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.lab.api.objects import KubeObject, ObjectStore, build_metadata, has_labels
from rke2_acceptance.lab.api.protocol import StatusError
from rke2_acceptance.lab.cluster.pod_index import (
    is_pod_ready,
    list_pod_addresses,
    resolve_target_port,
)
from rke2_acceptance.lab.components.pods.objects import build_owner_references
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.layout import Layout
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.model.seed import Seed
from rke2_acceptance.lab.model.world import World

SERVICE_NAME_LABEL = "kubernetes.io/service-name"
_FIRST_DYNAMIC_OFFSET = 16
_Port = tuple[str, int, str, int | str]
_DNS_PORTS: list[_Port] = [("udp-53", 53, "UDP", 53), ("tcp-53", 53, "TCP", 53)]
# Each row has the name, the offset in the service range, the selector and the ports. The first two
# Services exist before a CNI is installed.
_BUILT_IN_SERVICES: tuple[tuple[str, int, dict[str, str], list[_Port]], ...] = (
    ("kubernetes", 1, {}, [("https", 443, "TCP", 6443)]),
    ("rke2-coredns-rke2-coredns", 10, {"k8s-app": "kube-dns"}, _DNS_PORTS),
    ("rke2-metrics-server", 11, {"app": "rke2-metrics-server"}, [("https", 443, "TCP", "https")]),
    ("hubble-relay", 12, {"k8s-app": "hubble-relay"}, [("grpc", 80, "TCP", 4245)]),
    ("hubble-peer", 13, {"k8s-app": "cilium"}, [("peer-service", 443, "TCP", 4244)]),
    ("hubble-ui", 14, {"k8s-app": "hubble-ui"}, [("http", 80, "TCP", 8081)]),
)
_REQUIRED_PARTS = {
    "rke2-metrics-server": Part.METRICS_SERVER,
    **dict.fromkeys(("hubble-relay", "hubble-peer", "hubble-ui"), Part.HUBBLE),
}
_LABELS_BY_OFFSET = {
    1: {"component": "apiserver", "provider": "kubernetes"},
    10: {"k8s-app": "kube-dns"},
}
_PORT_FIELDS = ("name", "port", "protocol", "targetPort")


def build_built_in_services(
    world: World, servers: Iterable[Host], created: datetime
) -> Iterator[KubeObject]:
    """Yield the Services that exist at this phase, and the EndpointSlice of `kubernetes`.

    That Service has no selector, so its slice cannot be derived from pods.
    """
    seed, layout = world.seed, world.layout
    for name, offset, selector, ports in _BUILT_IN_SERVICES:
        if not world.phase.has_reached(Phase.B if offset in _LABELS_BY_OFFSET else Phase.E):
            continue
        if name in _REQUIRED_PARTS and not layout.has(_REQUIRED_PARTS[name]):
            continue
        namespace = "kube-system" if selector else "default"
        metadata = build_metadata(
            name, seed.derive_uuid("service", namespace, name), created, namespace=namespace
        )
        if offset in _LABELS_BY_OFFSET:
            metadata["labels"] = dict(_LABELS_BY_OFFSET[offset])
        policy = "PreferDualStack" if ports is _DNS_PORTS and layout.service_cidr_v6 else ""
        spec = {
            **build_address_fields(layout, _get_service_address(layout, offset), policy),
            "internalTrafficPolicy": "Cluster",
            "ports": [dict(zip(_PORT_FIELDS, port, strict=True)) for port in ports],
            "sessionAffinity": "None",
            "type": "ClusterIP",
            **({"selector": dict(selector)} if selector else {}),
        }
        item = {"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec}
        yield {**item, "status": {"loadBalancer": {}}}
        if not selector:
            uid = seed.derive_uuid("endpointslice", namespace, name)
            labels = {SERVICE_NAME_LABEL: name}
            addresses = (host.machine.address for host in servers if host.machine.runs_api_server)
            endpoints = [{"addresses": [ip], "conditions": {"ready": True}} for ip in addresses]
            metadata = build_metadata(name, uid, created, labels=labels, namespace=namespace)
            yield _assemble_endpoint_slice(metadata, spec, "IPv4", endpoints, pods=[])


def build_address_fields(layout: Layout, cluster_ip: str, family_policy: str) -> KubeObject:
    """Return the fields of a Service's spec for its addresses and IP families.

    In a dual-stack cluster, a Service that asks for both families also gets an IPv6 address.
    """
    addresses, families = [cluster_ip], ["IPv4"]
    if layout.service_cidr_v6 and family_policy.endswith("DualStack"):
        families.append("IPv6")
        if cluster_ip != "None":
            offset = int(ip_address(cluster_ip)) - int(ip_network(layout.service_cidr)[0])
            addresses.append(str(ip_network(layout.service_cidr_v6)[0] + offset))
    return {
        "clusterIP": cluster_ip,
        "clusterIPs": addresses,
        "ipFamilies": families,
        "ipFamilyPolicy": family_policy or "SingleStack",
    }


def allocate_cluster_ip(world: World, store: ObjectStore, uid: str) -> str:
    """Return a pseudo-random cluster IP that no Service uses."""
    taken = {item["spec"].get("clusterIP") for item in store.iterate("Service")}
    span = ip_network(world.layout.service_cidr).num_addresses - _FIRST_DYNAMIC_OFFSET - 1
    start = world.seed.derive_integer("cluster address", uid)
    for step in range(span):
        offset = _FIRST_DYNAMIC_OFFSET + (start + step) % span
        if (address := _get_service_address(world.layout, offset)) not in taken:
            return address
    message = "Internal error occurred: failed to allocate a serviceIP: range is full"
    raise StatusError(500, "InternalError", message)


def _get_service_address(layout: Layout, offset: int) -> str:
    """Return the address at this offset in the IPv4 range of the Services."""
    return str(ip_network(layout.service_cidr).network_address + offset)


def build_endpoint_slices(
    seed: Seed, store: ObjectStore, service_object: KubeObject, created: datetime
) -> Iterator[KubeObject]:
    """Yield one EndpointSlice for each IP family of a Service that has a selector."""
    spec = service_object["spec"]
    if not (selector := spec.get("selector")):
        return
    namespace, service, uid = (
        service_object["metadata"][key] for key in ("namespace", "name", "uid")
    )
    pods = [pod for pod in store.iterate("Pod", namespace) if has_labels(pod, selector)]
    for family in spec.get("ipFamilies", ["IPv4"]):
        suffix = seed.derive_name_suffix("slice", namespace, service, family, digits=5)
        name = f"{service}-{suffix}"
        if existing := store.peek("EndpointSlice", namespace, name):
            metadata = dict(existing["metadata"])
        else:
            metadata = build_metadata(
                name,
                seed.derive_uuid("endpointslice", uid, family),
                created,
                labels={SERVICE_NAME_LABEL: service},
                namespace=namespace,
                ownerReferences=build_owner_references("Service", service, uid, controller=True),
            )
        endpoints = [
            _build_endpoint(pod, address)
            for pod in pods
            for address in list_pod_addresses(pod)
            if (":" in address) == (family == "IPv6")
        ]
        yield _assemble_endpoint_slice(metadata, spec, family, endpoints, pods)


def _assemble_endpoint_slice(
    metadata: KubeObject,
    service_spec: KubeObject,
    family: str,
    endpoints: list[Any],
    pods: list[KubeObject],
) -> KubeObject:
    """Build an EndpointSlice from its metadata, the Service's ports and the endpoints."""
    ports = [
        {
            "name": port.get("name", ""),
            "port": number,
            "protocol": port.get("protocol", "TCP"),
        }
        for port in service_spec.get("ports", [])
        if (number := resolve_target_port(port, pods))
    ]
    head = {"addressType": family, "apiVersion": "discovery.k8s.io/v1", "endpoints": endpoints}
    return {**head, "kind": "EndpointSlice", "metadata": metadata, "ports": ports}


def _build_endpoint(pod: KubeObject, address: str) -> KubeObject:
    """Build the EndpointSlice entry that gives the pod's address and readiness."""
    ready, is_terminating = is_pod_ready(pod), "deletionTimestamp" in pod["metadata"]
    reference = {key: pod["metadata"][key] for key in ("name", "namespace", "uid")}
    return {
        "addresses": [address],
        "conditions": {"ready": ready, "serving": ready, "terminating": is_terminating},
        "nodeName": pod["spec"].get("nodeName", ""),
        "targetRef": {"kind": "Pod", **reference},
    }
