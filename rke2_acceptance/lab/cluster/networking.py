"""The network as a pod sees it: connections through Services and NetworkPolicies, and DNS."""

from dataclasses import dataclass
from datetime import datetime
from enum import Enum, auto

from rke2_acceptance.cluster.inventory.parts import Cni
from rke2_acceptance.lab.api.objects import KubeObject, ObjectStore, has_labels
from rke2_acceptance.lab.api.selectors import matches_label_selector
from rke2_acceptance.lab.cluster.images import find_image
from rke2_acceptance.lab.cluster.pod_index import (
    is_pod_ready,
    list_pod_addresses,
    resolve_target_port,
)
from rke2_acceptance.lab.components.cilium import cilium
from rke2_acceptance.lab.components.network.state import POD_MTU, SMALL_PACKET
from rke2_acceptance.lab.model.host import LinkState
lazy from rke2_acceptance.lab.model.world import World

_LOOPBACK = "127.0.0.1"
_API_SERVICE_PORT = 443
_DNS_PORT = 53
_DNS_LABELS = {"k8s-app": "kube-dns"}
# IPv6, and TCP with timestamps.
_MAX_HEADER_BYTES = 72


class PodConnectionOutcome(Enum):
    """The outcome of a connection from a pod."""

    SERVED = auto()
    REFUSED = auto()
    DROPPED = auto()


@dataclass(frozen=True, slots=True)
class PodConnection:
    """A connection from a pod. `content` is the response body, and `error` an HTTP error status."""

    outcome: PodConnectionOutcome
    content: bytes = b""
    error: str = ""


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
    world: World,
    store: ObjectStore,
    source: KubeObject,
    address: str,
    port: int,
    *,
    path: str = "/",
) -> PodConnection:
    """Simulate a request from a pod, and record the flow for Hubble."""
    if service := _find_service_by_address(store, address):
        return _connect_to_service(world, source, service, port, path)
    if address == _LOOPBACK:
        return _serve(world, source, port, path)
    if pod := find_pod_by_address(store, address):
        return _connect_to_pod(world, source, pod, port, path)
    return PodConnection(PodConnectionOutcome.DROPPED)


def _connect_to_service(
    world: World, source: KubeObject, service: KubeObject, port: int, path: str
) -> PodConnection:
    """Simulate a request from a pod to one of a Service's backends."""
    node = source["spec"].get("nodeName", "")
    if node in world.pod_network.nodes_without_service_rules:
        return PodConnection(PodConnectionOutcome.DROPPED)
    if (service["spec"]["clusterIP"], port) == (
        world.layout.kubernetes_service_ip,
        _API_SERVICE_PORT,
    ):
        if not world.pod_network.forwards(node, "tcp"):
            return PodConnection(PodConnectionOutcome.DROPPED)
        # This is how Go's TLS server answers a request in plain HTTP.
        return PodConnection(PodConnectionOutcome.SERVED, error="HTTP/1.0 400 Bad Request")
    ports = [entry for entry in service["spec"]["ports"] if entry["port"] == port]
    pods = _list_service_backends(world.objects, service) if ports else []
    # Both kube-proxy and Cilium reject connections to a Service without backends.
    if not pods:
        return PodConnection(PodConnectionOutcome.REFUSED)
    index = world.seed.derive_integer("backend", source["metadata"]["name"]) % len(pods)
    target_port = resolve_target_port(ports[0], [pods[index]])
    if target_port is None:
        return PodConnection(PodConnectionOutcome.REFUSED)
    return _connect_to_pod(world, source, pods[index], target_port, path)


def find_pod_by_address(store: ObjectStore, address: str) -> KubeObject | None:
    """Return the pod that has this address on the pod network, or None."""
    pods = (pod for pod in store.iterate("Pod") if not pod["spec"].get("hostNetwork"))
    return next((pod for pod in pods if address in list_pod_addresses(pod)), None)


def _crosses_overlay(world: World, sender: str, receiver: str, size: int = SMALL_PACKET) -> bool:
    """Return whether a packet gets from one node to another, or stays on its node."""
    if sender == receiver:
        return True
    hosts = [world.hosts[name] for name in (sender, receiver) if name in world.hosts]
    return (
        all(host.link is LinkState.UP for host in hosts)
        and world.cilium.hosts_without_tunnel.isdisjoint((sender, receiver))
        and world.pod_network.carries(sender, receiver, size)
    )


def _is_delivered(
    world: World, sender: KubeObject, receiver: KubeObject, protocol: str, size: int = SMALL_PACKET
) -> bool:
    """Return whether a packet gets from one pod to another."""
    nodes = [pod["spec"].get("nodeName", "") for pod in (sender, receiver)]
    is_forwarded = all(world.pod_network.forwards(node, protocol) for node in nodes)
    if world.pod_network.denies_all:
        return False
    return is_forwarded and _crosses_overlay(world, nodes[0], nodes[1], size)


