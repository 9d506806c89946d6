"""Services and their EndpointSlices: the built-in ones, and what follows from a selector."""

from collections.abc import Iterable, Iterator
from datetime import datetime
from ipaddress import IPv4Network
from typing import Any

from rke2_acceptance.lab.api.objects import Object, Store, has_labels
from rke2_acceptance.lab.cluster.census import is_ready
from rke2_acceptance.lab.model import layout
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.model.seed import Seed
from rke2_acceptance.lab.subjects.imitation import metadata_of
from rke2_acceptance.lab.subjects.pods.objects import owned_by

_RANGE = IPv4Network(layout.SERVICES)
OWNER_LABEL = "kubernetes.io/service-name"
_FIRST_FREE = 16
_DNS_PORTS = [("udp-53", 53, "UDP", 53), ("tcp-53", 53, "TCP", 53)]
# Name, place in the service range, selector and ports; the first two are there before a CNI.
_SERVICES: tuple[tuple[str, int, dict[str, str], list[tuple[str, int, str, int]]], ...] = (
    ("kubernetes", 1, {}, [("https", 443, "TCP", 6443)]),
    ("rke2-coredns-rke2-coredns", 10, {"k8s-app": "kube-dns"}, _DNS_PORTS),
    ("rke2-metrics-server", 11, {"app": "rke2-metrics-server"}, [("https", 443, "TCP", 10250)]),
    ("hubble-relay", 12, {"k8s-app": "hubble-relay"}, [("grpc", 80, "TCP", 4245)]),
    ("hubble-peer", 13, {"k8s-app": "cilium"}, [("peer-service", 443, "TCP", 4244)]),
    ("hubble-ui", 14, {"k8s-app": "hubble-ui"}, [("http", 80, "TCP", 8081)]),
)
_LABELS = {1: {"component": "apiserver", "provider": "kubernetes"}, 10: {"k8s-app": "kube-dns"}}
_PORT = ("name", "port", "protocol", "targetPort")


def built_in(
    seed: Seed, phase: Phase, servers: Iterable[Host], created: datetime
) -> Iterator[Object]:
    """The Services that exist at that phase, and the slice of `kubernetes`, which has no pods."""
    count = len(_SERVICES) if phase.reached(Phase.E) else 2 if phase.reached(Phase.B) else 1
    for name, number, selector, ports in _SERVICES[:count]:
        space, address = "kube-system" if selector else "default", str(_RANGE[number])
        metadata = metadata_of(name, seed.uuid("service", space, name), created, namespace=space)
        if number in _LABELS:
            metadata["labels"] = dict(_LABELS[number])
        spec = {
            "clusterIP": address,
            "clusterIPs": [address],
            "internalTrafficPolicy": "Cluster",
            "ipFamilies": ["IPv4"],
            "ipFamilyPolicy": "SingleStack",
            "ports": [dict(zip(_PORT, port, strict=True)) for port in ports],
            "sessionAffinity": "None",
            "type": "ClusterIP",
            **({"selector": dict(selector)} if selector else {}),
        }
        item = {"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec}
        yield {**item, "status": {"loadBalancer": {}}}
        if not selector:
            uid, labels = seed.uuid("endpointslice", space, name), {OWNER_LABEL: name}
            addresses = (host.machine.address for host in servers)
            ends = [{"addresses": [each], "conditions": {"ready": True}} for each in addresses]
            yield _slice(
                metadata_of(name, uid, created, labels=labels, namespace=space), spec, ends
            )


def free_address(store: Store, seed: Seed, *names: str) -> str:
    """A cluster address that no Service has, as random as the real allocator's."""
    taken = {item["spec"].get("clusterIP") for item in store.each("Service")}
    span = _RANGE.num_addresses - _FIRST_FREE - 1
    number = seed.integer("cluster address", *names) % span
    while (address := str(_RANGE[_FIRST_FREE + number])) in taken:
        number = (number + 1) % span
    return address


def endpoint_slice(seed: Seed, store: Store, item: Object, created: datetime) -> Object | None:
    """The slice that the Service's selector makes of the pods there are; None without selector."""
    if not (selector := item["spec"].get("selector")):
        return None
    space, service, uid = (item["metadata"][key] for key in ("namespace", "name", "uid"))
    name = f"{service}-{seed.suffix('slice', space, service, digits=5)}"
    if made := store.peek("EndpointSlice", space, name):
        metadata = dict(made["metadata"])
    else:
        owner = owned_by("Service", service, uid, controller=True)
        more = {"labels": {OWNER_LABEL: service}, "namespace": space, "ownerReferences": owner}
        metadata = metadata_of(name, seed.uuid("endpointslice", uid), created, **more)
    pods = (pod for pod in store.each("Pod", space) if has_labels(pod, selector))
    ends = [_endpoint(pod) for pod in pods if pod["status"].get("podIP")]
    return _slice(metadata, item["spec"], ends)


def _slice(metadata: Object, service: Object, endpoints: list[Any]) -> Object:
    ports = [
        {
            "name": port.get("name", ""),
            "port": port.get("targetPort", port["port"]),
            "protocol": port.get("protocol", "TCP"),
        }
        for port in service.get("ports", [])
    ]
    head = {"addressType": "IPv4", "apiVersion": "discovery.k8s.io/v1", "endpoints": endpoints}
    return {**head, "kind": "EndpointSlice", "metadata": metadata, "ports": ports}


def _endpoint(pod: Object) -> Object:
    ready, goes = is_ready(pod), "deletionTimestamp" in pod["metadata"]
    reference = {key: pod["metadata"][key] for key in ("name", "namespace", "uid")}
    return {
        "addresses": [pod["status"]["podIP"]],
        "conditions": {"ready": ready, "serving": ready, "terminating": goes},
        "nodeName": pod["spec"].get("nodeName", ""),
        "targetRef": {"kind": "Pod", **reference},
    }
