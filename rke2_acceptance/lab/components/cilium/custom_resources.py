"""Builders for the CiliumNode and CiliumEndpoint objects."""

from datetime import datetime

from rke2_acceptance.lab.api.builders import build_metadata
from rke2_acceptance.lab.api.objects import KubeObject
from rke2_acceptance.lab.cluster.cni import get_pod_addresses
from rke2_acceptance.lab.cluster.pod_index import list_pod_addresses
from rke2_acceptance.lab.components.cilium.cilium import is_pod_running
from rke2_acceptance.lab.components.pods.objects import build_owner_references
from rke2_acceptance.lab.components.pods.owners import CONTROLLER_ADDED_LABELS
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.seed import Seed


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
