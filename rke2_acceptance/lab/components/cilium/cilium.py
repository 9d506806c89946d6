"""The lab's Cilium installation: its configuration and the state of its agents."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from rke2_acceptance.inventory.parts import Cni, Part
from rke2_acceptance.lab.api.builders import build_metadata
from rke2_acceptance.lab.api.objects import has_labels
from rke2_acceptance.lab.model.phase import Phase

if TYPE_CHECKING:
    from collections.abc import Iterator
    from datetime import datetime

    from rke2_acceptance.lab.api.objects import KubeObject, ObjectStore
    from rke2_acceptance.lab.model.host import Host
    from rke2_acceptance.lab.model.layout import Layout
    from rke2_acceptance.lab.model.seed import Seed
    from rke2_acceptance.lab.model.world import World


SYSTEM_NAMESPACE = "kube-system"
CILIUM_CONFIGMAP = "cilium-config"
HUBBLE_PORT = 4244


@dataclass(slots=True)
class CiliumState:
    """The faults injected into Cilium, by host name."""

    # The host and TCP port pairs for which packets on the node LAN are dropped.
    dropped_ports: set[tuple[str, int]] = field(default_factory=set)
    # Hosts that neither send nor receive VXLAN packets.
    hosts_without_tunnel: set[str] = field(default_factory=set)
    # Hosts whose agent has health checking disabled.
    hosts_without_health_check: set[str] = field(default_factory=set)
    # Whether the agents run without health endpoints.
    endpoint_health_disabled: bool = False
    # The subsystem, state and message of the problem that each agent reports.
    agent_problems: dict[str, tuple[str, str, str]] = field(default_factory=dict)


def is_installed(world: World) -> bool:
    """Return whether Cilium is the cluster's network plugin and has been installed."""
    return world.layout.cni is Cni.CILIUM and world.phase.has_reached(Phase.E)


def build_cilium_configmap(seed: Seed, layout: Layout, created: datetime) -> KubeObject:
    """Return a subset of the cilium-config ConfigMap that the chart renders."""
    is_bundled = not layout.has(Part.RUNBOOK_SITE)
    release = {
        "meta.helm.sh/release-name": "rke2-cilium" if is_bundled else "cilium",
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
    enabled = ("endpoint-health-checking", "health-checking", "ipv4")
    data = {
        "cluster-id": "0",
        "cluster-name": "default",
        "cni-exclusive": "true",
        **{f"enable-{feature}": "true" for feature in enabled},
        "enable-hubble": str(layout.has(Part.HUBBLE)).lower(),
        "enable-ipv6": str(bool(layout.pod_cidr_v6)).lower(),
        "ipam": "kubernetes" if is_bundled else "cluster-pool",
        "kube-proxy-replacement": str(not layout.has(Part.KUBE_PROXY)).lower(),
        "routing-mode": "tunnel",
        "tunnel-protocol": "vxlan",
    }
    if layout.has(Part.HUBBLE):
        data["hubble-listen-address"] = f":{HUBBLE_PORT}"
    if not is_bundled:
        data |= {"cluster-pool-ipv4-cidr": layout.pod_cidr, "cluster-pool-ipv4-mask-size": "24"}
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data}


def iterate_cilium_pods(store: ObjectStore, component: str) -> Iterator[KubeObject]:
    """Iterate over the pods of a Cilium component. The caller must not modify them."""
    operator = component == "cilium-operator"
    labels = {"io.cilium/app": "operator"} if operator else {"k8s-app": component}
    return (pod for pod in store.iterate("Pod", SYSTEM_NAMESPACE) if has_labels(pod, labels))


def find_agent_pod(store: ObjectStore, host: Host) -> KubeObject | None:
    """Return the Cilium agent pod on the host, or None if there is none."""
    pods = iterate_cilium_pods(store, "cilium")
    return next((pod for pod in pods if pod["spec"].get("nodeName") == host.name), None)


def is_pod_running(pod: KubeObject) -> bool:
    """Return whether the pod's phase is Running."""
    return bool(pod["status"].get("phase") == "Running")


def is_pod_ready(pod: KubeObject) -> bool:
    """Return whether the pod is running, is not terminating and has only ready containers."""
    ready = {row["ready"] for row in pod["status"].get("containerStatuses") or ()}
    return is_pod_running(pod) and "deletionTimestamp" not in pod["metadata"] and ready == {True}


def is_agent_serving(world: World, host: Host) -> bool:
    """Return whether the Cilium agent on the host is ready and its runtime is up."""
    pod = find_agent_pod(world.objects, host)
    return pod is not None and is_pod_ready(pod) and "containerd" in host.processes


def is_hubble_serving(world: World, host: Host) -> bool:
    """Return whether the Hubble server of the host's agent is listening."""
    configmap = world.objects.peek("ConfigMap", SYSTEM_NAMESPACE, CILIUM_CONFIGMAP)
    is_enabled = configmap is not None and configmap["data"].get("enable-hubble") == "true"
    return is_enabled and is_agent_serving(world, host)
