"""Cilium as it is installed in the lab: its configuration, and what its agents can do."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from rke2_acceptance.lab.api.builders import build_metadata
from rke2_acceptance.lab.api.objects import has_labels
from rke2_acceptance.lab.model import layout

if TYPE_CHECKING:
    from collections.abc import Iterator
    from datetime import datetime

    from rke2_acceptance.lab.api.objects import KubeObject, ObjectStore
    from rke2_acceptance.lab.model.host import Host
    from rke2_acceptance.lab.model.seed import Seed
    from rke2_acceptance.lab.model.world import World


SYSTEM_NAMESPACE = "kube-system"
CILIUM_CONFIGMAP = "cilium-config"
HUBBLE_PORT = 4244


@dataclass(slots=True)
class CiliumState:
    """What faults have done to it, by the names of hosts."""

    dropped_ports: set[tuple[str, int]] = field(default_factory=set)  # TCP ports, on the node LAN
    hosts_without_tunnel: set[str] = field(
        default_factory=set
    )  # VXLAN packets neither leave nor arrive
    hosts_without_health_check: set[str] = field(
        default_factory=set
    )  # the agent does not check health
    endpoint_health_disabled: bool = False  # no agent has a health endpoint
    agent_problems: dict[str, tuple[str, str, str]] = field(
        default_factory=dict
    )  # part, state, message


def build_cilium_configmap(seed: Seed, created: datetime) -> KubeObject:
    """ConfigMap cilium-config as the chart writes it with the design's values, in part."""
    release = {
        "meta.helm.sh/release-name": "cilium",
        "meta.helm.sh/release-namespace": SYSTEM_NAMESPACE,
    }
    helm = {"annotations": release, "labels": {"app.kubernetes.io/managed-by": "Helm"}}
    metadata = build_metadata(
        CILIUM_CONFIGMAP,
        seed.derive_uuid("configmap", CILIUM_CONFIGMAP),
        created,
        namespace=SYSTEM_NAMESPACE,
        **helm,
    )
    enabled = ("endpoint-health-checking", "health-checking", "hubble", "ipv4")
    data = {
        "cluster-id": "0",
        "cluster-name": "default",
        "cluster-pool-ipv4-cidr": layout.POD_CIDR,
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


def iterate_cilium_pods(store: ObjectStore, component: str) -> Iterator[KubeObject]:
    """The pods of that part of Cilium, not to be changed."""
    operator = component == "cilium-operator"
    labels = {"io.cilium/app": "operator"} if operator else {"k8s-app": component}
    return (pod for pod in store.iterate("Pod", SYSTEM_NAMESPACE) if has_labels(pod, labels))


def find_agent_pod(store: ObjectStore, host: Host) -> KubeObject | None:
    """The pod of the agent on that host; None if there is none."""
    pods = iterate_cilium_pods(store, "cilium")
    return next((pod for pod in pods if pod["spec"].get("nodeName") == host.name), None)


def is_pod_running(pod: KubeObject) -> bool:
    """Whether its phase is Running."""
    return bool(pod["status"].get("phase") == "Running")


def is_pod_ready(pod: KubeObject) -> bool:
    """Whether it runs and all its containers are ready."""
    ready = {row["ready"] for row in pod["status"].get("containerStatuses") or ()}
    return is_pod_running(pod) and "deletionTimestamp" not in pod["metadata"] and ready == {True}


def is_agent_serving(world: World, host: Host) -> bool:
    """Whether the agent on that host does its work."""
    pod = find_agent_pod(world.objects, host)
    return pod is not None and is_pod_ready(pod) and "containerd" in host.processes


def is_hubble_serving(world: World, host: Host) -> bool:
    """Whether that agent's Hubble server listens."""
    found = world.objects.peek("ConfigMap", SYSTEM_NAMESPACE, CILIUM_CONFIGMAP)
    on = found is not None and found["data"].get("enable-hubble") == "true"
    return on and is_agent_serving(world, host)
