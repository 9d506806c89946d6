"""Cilium as it is installed in the lab: its configuration, and what its agents can do."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from rke2_acceptance.lab.api.objects import has_labels
from rke2_acceptance.lab.model import layout
from rke2_acceptance.lab.subjects.imitation import metadata_of

if TYPE_CHECKING:
    from collections.abc import Iterator
    from datetime import datetime

    from rke2_acceptance.lab.api.objects import Object, Store
    from rke2_acceptance.lab.model.host import Host
    from rke2_acceptance.lab.model.seed import Seed
    from rke2_acceptance.lab.model.world import World


SYSTEM = "kube-system"
CONFIG = "cilium-config"
HUBBLE_PORT = 4244


@dataclass(slots=True)
class Cilium:
    """What faults have done to it, by the names of hosts."""

    dropped: set[tuple[str, int]] = field(default_factory=set)  # TCP ports, on the node LAN
    no_tunnel: set[str] = field(default_factory=set)  # VXLAN packets neither leave nor arrive
    no_health: set[str] = field(default_factory=set)  # the agent does not check health
    no_endpoint_health: bool = False  # no agent has a health endpoint
    ailments: dict[str, tuple[str, str, str]] = field(default_factory=dict)  # part, state, message


def config(seed: Seed, created: datetime) -> Object:
    """ConfigMap cilium-config as the chart writes it with the design's values, in part."""
    release = {"meta.helm.sh/release-name": "cilium", "meta.helm.sh/release-namespace": SYSTEM}
    helm = {"annotations": release, "labels": {"app.kubernetes.io/managed-by": "Helm"}}
    metadata = metadata_of(
        CONFIG, seed.uuid("configmap", CONFIG), created, namespace=SYSTEM, **helm
    )
    enabled = ("endpoint-health-checking", "health-checking", "hubble", "ipv4")
    data = {
        "cluster-id": "0",
        "cluster-name": "default",
        "cluster-pool-ipv4-cidr": layout.PODS,
        "cluster-pool-ipv4-mask-size": "24",
        "cni-exclusive": "true",
        **{f"enable-{feature}": "true" for feature in enabled},
        "enable-ipv6": "false",
        "hubble-listen-address": f":{HUBBLE_PORT}",
        "ipam": "cluster-pool",
        "kube-proxy-replacement": "false",
        "routing-mode": "tunnel",
        "tunnel-protocol": "vxlan",
    }
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data}


def pods_of(store: Store, component: str) -> Iterator[Object]:
    """The pods of that part of Cilium, not to be changed."""
    operator = component == "cilium-operator"
    labels = {"io.cilium/app": "operator"} if operator else {"k8s-app": component}
    return (pod for pod in store.each("Pod", SYSTEM) if has_labels(pod, labels))


def agent_on(store: Store, host: Host) -> Object | None:
    """The pod of the agent on that host; None if there is none."""
    pods = pods_of(store, "cilium")
    return next((pod for pod in pods if pod["spec"].get("nodeName") == host.name), None)


def runs(pod: Object) -> bool:
    """Whether its phase is Running."""
    return bool(pod["status"].get("phase") == "Running")


def is_ready(pod: Object) -> bool:
    """Whether it runs and all its containers are ready."""
    ready = {row["ready"] for row in pod["status"].get("containerStatuses") or ()}
    return runs(pod) and "deletionTimestamp" not in pod["metadata"] and ready == {True}


def serves(world: World, host: Host) -> bool:
    """Whether the agent on that host does its work."""
    pod = agent_on(world.objects, host)
    return pod is not None and is_ready(pod) and "containerd" in host.processes


def serves_hubble(world: World, host: Host) -> bool:
    """Whether that agent's Hubble server listens."""
    found = world.objects.peek("ConfigMap", SYSTEM, CONFIG)
    on = found is not None and found["data"].get("enable-hubble") == "true"
    return on and serves(world, host)
