"""Whether Cilium has each pod of the pod network under its own address (gate E.6)."""

from __future__ import annotations

from dataclasses import dataclass
from ipaddress import IPv4Network, ip_address
from typing import TYPE_CHECKING, Any, Final

from rke2_acceptance.components.cilium.ciliumnodes import POD_POOL_HINT, CiliumNode, CiliumNodes
from rke2_acceptance.inventory.text import sanitize
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries import fields
from rke2_acceptance.queries.fields import JsonObject
from rke2_acceptance.queries.findings import Finding, Findings, PermanentFinding
from rke2_acceptance.queries.json_models import JsonModel, convert_json
from rke2_acceptance.queries.kube import kubectl as kube
from rke2_acceptance.queries.kube import objects
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.results import excerpt, require_unique

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rke2_acceptance.inventory.cluster import Cluster

_MAX_LISTED_PODS: Final = 10
_RESTART_HINT: Final = "a pod from before Cilium, or one that it lost, must be restarted once"


class CiliumEndpoints(Observer):
    """The pod network as Cilium has it."""

    @query
    def pod_network(self) -> Query[PodNetwork]:
        """Running pods, their endpoints, and the networks of their nodes."""
        paths = "/api/v1/pods", "/apis/cilium.io/v2/ciliumendpoints"
        lists = [objects.build_list_request(self.cluster, path) for path in paths]
        (pods, endpoints), nodes = yield lists, self.observer_for(CiliumNodes).by_name.subquery()
        running = objects.parse_response(pods, parse_running_pods)
        return PodNetwork(running, objects.parse_response(endpoints, parse_cilium_endpoints), nodes)


@dataclass(frozen=True, slots=True)
class Endpoint:
    """The addresses of the pod `namespace/name`; its `uid` is empty where that is not told."""

    name: str
    uid: str
    addresses: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class RunningPod(Endpoint):
    """The same by the pod's own account; Cilium has nothing to do with one `host_network`."""

    node: str
    host_network: bool
    deleting: bool


@dataclass(frozen=True, slots=True)
class PodNetwork:
    """Running pods, and CiliumEndpoints and CiliumNodes by name."""

    pods: list[RunningPod]
    endpoints: dict[str, Endpoint]
    nodes: dict[str, CiliumNode]

    @property
    def pod_cidrs_by_node(self) -> list[tuple[str, tuple[IPv4Network, ...]]]:
        """Each node, and the networks that Cilium gives its pods."""
        return [(name, node.pod_cidrs) for name, node in self.nodes.items()]


class _Spec(JsonModel, frozen=True):
    node_name: str = ""
    host_network: bool = False


def parse_running_pods(text: str) -> list[RunningPod]:
    """The running pods of a list of pods."""
    return [pod for item in kube.parse_list_items(text) if (pod := _parse_running_pod(item))]


def parse_cilium_endpoints(text: str) -> dict[str, Endpoint]:
    """A list of CiliumEndpoints; none is an answer."""
    found = [_parse_endpoint(item) for item in kube.parse_list_items(text)]
    return {
        one.name: one for one in require_unique(found, "a CiliumEndpoint", lambda one: one.name)
    }


def _parse_running_pod(item: JsonObject) -> RunningPod | None:
    metadata, spec, status = (
        kube.get_object_field(item, key) for key in ("metadata", "spec", "status")
    )
    if convert_json(status.get("phase"), str) != "Running":
        return None
    ips = _parse_addresses(
        [row.get("ip") for row in kube.get_object_list(status, "podIPs")] or [status.get("podIP")]
    )
    uid, on = convert_json(metadata.get("uid", ""), str), convert_json(spec, _Spec)
    return RunningPod(
        _get_namespaced_name(item),
        uid,
        ips,
        on.node_name,
        on.host_network,
        kube.is_being_deleted(item),
    )


def _parse_endpoint(item: JsonObject) -> Endpoint:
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
    about = kube.read_field(item, "metadata", kube.NamespacedObjectMeta)
    return f"{about.namespace}/{about.name}"


def _parse_addresses(values: Iterable[object]) -> tuple[str, ...]:
    return tuple(fields.require_address(each, "a pod's address") for each in values if each)


def check_pods_have_endpoints(network: PodNetwork, cluster: Cluster) -> Findings:
    """Each pod that stays has its own CiliumEndpoint, with its address, in its node's network."""
    if not _list_pod_network_pods(network):
        nobody = "not one pod runs on the pod network, CoreDNS neither"
        raise InconclusiveError(Finding(nobody, hint="kubectl get pods -A -o wide"))
    found = [
        why
        for pod in _list_pod_network_pods(network)
        if (why := _check_pod_endpoint(pod, network, cluster))
    ]
    if rest := found[_MAX_LISTED_PODS:]:
        found[_MAX_LISTED_PODS:] = [
            Finding(f"and {len(rest)} more pods", hint="the report names them all")
        ]
    return tuple(found)


def summarize_pod_network(network: PodNetwork, cluster: Cluster) -> dict[str, Any]:
    """How many pods there are, and each exception by name."""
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
    return [pod for pod in network.pods if not pod.host_network and not pod.deleting]


def _check_pod_endpoint(pod: RunningPod, network: PodNetwork, cluster: Cluster) -> Finding | None:
    who, where = f"pod {excerpt(pod.name)} on {excerpt(pod.node)}", sanitize(pod.node, 80)
    ipv4 = [each for each in map(ip_address, pod.addresses) if each.version == 4]
    if foreign := [each for each in ipv4 if each not in cluster.network.pods]:
        rows = [f"that is not in the cluster's pod network {cluster.network.pods}"]
        return PermanentFinding(
            f"{who} has {foreign[0]}", where=where, details=rows, hint=POD_POOL_HINT
        )
    rows = [] if ipv4 else ["it has no IPv4 address"]
    if (endpoint := network.endpoints.get(pod.name)) is None:
        rows.append("it has no CiliumEndpoint")
    elif endpoint.uid and pod.uid and endpoint.uid != pod.uid:
        rows.append("it has no CiliumEndpoint but that of an earlier pod of its name")
    elif set(endpoint.addresses) != set(pod.addresses):
        told = excerpt(", ".join(endpoint.addresses))
        rows.append(f"it has a CiliumEndpoint with {told}, which is not its address")
    shares = network.nodes[pod.node].pod_cidrs if pod.node in network.nodes else ()
    if outside := [each for each in ipv4 if not any(each in share for share in shares)]:
        told = ", ".join(map(str, shares)) or "no podCIDR"
        rows.append(f"it has {outside[0]}, and the CiliumNode of its node has {told}")
    return (
        Finding(f"Cilium lacks {who}", where=where, details=rows, hint=_RESTART_HINT)
        if rows
        else None
    )
