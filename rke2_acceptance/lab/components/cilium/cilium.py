"""The lab's Cilium installation: its configuration, its agents and its custom resources."""

from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import datetime

from rke2_acceptance.cluster.inventory.parts import Cni, Part
from rke2_acceptance.lab.api.objects import KubeObject, build_metadata, has_labels
from rke2_acceptance.lab.cluster.cni import get_pod_addresses
from rke2_acceptance.lab.cluster.pod_index import list_pod_addresses
from rke2_acceptance.lab.components.pods.objects import (
    CONTROLLER_ADDED_LABELS,
    build_owner_references,
)
from rke2_acceptance.lab.model.host import LinkState
from rke2_acceptance.lab.model.phase import Phase
lazy from rke2_acceptance.lab.api.objects import ObjectStore
lazy from rke2_acceptance.lab.model.host import Host
lazy from rke2_acceptance.lab.model.layout import Layout
lazy from rke2_acceptance.lab.model.seed import Seed
lazy from rke2_acceptance.lab.model.world import World

SYSTEM_NAMESPACE = "kube-system"
CILIUM_CONFIGMAP = "cilium-config"
HUBBLE_PORT = 4244
HEALTH_PORT = 4240


@dataclass(slots=True)
class CiliumState:
    """The faults injected into Cilium, by host name."""

    # The host and TCP port pairs for which packets on the node LAN are dropped.
    dropped_ports: set[tuple[str, int]] = field(default_factory=set)
    # Hosts that neither send nor receive VXLAN packets.
    hosts_without_tunnel: set[str] = field(default_factory=set)
    # Hosts whose agent has health checking disabled.
    hosts_without_health_check: set[str] = field(default_factory=set)
    # The values that agents still run with although cilium-config has changed, by the pod's UID.
    old_settings: dict[str, dict[str, str]] = field(default_factory=dict)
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
        "enable-k8s-networkpolicy": "true",
        "enable-policy": "default",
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


def find_health_endpoint_host(world: World, address: str) -> Host | None:
    """Return the host whose health endpoint has this address, or None."""
    for item in world.objects.iterate("CiliumNode"):
        if address in item["spec"].get("health", {}).values():
            return world.hosts.get(item["metadata"]["name"])
    return None


def reaches_health_endpoint(world: World, source: Host, target: Host) -> bool:
    """Return whether the target's health endpoint answers the source, through the tunnel."""
    hosts = () if source is target else (source, target)
    return is_agent_serving(world, target) and all(
        host.link is LinkState.UP and host.name not in world.cilium.hosts_without_tunnel
        for host in hosts
    )


def is_hubble_serving(world: World, host: Host) -> bool:
    """Return whether the Hubble server of the host's agent is listening."""
    configmap = world.objects.peek("ConfigMap", SYSTEM_NAMESPACE, CILIUM_CONFIGMAP)
    is_enabled = configmap is not None and configmap["data"].get("enable-hubble") == "true"
    return is_enabled and is_agent_serving(world, host)


def build_cilium_node(
    seed: Seed, host: Host, pod_cidrs: list[str], created: datetime
) -> KubeObject:
    """Return the CiliumNode that the agent registers for its node."""
    name = host.name
    owner = build_owner_references("Node", name, seed.derive_uuid("node", name))
    extra_fields = {
        "generation": 2,
        "labels": {"kubernetes.io/hostname": name},
        "ownerReferences": owner,
    }
    addresses = {
        "InternalIP": host.machine.ip_addresses,
        "CiliumInternalIP": get_pod_addresses(pod_cidrs, 117),
    }
    return {
        "apiVersion": "cilium.io/v2",
        "kind": "CiliumNode",
        "metadata": build_metadata(
            name, seed.derive_uuid("ciliumnode", name), created, **extra_fields
        ),
        "spec": {
            "addresses": [
                {"ip": ip, "type": kind} for kind, ips in addresses.items() for ip in ips
            ],
            "encryption": {},
            "health": _key_by_family(get_pod_addresses(pod_cidrs, 118)),
            "ipam": {"podCIDRs": list(pod_cidrs), "pools": {}},
        },
        "status": {"ipam": {"operator-status": {}}},
    }


def build_cilium_endpoint(
    seed: Seed, pod: KubeObject, node_address: str, created: datetime
) -> KubeObject:
    """Return the CiliumEndpoint that the agent registers for a pod on the pod network."""
    namespace, name, uid = (pod["metadata"][key] for key in ("namespace", "name", "uid"))
    labels, address = dict(pod["metadata"].get("labels", {})), pod["status"]["podIP"]
    identity_labels = {
        key: value for key, value in labels.items() if key not in CONTROLLER_ADDED_LABELS
    }
    extra_fields = {
        "labels": labels,
        "namespace": namespace,
        "ownerReferences": build_owner_references("Pod", name, uid),
    }
    metadata = build_metadata(
        name, seed.derive_uuid("ciliumendpoint", uid), created, generation=1, **extra_fields
    )
    sandbox = seed.derive_hex("sandbox", uid, address, digits=64)
    sandbox_identifiers = {"cni-attachment-id": f"{sandbox}:eth0", "container-id": sandbox}
    pod_identifiers = {
        "k8s-namespace": namespace,
        "k8s-pod-name": name,
        "pod-name": f"{namespace}/{name}",
    }
    status = {
        "encryption": {},
        "external-identifiers": sandbox_identifiers | pod_identifiers,
        "id": get_endpoint_id(seed, pod),
        "identity": {
            "id": get_security_identity(seed, namespace, identity_labels),
            "labels": format_cilium_labels(namespace, identity_labels),
        },
        "networking": {
            "addressing": [_key_by_family(list_pod_addresses(pod))],
            "node": node_address,
        },
        "state": "ready",
    }
    kind = {"apiVersion": "cilium.io/v2", "kind": "CiliumEndpoint"}
    return {**kind, "metadata": metadata, "status": status}


def _key_by_family(addresses: list[str]) -> dict[str, str]:
    """Return the addresses under Cilium's keys `ipv4` and `ipv6`."""
    return {"ipv6" if ":" in address else "ipv4": address for address in addresses}


def get_endpoint_id(seed: Seed, pod: KubeObject) -> int:
    """Return the ID of the pod's endpoint on its agent."""
    return 1 + seed.derive_integer("endpoint", pod["metadata"]["uid"]) % 4095


def get_security_identity(seed: Seed, namespace: str, labels: dict[str, str]) -> int:
    """Return the security identity of pods with these labels, from 256 to 65535.

    Lower numbers are reserved.
    """
    pairs = [
        f"{key}={value}"
        for key, value in sorted(labels.items())
        if key not in CONTROLLER_ADDED_LABELS
    ]
    return 256 + seed.derive_integer("identity", namespace, *pairs) % (65_536 - 256)


def format_cilium_labels(namespace: str, labels: dict[str, str]) -> list[str]:
    """Return a pod's labels in Cilium's `k8s:key=value` notation."""
    pairs = [*sorted(labels.items()), ("io.kubernetes.pod.namespace", namespace)]
    return [f"k8s:{key}={value}" for key, value in pairs]


def is_on_pod_network(pod: KubeObject) -> bool:
    """Return whether the pod is running with its own address, and so has an endpoint."""
    return (
        is_pod_running(pod)
        and not pod["spec"].get("hostNetwork")
        and bool(pod["status"].get("podIP"))
    )
