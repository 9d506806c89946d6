"""The network as a pod sees it: connections through Services and NetworkPolicies, and DNS."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime
from enum import Enum, auto
from typing import TYPE_CHECKING

from rke2_acceptance.inventory.parts import Cni
from rke2_acceptance.lab.api.objects import KubeObject, ObjectStore, has_labels
from rke2_acceptance.lab.api.selectors import matches_label_selector
from rke2_acceptance.lab.cluster.images import find_image
from rke2_acceptance.lab.cluster.pod_index import is_pod_ready, list_pod_addresses

if TYPE_CHECKING:
    from rke2_acceptance.lab.model.world import World


class PodConnectionOutcome(Enum):
    """The outcome of a connection from a pod."""

    SERVED = auto()
    REFUSED = auto()
    DROPPED = auto()


@dataclass(frozen=True, slots=True)
class PodConnection:
    """A connection from a pod. `content` is the response body for `GET /`."""

    outcome: PodConnectionOutcome
    content: bytes = b""


def _find_service_by_address(store: ObjectStore, address: str) -> KubeObject | None:
    """Return the Service with this cluster IP, or None."""
    return next(
        (
            service
            for service in store.iterate("Service")
            if address in (service["spec"].get("clusterIP"), *service["spec"].get("clusterIPs", ()))
        ),
        None,
    )


def _list_service_backends(store: ObjectStore, service: KubeObject) -> list[KubeObject]:
    """Return the ready pods that the Service selects."""
    selector = service["spec"].get("selector")
    pods = store.iterate("Pod", service["metadata"]["namespace"])
    return [pod for pod in pods if selector and has_labels(pod, selector) and is_pod_ready(pod)]


def connect_from_pod(
    world: World, store: ObjectStore, source: KubeObject, address: str, port: int
) -> PodConnection:
    """Simulate a connection from a pod, and record the flow for Hubble."""
    service = _find_service_by_address(store, address)
    if service is not None:
        ports = [
            service_port
            for service_port in service["spec"]["ports"]
            if service_port["port"] == port
        ]
        pods = _list_service_backends(store, service) if ports else []
        # Both kube-proxy and Cilium reject connections to a Service without backends.
        if not pods:
            return PodConnection(PodConnectionOutcome.REFUSED)
        index = world.seed.derive_integer("backend", source["metadata"]["name"]) % len(pods)
        return _connect_to_pod(world, store, source, pods[index], ports[0].get("targetPort", port))
    for pod in store.iterate("Pod"):
        if address in list_pod_addresses(pod) and not pod["spec"].get("hostNetwork"):
            return _connect_to_pod(world, store, source, pod, port)
    return PodConnection(PodConnectionOutcome.DROPPED)


def _connect_to_pod(
    world: World, store: ObjectStore, source: KubeObject, pod: KubeObject, port: int
) -> PodConnection:
    """Simulate a connection between pods and return whether it is served, refused or dropped."""
    if _is_denied_by_policy(world, store, source, pod):
        world.flows.record(source, pod, "DROPPED", "POLICY_DENIED", port=port)
        return PodConnection(PodConnectionOutcome.DROPPED)
    world.flows.record(source, pod, "FORWARDED", port=port)
    image = find_image(pod["spec"]["containers"][0]["image"])
    content = image.content_by_port.get(port) if image and is_pod_ready(pod) else None
    return (
        PodConnection(PodConnectionOutcome.REFUSED)
        if content is None
        else PodConnection(PodConnectionOutcome.SERVED, content)
    )


def _is_denied_by_policy(
    world: World, store: ObjectStore, source: KubeObject, pod: KubeObject
) -> bool:
    """Return whether NetworkPolicies deny all traffic from `source` to `pod`."""
    namespace = pod["metadata"]["namespace"]
    policies = [
        policy
        for policy in store.iterate("NetworkPolicy", namespace)
        if "Ingress" in policy["spec"].get("policyTypes", ["Ingress"])
        and matches_label_selector(policy["spec"].get("podSelector") or {}, pod)
        and _is_policy_enforced(world, policy)
    ]
    rules = [rule for policy in policies for rule in policy["spec"].get("ingress") or []]
    peers = [peer for rule in rules for peer in rule.get("from") or [{"namespaceSelector": {}}]]
    return bool(policies) and not any(
        _matches_policy_peer(store, peer, source, namespace) for peer in peers
    )


def _is_policy_enforced(world: World, policy: KubeObject) -> bool:
    """Return whether the NetworkPolicy is older than any injected enforcement delay.

    Flannel accepts policies but never enforces them.
    """
    if world.layout.cni is Cni.FLANNEL:
        return False
    delay = world.faults.policy_delay
    created = datetime.fromisoformat(policy["metadata"]["creationTimestamp"])
    return not delay or (world.now() - created).total_seconds() >= delay


def _matches_policy_peer(
    store: ObjectStore, peer: KubeObject, source: KubeObject, namespace: str
) -> bool:
    """Return whether the source pod matches the selectors of a NetworkPolicy peer."""
    source_namespace = source["metadata"]["namespace"]
    if "namespaceSelector" in peer:
        namespace_object = store.peek("Namespace", "", source_namespace)
        if namespace_object is None or not matches_label_selector(
            peer["namespaceSelector"] or {}, namespace_object
        ):
            return False
    elif source_namespace != namespace:
        return False
    return matches_label_selector(peer.get("podSelector") or {}, source)


def is_coredns_available(world: World) -> bool:
    """Return whether the cluster DNS Service has a ready backend."""
    service = _find_service_by_address(world.objects, world.layout.cluster_dns_ip)
    return service is not None and bool(_list_service_backends(world.objects, service))


def find_service_addresses(
    world: World, name: str, *, ipv6: bool = False
) -> tuple[str, ...] | None:
    """Return the IPv4 or IPv6 addresses of a fully qualified name, or None for NXDOMAIN.

    The result is empty if the name exists but has no record of that type.
    """
    host, _, zone = name.rstrip(".").lower().partition(".")
    namespace, _, rest = zone.partition(".")
    service = world.objects.peek("Service", namespace, host)
    if service is None or rest != f"svc.{world.layout.domain}":
        return None
    spec = service["spec"]
    addresses = [spec.get("clusterIP", ""), *spec.get("clusterIPs", [])[1:]]
    if addresses == ["None"]:
        pods = _list_service_backends(world.objects, service)
        addresses = [address for pod in pods for address in list_pod_addresses(pod)]
    return tuple(address for address in addresses if (":" in address) == ipv6)


def get_dns_search_domains(world: World, pod: KubeObject) -> tuple[str, ...]:
    """Return the search domains of the pod's resolv.conf."""
    domain = world.layout.domain
    return (f"{pod['metadata']['namespace']}.svc.{domain}", f"svc.{domain}", domain)


def resolve_name_in_pod(
    world: World, pod: KubeObject, name: str
) -> tuple[str, tuple[str, ...]] | None:
    """Resolve a name as libc does in the pod; return the full name and addresses, or None."""
    candidates = [f"{name}.{suffix}" for suffix in get_dns_search_domains(world, pod)]
    for candidate in (name,) if name.endswith(".") else (*candidates, name):
        addresses = find_service_addresses(world, candidate)
        if addresses:
            return candidate.rstrip("."), addresses
    return None
