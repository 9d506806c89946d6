"""Checks of Cilium's addresses: each node's CiliumNode, and each pod's CiliumEndpoint (E.6).

The pod CIDRs of a CiliumNode can differ from the Node's `spec.podCIDR`. That is Kubernetes' own
allocation, which Cilium does not have to use.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import partial
from ipaddress import IPv4Network, ip_address, ip_network
from typing import Any, Final

from rke2_acceptance.cluster.queries import json_models
from rke2_acceptance.cluster.queries.finding_catalog import get_repair
from rke2_acceptance.cluster.queries.findings import (
    Diagnose,
    Finding,
    Findings,
    Fix,
    Hint,
    PermanentFinding,
)
from rke2_acceptance.cluster.queries.kube import objects
from rke2_acceptance.cluster.queries.kube.custom_resources import CiliumEndpoint, CiliumNodeObject
from rke2_acceptance.cluster.queries.kube.model import parse_list, parse_unique_list
from rke2_acceptance.cluster.queries.kube.pod_model import PodObject
from rke2_acceptance.cluster.queries.query import Observer, Query, or_unknown, query
from rke2_acceptance.cluster.queries.results import (
    ParseError,
    Unknown,
    excerpt,
    require_known,
    value_or_unknown,
)
from rke2_acceptance.cluster.queries.subjects import Kind, Subject
from rke2_acceptance.common.findings.causes import Cause
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import format_first_names, format_omitted, sanitize
from rke2_acceptance.components.cilium.agents import (
    OPERATOR,
    OPERATOR_LOGS,
    SHOW_CILIUM_CONFIG,
    list_restart_steps,
    quote_name,
)
from rke2_acceptance.components.cilium.release import (
    build_cilium_config_request,
    parse_cilium_config,
)
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster

POD_POOL_HINT: Final = f"{SHOW_CILIUM_CONFIG} | grep -E ' (ipam|cluster-pool-ipv4-cidr):'"
"""The command that shows the IPAM mode and the pool. Cilium's default is 10.0.0.0/8."""
_MAX_NAME_LENGTH: Final = 120

_MAX_LISTED_PODS: Final = 10
_RESTART_POD: Final = (
    "restart the pod: it predates Cilium, or Cilium lost track of it. If no controller owns it, "
    "create it again afterwards."
)
_DELETE_PODS: Final = "kubectl delete pods -A --field-selector=spec.hostNetwork=false"


def list_pool_repair_steps(wrong: Iterable[str], all_nodes: Collection[str]) -> tuple[Fix, ...]:
    """Return the steps that give the `wrong` nodes a new range.

    The operator reads the pool only when it starts, and allocates only to a CiliumNode without a
    range. That object outlives a drain and `helm uninstall`. An agent adopts a range when it
    starts, and a pod keeps its address until it is replaced.
    """
    names = [quote_name(name) for name in sorted(set(wrong))]
    delete_pods = [f"{_DELETE_PODS},spec.nodeName={name}" for name in names]
    effects = Effect.CHANGES_ETCD, Effect.STOPS, Effect.REPLACES_PODS
    is_everywhere = len(names) >= len(all_nodes)
    return (
        get_repair("H25.pod-cidr"),
        *list_restart_steps(workload=OPERATOR),
        Fix(
            f"kubectl delete ciliumnodes {'--all' if is_everywhere else ' '.join(names)}", *effects
        ),
        *list_restart_steps(),
        *(Fix(command, *effects) for command in ([_DELETE_PODS] if is_everywhere else delete_pods)),
    )


def _list_nodes_outside(nodes: Mapping[str, CiliumNode], cluster: Cluster) -> list[str]:
    """Return the nodes that have a range outside the cluster's pod network."""
    return [
        name
        for name, node in nodes.items()
        if not all(cidr.subnet_of(cluster.network.pods) for cidr in node.pod_cidrs)
    ]


class CiliumNodes(Observer):
    """Queries for CiliumNode objects."""

    @query
    def by_name(self) -> Query[dict[str, CiliumNode]]:
        """Return all CiliumNodes by name, as listed through the VIP."""
        result = yield objects.build_list_request(self.cluster, CiliumNodeObject.path)
        return objects.parse_response(result, parse_ciliumnodes)


@dataclass(frozen=True, slots=True)
class CiliumNode:
    """A node's IPv4 pod CIDRs and the operator's allocation error, if any. IPv6 is ignored."""

    name: str
    pod_cidrs: tuple[IPv4Network, ...]
    error: str = ""


