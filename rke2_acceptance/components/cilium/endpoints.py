"""Checks that each pod on the pod network has a matching CiliumEndpoint (gate E.6)."""

from __future__ import annotations

from dataclasses import dataclass
from ipaddress import IPv4Network, ip_address
from typing import TYPE_CHECKING, Any, Final

from rke2_acceptance.components.cilium.ciliumnodes import POD_POOL_HINT, CiliumNode, CiliumNodes
from rke2_acceptance.inventory.text import sanitize
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries import fields
from rke2_acceptance.queries.fields import JsonObject
from rke2_acceptance.queries.findings import Diagnose, Finding, Findings, Fix, PermanentFinding
from rke2_acceptance.queries.json_models import JsonModel, convert_json
from rke2_acceptance.queries.kube import kubectl as kube
from rke2_acceptance.queries.kube import objects
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.results import excerpt, require_unique

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rke2_acceptance.inventory.cluster import Cluster

_MAX_LISTED_PODS: Final = 10
_RESTART_HINT: Final = Fix("restart the pod: it predates Cilium, or Cilium lost track of it")


class CiliumEndpoints(Observer):
    """Queries for pods and their CiliumEndpoints."""

    @query
    def pod_network(self) -> Query[PodNetwork]:
        """Return the running pods, the CiliumEndpoints and the CiliumNodes."""
        paths = "/api/v1/pods", "/apis/cilium.io/v2/ciliumendpoints"
        requests = [objects.build_list_request(self.cluster, path) for path in paths]
        (pods, endpoints), nodes = yield requests, self.observer_for(CiliumNodes).by_name.subquery()
        running = objects.parse_response(pods, parse_running_pods)
        return PodNetwork(running, objects.parse_response(endpoints, parse_cilium_endpoints), nodes)


@dataclass(frozen=True, slots=True)
class Endpoint:
    """The addresses of the pod `namespace/name`. `uid` is empty if it is not reported."""

    name: str
    uid: str
    addresses: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class RunningPod(Endpoint):
    """A running pod, with the addresses in its status. Cilium ignores `host_network` pods."""

    node: str
    host_network: bool
    deleting: bool


@dataclass(frozen=True, slots=True)
class PodNetwork:
    """The running pods, and the CiliumEndpoints and CiliumNodes by name."""

    pods: list[RunningPod]
    endpoints: dict[str, Endpoint]
    nodes: dict[str, CiliumNode]

    @property
    def pod_cidrs_by_node(self) -> list[tuple[str, tuple[IPv4Network, ...]]]:
        """Return each node's name with the pod CIDRs that Cilium allocated to it."""
        return [(name, node.pod_cidrs) for name, node in self.nodes.items()]


class _Spec(JsonModel, frozen=True):
    node_name: str = ""
    host_network: bool = False


def parse_running_pods(text: str) -> list[RunningPod]:
    """Parse a JSON list of pods and return those that are running."""
    return [pod for item in kube.parse_list_items(text) if (pod := _parse_running_pod(item))]


def parse_cilium_endpoints(text: str) -> dict[str, Endpoint]:
    """Parse a JSON list of CiliumEndpoints, which may be empty, into a mapping by name."""
    endpoints = [_parse_endpoint(item) for item in kube.parse_list_items(text)]
    return {
        endpoint.name: endpoint
        for endpoint in require_unique(
            endpoints, "a CiliumEndpoint", lambda endpoint: endpoint.name
        )
    }


def _parse_running_pod(item: JsonObject) -> RunningPod | None:
    """Parse a pod, or return None if it is not running."""
    metadata, spec, status = (
        kube.get_object_field(item, key) for key in ("metadata", "spec", "status")
    )
    if convert_json(status.get("phase"), str) != "Running":
        return None
    ips = _parse_addresses(
        [row.get("ip") for row in kube.get_object_list(status, "podIPs")] or [status.get("podIP")]
    )
    uid, pod_spec = convert_json(metadata.get("uid", ""), str), convert_json(spec, _Spec)
    return RunningPod(
        _get_namespaced_name(item),
        uid,
        ips,
        pod_spec.node_name,
        pod_spec.host_network,
        kube.is_being_deleted(item),
    )


