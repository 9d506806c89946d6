"""The way of a TCP connection from a pod: Services, the pods behind them, and policies."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime
from enum import Enum, auto
from typing import TYPE_CHECKING

from rke2_acceptance.lab.api.objects import KubeObject, ObjectStore, has_labels
from rke2_acceptance.lab.api.selectors import matches_label_selector
from rke2_acceptance.lab.cluster.kubelet.images import find_image
from rke2_acceptance.lab.cluster.pod_index import is_pod_ready

if TYPE_CHECKING:
    from rke2_acceptance.lab.model.world import World


class PodConnectionOutcome(Enum):
    """Where a connection ends."""

    SERVED = auto()
    REFUSED = auto()
    DROPPED = auto()


@dataclass(frozen=True, slots=True)
class PodConnection:
    """One connection; `content` is what a GET of `/` is answered there."""

    outcome: PodConnectionOutcome
    content: bytes = b""


def find_service_by_address(store: ObjectStore, address: str) -> KubeObject | None:
    """The Service of that cluster address."""
    return next(
        (each for each in store.iterate("Service") if each["spec"].get("clusterIP") == address),
        None,
    )


def list_service_backends(store: ObjectStore, service: KubeObject) -> list[KubeObject]:
    """The ready pods that the Service selects."""
    selector = service["spec"].get("selector")
    pods = store.iterate("Pod", service["metadata"]["namespace"])
    return [pod for pod in pods if selector and has_labels(pod, selector) and is_pod_ready(pod)]


def connect_from_pod(
    world: World, store: ObjectStore, source: KubeObject, address: str, port: int
) -> PodConnection:
    """Connect from a pod; the agents see it pass, or drop it."""
    service = find_service_by_address(store, address)
    if service is not None:
        ports = [each for each in service["spec"]["ports"] if each["port"] == port]
        pods = list_service_backends(store, service) if ports else []
        # kube-proxy and Cilium alike reject what nothing stands behind.
        if not pods:
            return PodConnection(PodConnectionOutcome.REFUSED)
        turn = world.seed.derive_integer("backend", source["metadata"]["name"]) % len(pods)
        return _connect_to_pod(world, store, source, pods[turn], ports[0].get("targetPort", port))
    for pod in store.iterate("Pod"):
        if pod["status"].get("podIP") == address and not pod["spec"].get("hostNetwork"):
            return _connect_to_pod(world, store, source, pod, port)
    return PodConnection(PodConnectionOutcome.DROPPED)


def _connect_to_pod(
    world: World, store: ObjectStore, source: KubeObject, pod: KubeObject, port: int
) -> PodConnection:
    if _is_denied_by_policy(world, store, source, pod):
        world.flows.record(source, pod, "DROPPED", "POLICY_DENIED", port=port)
        return PodConnection(PodConnectionOutcome.DROPPED)
    world.flows.record(source, pod, "FORWARDED", port=port)
    image = find_image(pod["spec"]["containers"][0]["image"])
    content = image.content_by_port.get(port) if image else None
    return (
        PodConnection(PodConnectionOutcome.REFUSED)
        if content is None
        else PodConnection(PodConnectionOutcome.SERVED, content)
    )


def _is_denied_by_policy(
    world: World, store: ObjectStore, source: KubeObject, pod: KubeObject
) -> bool:
    """Whether policies let nothing from that source into the pod."""
    namespace = pod["metadata"]["namespace"]
    chosen = [
        policy
        for policy in store.iterate("NetworkPolicy", namespace)
        if "Ingress" in policy["spec"].get("policyTypes", ["Ingress"])
        and matches_label_selector(policy["spec"].get("podSelector") or {}, pod)
        and _is_policy_enforced(world, policy)
    ]
    rules = [rule for policy in chosen for rule in policy["spec"].get("ingress") or []]
    peers = [peer for rule in rules for peer in rule.get("from") or [{"namespaceSelector": {}}]]
    return bool(chosen) and not any(
        _matches_policy_peer(store, peer, source, namespace) for peer in peers
    )


def _is_policy_enforced(world: World, policy: KubeObject) -> bool:
    delay = world.faults.policy_delay
    made = datetime.fromisoformat(policy["metadata"]["creationTimestamp"])
    return not delay or (world.now() - made).total_seconds() >= delay


def _matches_policy_peer(
    store: ObjectStore, peer: KubeObject, source: KubeObject, namespace: str
) -> bool:
    own = source["metadata"]["namespace"]
    if "namespaceSelector" in peer:
        home = store.peek("Namespace", "", own)
        if home is None or not matches_label_selector(peer["namespaceSelector"] or {}, home):
            return False
    elif own != namespace:
        return False
    return matches_label_selector(peer.get("podSelector") or {}, source)