def parse_ciliumnodes(text: str) -> dict[str, CiliumNode]:
    """Parse a JSON list of CiliumNodes into a mapping by name."""
    return {item.name: _convert_node(item) for item in parse_unique_list(text, CiliumNodeObject)}


def _convert_node(item: CiliumNodeObject) -> CiliumNode:
    """Return the view of a CiliumNode, or raise `ParseError` if a pod CIDR is not a network."""
    ipam = item.spec.ipam
    # The IPAM mode `multi-pool` lists a node's ranges by pool.
    cidrs = [cidr for pool in ipam.pools.allocated for cidr in pool.cidrs] or ipam.pod_cidrs
    try:
        ipv4 = tuple(cidr for cidr in map(ip_network, cidrs) if isinstance(cidr, IPv4Network))
    except ValueError:
        raise ParseError("a podCIDR is not a network") from None
    return CiliumNode(item.name, ipv4, item.status.ipam.operator.error)


def check_ciliumnodes(cilium_nodes: Mapping[str, CiliumNode], cluster: Cluster) -> Findings:
    """Return a finding for each CiliumNode that is missing, unexpected or badly allocated.

    Each node of the inventory needs a CiliumNode whose pod CIDRs lie in the pod network and overlap
    with no others.
    """
    return (*_check_node_allocations(cilium_nodes, cluster), *_check_no_cidr_overlap(cilium_nodes))


def summarize_pod_cidrs(cilium_nodes: Mapping[str, CiliumNode]) -> dict[str, list[str]]:
    """Return the pod CIDRs of each node, for the apply log."""
    return {
        sanitize(name, _MAX_NAME_LENGTH): [str(network) for network in node.pod_cidrs]
        for name, node in cilium_nodes.items()
    }


def _check_node_allocations(
    cilium_nodes: Mapping[str, CiliumNode], cluster: Cluster
) -> Iterator[Finding]:
    """Yield a finding for each missing or unexpected CiliumNode, and each invalid pod CIDR."""
    expected_names, pod_network = {node.name for node in cluster.nodes}, cluster.network.pods
    pool_repair = list_pool_repair_steps(_list_nodes_outside(cilium_nodes, cluster), cilium_nodes)
    for name in sorted(expected_names - cilium_nodes.keys()):
        yield Finding(
            f"{name} has no CiliumNode",
            where=name,
            diagnose=[OPERATOR_LOGS],
            fix=[get_repair("H25.node")],
            may_be_effect=True,
            subjects=[
                Subject(Kind.NETWORK, name),
                Subject(Kind.COMPONENT, "cilium-operator", name),
            ],
        )
    for node in cilium_nodes.values():
        name = sanitize(node.name, _MAX_NAME_LENGTH)
        build_finding = partial(
            Finding,
            where=name,
            hint=Diagnose(OPERATOR_LOGS),
            subjects=[Subject(Kind.COMPONENT, "cilium-operator", name)],
        )
        if node.name not in expected_names:
            yield Finding(
                f"CiliumNode `{name}` is not in the inventory", hint=Diagnose("kubectl get nodes")
            )
        if node.error:
            yield build_finding(
                "the operator could not allocate a podCIDR", details=[excerpt(node.error)]
            )
        if not node.pod_cidrs:
            yield build_finding("its CiliumNode has no IPv4 podCIDR")
        for cidr in node.pod_cidrs:
            if not cidr.subnet_of(pod_network):
                yield PermanentFinding(
                    f"Cilium's podCIDR {cidr} is not inside {pod_network}",
                    where=name,
                    diagnose=[POD_POOL_HINT],
                    fix=pool_repair,
                )


def _check_no_cidr_overlap(cilium_nodes: Mapping[str, CiliumNode]) -> Iterator[Finding]:
    """Yield a finding for each pod CIDR that overlaps another one.

    When the CIDRs are sorted by first address, an overlapping one always lies inside the last CIDR
    that overlapped nothing, so one pass is enough.
    """
    widest: tuple[IPv4Network, str] | None = None
    allocations = [
        (net, sanitize(node.name, _MAX_NAME_LENGTH))
        for node in cilium_nodes.values()
        for net in node.pod_cidrs
    ]
    for network, name in sorted(allocations):
        if widest and network.subnet_of(widest[0]):
            message = f"podCIDR {network} of {name} overlaps {widest[0]} of {widest[1]}"
            yield PermanentFinding(
                message,
                where=f"{name}, {widest[1]}",
                diagnose=[OPERATOR_LOGS],
                fix=list_pool_repair_steps([name], cilium_nodes),
            ).copy_with(shows=Cause.DUPLICATE_ADDRESS)
        else:
            widest = network, name