def _parse_endpoint(item: JsonObject) -> Endpoint:
    """Parse the name, owning pod and IP addresses of a CiliumEndpoint object."""
    networking = kube.get_object_field(item, "status").get("networking")
    pairs = (
        []
        if networking is None
        else kube.get_object_list(convert_json(networking, JsonObject), "addressing")
    )
    owners = kube.get_object_list(kube.get_object_field(item, "metadata"), "ownerReferences")
    uid = next((row.get("uid", "") for row in owners if row.get("kind") == "Pod"), "")
    addresses = _parse_addresses(pair.get(family) for pair in pairs for family in ("ipv4", "ipv6"))
    return Endpoint(_get_namespaced_name(item), convert_json(uid, str), addresses)


def _get_namespaced_name(item: JsonObject) -> str:
    """Return `namespace/name` for a Kubernetes object."""
    metadata = kube.read_field(item, "metadata", kube.NamespacedObjectMeta)
    return f"{metadata.namespace}/{metadata.name}"


def _parse_addresses(values: Iterable[object]) -> tuple[str, ...]:
    """Parse a pod's IP addresses, skipping empty values."""
    return tuple(
        fields.require_address(address, "a pod's address") for address in values if address
    )


def check_pods_have_endpoints(network: PodNetwork, cluster: Cluster) -> Findings:
    """Return a finding for each pod on the pod network that has no matching CiliumEndpoint.

    The endpoint must have the pod's address, which must lie in the pod CIDR of its node. Pods that
    are being deleted are ignored.
    """
    if not _list_pod_network_pods(network):
        message = "no pod runs on the pod network, not even CoreDNS"
        raise InconclusiveError(Finding(message, hint=Diagnose("kubectl get pods -A -o wide")))
    findings = [
        finding
        for pod in _list_pod_network_pods(network)
        if (finding := _check_pod_endpoint(pod, network, cluster))
    ]
    if omitted := findings[_MAX_LISTED_PODS:]:
        findings[_MAX_LISTED_PODS:] = [
            Finding(f"and {len(omitted)} more pods", hint="the report names them all")
        ]
    return tuple(findings)


def summarize_pod_network(network: PodNetwork, cluster: Cluster) -> dict[str, Any]:
    """Return pod counts and the names of the pods that fail the check, for the apply log."""
    return {
        "pods on the pod network": len(_list_pod_network_pods(network)),
        "pods on their node's network": sum(pod.host_network for pod in network.pods),
        "being deleted": sorted(
            pod.name for pod in network.pods if pod.deleting and not pod.host_network
        ),
        "exceptions": sorted(
            pod.name
            for pod in _list_pod_network_pods(network)
            if _check_pod_endpoint(pod, network, cluster)
        ),
    }


def _list_pod_network_pods(network: PodNetwork) -> list[RunningPod]:
    """Return the pods that neither use the host network nor are being deleted."""
    return [pod for pod in network.pods if not pod.host_network and not pod.deleting]


def _check_pod_endpoint(pod: RunningPod, network: PodNetwork, cluster: Cluster) -> Finding | None:
    """Return a finding if the pod's address or CiliumEndpoint is wrong, or else None."""
    description, where = f"pod {excerpt(pod.name)} on {excerpt(pod.node)}", sanitize(pod.node, 80)
    ipv4 = [address for address in map(ip_address, pod.addresses) if address.version == 4]
    if foreign := [address for address in ipv4 if address not in cluster.network.pods]:
        details = [f"that is not in the cluster's pod network {cluster.network.pods}"]
        return PermanentFinding(
            f"{description} has {foreign[0]}",
            where=where,
            details=details,
            hint=Diagnose(POD_POOL_HINT),
        )
    details = [] if ipv4 else ["it has no IPv4 address"]
    if (endpoint := network.endpoints.get(pod.name)) is None:
        details.append("it has no CiliumEndpoint")
    elif endpoint.uid and pod.uid and endpoint.uid != pod.uid:
        details.append("its CiliumEndpoint belongs to an earlier pod with the same name")
    elif set(endpoint.addresses) != set(pod.addresses):
        address_list = excerpt(", ".join(endpoint.addresses))
        details.append(f"it has a CiliumEndpoint with {address_list}, which is not its address")
    pod_cidrs = network.nodes[pod.node].pod_cidrs if pod.node in network.nodes else ()
    if outside := [address for address in ipv4 if not any(address in cidr for cidr in pod_cidrs)]:
        address_list = ", ".join(map(str, pod_cidrs)) or "no podCIDR"
        details.append(f"it has {outside[0]}, and the CiliumNode of its node has {address_list}")
    return (
        Finding(
            f"Cilium does not manage {description}",
            where=where,
            details=details,
            hint=_RESTART_HINT,
        )
        if details
        else None
    )