def connect_from_host(
    world: World, node: str, address: str, port: int
) -> PodConnectionOutcome | None:
    """Simulate a connection from a node's own network. Return None if no pod has the address."""
    if port == cilium.HEALTH_PORT and (host := cilium.find_health_endpoint_host(world, address)):
        is_open = cilium.reaches_health_endpoint(world, world.hosts[node], host)
        return PodConnectionOutcome.SERVED if is_open else PodConnectionOutcome.DROPPED
    pod = find_pod_by_address(world.objects, address)
    if pod is None or world.objects.peek("Node", "", node) is None:
        return None
    target = pod["spec"].get("nodeName", "")
    is_reachable = node == target or (
        world.pod_network.forwards(target, "tcp")
        and _crosses_overlay(world, node, target)
        and _crosses_overlay(world, target, node)
    )
    return _serve(world, pod, port, "/").outcome if is_reachable else PodConnectionOutcome.DROPPED


def send_datagram_from_pod(
    world: World, source: KubeObject, address: str, port: int, count: int = 1
) -> PodConnectionOutcome:
    """Send a UDP request `count` times. CoreDNS answers, and any other pod refuses with ICMP."""
    network = world.pod_network
    family = 6 if ":" in address else 4
    network.sent_datagrams[source["metadata"]["uid"], family] += count
    store = world.objects
    node = source["spec"].get("nodeName", "")
    pod = source if address == _LOOPBACK else find_pod_by_address(store, address)
    if service := _find_service_by_address(store, address):
        backends = _list_service_backends(store, service)
        if not backends:
            return PodConnectionOutcome.REFUSED
        if node not in network.nodes_without_service_rules:
            pod = backends[world.seed.derive_integer("backend", node) % len(backends)]
    is_local = address == _LOOPBACK
    if pod is None or not (is_local or _is_delivered(world, source, pod, "udp")):
        return PodConnectionOutcome.DROPPED
    if not is_local and _is_denied_by_policy(world, store, source, pod):
        return PodConnectionOutcome.DROPPED
    target = pod["spec"].get("nodeName", "")
    arrivals = network.count_arrivals(node, target, f"{address}/{port}", count)
    if not arrivals:
        return PodConnectionOutcome.DROPPED
    if port == _DNS_PORT and _is_dns_pod(world, pod) and is_pod_ready(pod):
        is_answered = not _is_silent_dns_pod(world, pod) and _is_delivered(
            world, pod, source, "udp"
        )
        return PodConnectionOutcome.SERVED if is_answered else PodConnectionOutcome.DROPPED
    network.datagrams[pod["metadata"]["uid"], family] += arrivals
    is_answered = is_local or _is_delivered(world, pod, source, "icmp")
    return PodConnectionOutcome.REFUSED if is_answered else PodConnectionOutcome.DROPPED


def _is_dns_pod(world: World, pod: KubeObject) -> bool:
    """Return whether the pod is RKE2's CoreDNS, or a replacement behind the cluster's address."""
    if has_labels(pod, _DNS_LABELS):
        return True
    service = _find_service_by_address(world.objects, world.layout.cluster_dns_ip)
    if service is None or service["metadata"]["namespace"] != pod["metadata"]["namespace"]:
        return False
    selector = service["spec"].get("selector")
    return bool(selector) and has_labels(pod, selector)


def _is_silent_dns_pod(world: World, pod: KubeObject) -> bool:
    """Return whether a fault keeps this CoreDNS pod from answering."""
    for node in world.pod_network.silent_dns_nodes:
        names = (
            other["metadata"]["name"]
            for other in world.objects.iterate("Pod", pod["metadata"]["namespace"])
            if _is_dns_pod(world, other) and node in {"", other["spec"].get("nodeName")}
        )
        if min(names, default="") == pod["metadata"]["name"]:
            return True
    return False


def _connect_to_pod(
    world: World, source: KubeObject, pod: KubeObject, port: int, path: str
) -> PodConnection:
    """Simulate a connection between pods and return whether it is served, refused or dropped."""
    if _is_denied_by_policy(world, world.objects, source, pod):
        world.flows.record(source, pod, "DROPPED", "POLICY_DENIED", port=port)
        return PodConnection(PodConnectionOutcome.DROPPED)
    world.flows.record(source, pod, "FORWARDED", port=port)
    response = _serve(world, pod, port, path)
    size = min(POD_MTU, len(response.content) + _MAX_HEADER_BYTES)
    if _is_delivered(world, source, pod, "tcp") and _is_delivered(world, pod, source, "tcp", size):
        return response
    return PodConnection(PodConnectionOutcome.DROPPED)


def _serve(world: World, pod: KubeObject, port: int, path: str) -> PodConnection:
    """Return the response of the pod's web server, or a refusal if nothing listens on the port."""
    if read_file := world.pod_network.web_servers.get((pod["metadata"]["uid"], port)):
        file = read_file(path)
        error = "HTTP/1.1 404 Not Found" if file is None else ""
        return PodConnection(PodConnectionOutcome.SERVED, file or b"", error)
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