class CiliumEndpoints(Observer):
    """Queries for pods and their CiliumEndpoints."""

    @query
    def pod_network(self) -> Query[PodNetwork]:
        """Return the running pods, the CiliumEndpoints and the CiliumNodes."""
        paths = PodObject.path, CiliumEndpoint.path
        requests = [objects.build_list_request(self.cluster, path) for path in paths]
        nodes_query = or_unknown(self.observer_for(CiliumNodes).by_name.subquery())
        (pods, endpoints), nodes_result = yield requests, nodes_query
        by_name = value_or_unknown(
            lambda: objects.parse_response(endpoints, parse_cilium_endpoints)
        )
        are_disabled = False
        if isinstance(by_name, Unknown) or not by_name:
            are_disabled = yield from self._query_endpoints_disabled()
        nodes = require_known(nodes_result)
        running = objects.parse_response(pods, parse_running_pods)
        if are_disabled:
            return PodNetwork(running, {}, nodes, publishes_endpoints=False)
        return PodNetwork(running, require_known(by_name), nodes)

    def _query_endpoints_disabled(self) -> Query[bool]:
        """Return whether Cilium's configuration is known to turn CiliumEndpoints off."""
        response = yield build_cilium_config_request(self.cluster)
        config = value_or_unknown(lambda: objects.parse_response(response, parse_cilium_config))
        return not isinstance(config, Unknown) and config.get("disable-endpoint-crd") == "true"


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
    publishes_endpoints: bool = True  # False if Cilium is configured to create none

    @property
    def pod_cidrs_by_node(self) -> list[tuple[str, tuple[IPv4Network, ...]]]:
        """Return each node's name with the pod CIDRs that Cilium allocated to it."""
        return [(name, node.pod_cidrs) for name, node in self.nodes.items()]


def parse_running_pods(text: str) -> list[RunningPod]:
    """Parse a JSON list of pods and return those that are running."""
    pods = parse_list(text, PodObject)
    return [_convert_running_pod(pod) for pod in pods if pod.status.phase == "Running"]


def parse_cilium_endpoints(text: str) -> dict[str, Endpoint]:
    """Parse a JSON list of CiliumEndpoints, which may be empty, into a mapping by name."""
    return {str(item): _convert_endpoint(item) for item in parse_unique_list(text, CiliumEndpoint)}


def _convert_running_pod(pod: PodObject) -> RunningPod:
    """Return the view of a running pod that has its addresses."""
    addresses = _parse_addresses([entry.ip for entry in pod.status.pod_ips] or [pod.status.pod_ip])
    spec = pod.spec
    return RunningPod(str(pod), pod.uid, addresses, spec.node_name, spec.host_network, pod.deleting)


def _convert_endpoint(item: CiliumEndpoint) -> Endpoint:
    """Return the name, the pod's UID and the IP addresses of a CiliumEndpoint."""
    pairs = item.status.networking.addressing if item.status.networking else ()
    uid = next((owner.uid for owner in item.metadata.owner_references if owner.kind == "Pod"), "")
    addresses = _parse_addresses(address for pair in pairs for address in (pair.ipv4, pair.ipv6))
    return Endpoint(str(item), uid, addresses)


def _parse_addresses(values: Iterable[object]) -> tuple[str, ...]:
    """Parse a pod's IP addresses, skipping empty values."""
    return tuple(
        json_models.require_address(address, "a pod's address") for address in values if address
    )


def check_pods_have_endpoints(network: PodNetwork, cluster: Cluster) -> Findings:
    """Return a finding for each pod on the pod network that has no matching CiliumEndpoint.

    The endpoint must have the pod's address, which must lie in the pod CIDR of its node and
    belong to no other pod. Pods that are being deleted are ignored.
    """
    if not _list_pod_network_pods(network):
        message = "no pod runs on the pod network, not even CoreDNS"
        raise InconclusiveError(
            Finding(message, hint=Diagnose("kubectl get pods -A -o wide"), may_be_effect=True)
        )
    findings = [
        finding
        for pod in _list_pod_network_pods(network)
        if (finding := _check_pod_endpoint(pod, network, cluster))
    ]
    if omitted := findings[_MAX_LISTED_PODS:]:
        findings[_MAX_LISTED_PODS:] = [
            Finding(
                f"and {format_omitted(len(omitted))} pods",
                hint=Hint("the report names them all"),
                identity=[fault for finding in omitted for fault in finding.identity],
            )
        ]
    # A duplicate address forbids an acceptance of the gate, so it comes first and is never omitted.
    return (*_check_unique_addresses(network), *findings)


def _check_unique_addresses(network: PodNetwork) -> Iterator[Finding]:
    """Yield a finding for each address that several pods on the pod network have."""
    for address, pods in _find_shared_addresses(network).items():
        names = sorted(f"{excerpt(pod.name)} on {excerpt(pod.node)}" for pod in pods)
        yield Finding(
            f"{len(pods)} running pods have the address {address}",
            expected="expected one",
            details=[format_first_names(names, _MAX_LISTED_PODS)],
            hint=Diagnose("kubectl get pods -A -o wide"),
        ).copy_with(shows=Cause.DUPLICATE_ADDRESS)


def _find_shared_addresses(network: PodNetwork) -> dict[str, list[RunningPod]]:
    """Return the pods on the pod network that share an address, by that address."""
    by_address: dict[str, list[RunningPod]] = {}
    for pod in _list_pod_network_pods(network):
        for address in set(pod.addresses):
            by_address.setdefault(address, []).append(pod)
    return {address: pods for address, pods in sorted(by_address.items()) if len(pods) > 1}


def summarize_pod_network(network: PodNetwork, cluster: Cluster) -> dict[str, Any]:
    """Return pod counts and the names of the pods that fail the check, for the apply log."""
    sharing = {pod.name for pods in _find_shared_addresses(network).values() for pod in pods}
    return {
        "pods on the pod network": len(_list_pod_network_pods(network)),
        "pods on their node's network": sum(pod.host_network for pod in network.pods),
        "being deleted": sorted(
            pod.name for pod in network.pods if pod.deleting and not pod.host_network
        ),
        "exceptions": sorted(
            pod.name
            for pod in _list_pod_network_pods(network)
            if pod.name in sharing or _check_pod_endpoint(pod, network, cluster)
        ),
    }


def _list_pod_network_pods(network: PodNetwork) -> list[RunningPod]:
    """Return the pods that neither use the host network nor are being deleted."""
    return [pod for pod in network.pods if not pod.host_network and not pod.deleting]


def _list_steps_to_replace(pod: RunningPod) -> list[Fix]:
    """Return the repair for a pod that Cilium has not set up."""
    namespace, _, name = map(quote_name, pod.name.partition("/"))
    steps = _RESTART_POD, f"kubectl -n {namespace} delete pod {name}"
    return [Fix(step, Effect.STOPS, Effect.REPLACES_PODS) for step in steps]


def _check_pod_endpoint(pod: RunningPod, network: PodNetwork, cluster: Cluster) -> Finding | None:
    """Return a finding if the pod's address or CiliumEndpoint is wrong, or else None."""
    description, where = f"pod {excerpt(pod.name)} on {excerpt(pod.node)}", sanitize(pod.node, 80)
    ipv4 = [address for address in map(ip_address, pod.addresses) if address.version == 4]
    if foreign := [address for address in ipv4 if address not in cluster.network.pods]:
        # A pod from before Cilium has such an address on a node whose range is right.
        wrong = _list_nodes_outside(network.nodes, cluster)
        details = [f"that is not in the cluster's pod network {cluster.network.pods}"]
        return PermanentFinding(
            f"{description} has {foreign[0]}",
            where=where,
            details=details,
            diagnose=[POD_POOL_HINT],
            fix=list_pool_repair_steps(wrong, network.nodes)
            if pod.node in wrong
            else _list_steps_to_replace(pod),
            identity=[f"{description} has an address outside {cluster.network.pods}"],
        )
    details = [] if ipv4 else ["it has no IPv4 address"]
    if (endpoint := network.endpoints.get(pod.name)) is None:
        if network.publishes_endpoints:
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
            fix=_list_steps_to_replace(pod),
            may_be_effect=not (outside and pod_cidrs),
            identity=[f"{description}: {detail}" for detail in details],
        )
        if details
        else None
    )
