"""Starts one test pod on each node, and finds the Services and DNS pods that they probe."""

import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import ip_address
from typing import Final

from rke2_acceptance.cluster.inventory.schema.keys import DEFAULT_IMAGES
from rke2_acceptance.cluster.queries.context import node_cause
from rke2_acceptance.cluster.queries.findings import (
    Diagnose,
    Finding,
    Fix,
    Level,
    reword,
)
from rke2_acceptance.cluster.queries.kube import objects
from rke2_acceptance.cluster.queries.kube.events import Event, Events
from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode
from rke2_acceptance.cluster.queries.kube.pod_model import PodObject
from rke2_acceptance.cluster.queries.kube.pods import Pod, parse_selected_pods
from rke2_acceptance.cluster.queries.kube.services import EndpointSlice, Service
from rke2_acceptance.cluster.queries.query import Observer, Query, or_unknown, query
from rke2_acceptance.cluster.queries.results import Unknown, excerpt
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.pods.dns_service import (
    DNS_PORT,
    find_dns_services,
    list_dns_port_names,
    list_name_servers,
)
from rke2_acceptance.drills.sandbox import manifests
from rke2_acceptance.drills.sandbox.manifests import PodSpec
from rke2_acceptance.drills.sandbox.sandbox import explain_pod_state, is_ready_or_ended
from rke2_acceptance.operations.network import busybox, obstacles
from rke2_acceptance.operations.network.ownership import build_test_labels
from rke2_acceptance.operations.network.probes import PORT
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.kube.pod_exec import ExecTarget
lazy from rke2_acceptance.drills.sandbox.sandbox import Sandbox

# The cost of testing one node must not grow with the number of agents.
_SERVERS_PATH: Final = (
    f"{RegisteredNode.path}?labelSelector=node-role.kubernetes.io%2Fcontrol-plane"
)
# The kubelet reports these only after a failed attempt, and its next attempt is far off.
_HOPELESS_REASONS: Final = frozenset(
    {"ImagePullBackOff", "ErrImageNeverPull", "InvalidImageName", "CreateContainerConfigError"}
)


@dataclass(frozen=True, slots=True)
class ProbePod:
    """A running test pod, with its address for each IP version."""

    node: str
    target: ExecTarget
    addresses: Mapping[int, str]


@dataclass(frozen=True, slots=True)
class DnsEndpoint:
    """One address of a pod behind the cluster's DNS Service.

    Attributes:
        pod: The pod's name, or `namespace/name` if it is not in kube-system.
    """

    pod: str
    node: str
    address: str
    port: int
    ready: bool = True


def index_by_family(addresses: Iterable[str]) -> dict[int, str]:
    """Return the valid IP addresses by their version. They go into commands, so others do not."""
    by_family: dict[int, str] = {}
    for text in addresses:
        with suppress(ValueError):
            if "%" not in text:
                address = ip_address(text)
                by_family[address.version] = str(address)
    return by_family


class NetworkObjects(Observer):
    """Queries of the objects that the network test probes."""

    @query
    def pods(self, namespace: str) -> Query[dict[str, Pod]]:
        """Return the pods of a namespace by name."""
        result = yield objects.build_list_request(self.cluster, PodObject.path_in(namespace))
        pods = objects.parse_response(result, parse_selected_pods)
        return {pod.name: pod for pod in pods.pods}

    @query
    def pods_and_warnings(self, namespace: str) -> Query[tuple[dict[str, Pod], dict[str, Event]]]:
        """Return the pods, and the latest warning about each if events can be read."""
        pods, warnings = yield (
            self.pods.subquery(namespace),
            or_unknown(self.observer_for(Events).latest_warnings.subquery(namespace)),
        )
        return pods, {} if isinstance(warnings, Unknown) else warnings

    @query
    def pod_addresses(self, namespace: str) -> Query[dict[str, dict[int, str]]]:
        """Return the addresses of each pod, from the same response as `pods`."""
        pods = yield from objects.query_list(self.cluster, PodObject, PodObject.path_in(namespace))
        return {
            pod.name: index_by_family(
                [pod.status.pod_ip, *(item.ip for item in pod.status.pod_ips)]
            )
            for pod in pods
        }

    @query
    def services(self, namespace: str) -> Query[tuple[Service, ...]]:
        """Return the Services of a namespace."""
        return (yield from objects.query_list(self.cluster, Service, Service.path_in(namespace)))

    @query
    def api_service(self) -> Query[Service]:
        """Return the Service of the Kubernetes API."""
        service: Service | None = yield objects.query_object(
            self.cluster, Service, "kubernetes", "default"
        )
        if service is None or not index_by_family(service.addresses):
            hint = Diagnose("kubectl -n default get service kubernetes")
            raise InconclusiveError(Finding("the API's Service has no address", hint=hint))
        return service

    @query
    def dns_endpoints(self) -> Query[list[DnsEndpoint]]:
        """Return the endpoints of the Services that answer the pods' DNS queries."""
        endpoints = yield from self._query_dns_endpoints(
            Service.path_in("kube-system"), EndpointSlice.path_in("kube-system")
        )
        # The lists of all namespaces can be long, and DNS is rarely anywhere else.
        return endpoints or (yield from self._query_dns_endpoints(Service.path, EndpointSlice.path))

    def _query_dns_endpoints(
        self, services_path: str, slices_path: str
    ) -> Query[list[DnsEndpoint]]:
        """Return the DNS endpoints among the Services and EndpointSlices at these paths."""
        services, slices, servers = yield [
            objects.query_list(self.cluster, Service, services_path),
            objects.query_list(self.cluster, EndpointSlice, slices_path),
            objects.query_list(self.cluster, RegisteredNode, _SERVERS_PATH),
        ]
        port_names = {
            (service.namespace, service.name, port_name)
            for addresses in list_name_servers(self.cluster, servers)
            for service in find_dns_services(self.cluster, services, addresses)
            for port_name in list_dns_port_names(service)
        }
        endpoints = (
            endpoint
            for endpoint_slice in slices
            for port in endpoint_slice.ports or ()
            if (endpoint_slice.namespace, endpoint_slice.service_name, port.name) in port_names
            for endpoint in _list_dns_endpoints(endpoint_slice, port.port or DNS_PORT)
        )
        return list(dict.fromkeys(endpoints))


def _list_dns_endpoints(endpoint_slice: EndpointSlice, port: int) -> Iterator[DnsEndpoint]:
    """Yield the endpoints of a slice, except those that are shutting down."""
    for endpoint in endpoint_slice.endpoints or ():
        if endpoint.conditions.terminating:
            continue
        for address in index_by_family(endpoint.addresses).values():
            pod = endpoint.target_ref.name if endpoint.target_ref else address
            if endpoint_slice.namespace != "kube-system":
                pod = f"{endpoint_slice.namespace}/{pod}"
            yield DnsEndpoint(pod, endpoint.node_name, address, port, endpoint.ready)


def get_image(cluster: Cluster) -> str:
    """Return the image of the test pods. By default it is the busybox of the gate D2.dns-utils."""
    images = DEFAULT_IMAGES | cluster.images
    return images.get("network") or images["dns_utils"]


def create_pods(sandbox: Sandbox, nodes: Sequence[str]) -> dict[str, ExecTarget]:
    """Create the namespace, its policy and a pod on each node, and return the pods by node."""
    labels = build_test_labels(sandbox.cluster)
    specs = [
        PodSpec(
            f"probe-{number}",
            get_image(sandbox.cluster),
            busybox.build_server_command(),
            writable_paths=(busybox.WEB_ROOT,),
            node=node,
            restricted=True,
            labels=labels,
        )
        for number, node in enumerate(nodes, 1)
    ]
    sandbox.create_namespace(restricted=True, labels=labels)
    sandbox.create(manifests.build_allow_all_policy(sandbox.namespace, "allow-all", sandbox.run))
    return dict(zip(nodes, sandbox.create_pods(*specs), strict=True))


def wait_for_pods(
    sandbox: Sandbox, targets: Mapping[str, ExecTarget]
) -> tuple[dict[str, ProbePod], list[Finding]]:
    """Return the pods that have started by node, and a finding for each of the others."""
    limits = sandbox.cluster.limits
    observer = NetworkObjects(sandbox.cluster, sandbox.client)
    started_at = time.monotonic()

    def is_settled(name: str, pods: Mapping[str, Pod], warnings: Mapping[str, Event]) -> bool:
        pod = pods.get(name)
        if name in warnings and warnings[name].address_exhaustion:
            return True
        if pod is None or is_ready_or_ended(pod) or pod.reason in _HOPELESS_REASONS:
            return True
        # A node that has just died is still Ready in the API, but its kubelet accepts no pod.
        return not pod.accepted_by_kubelet and time.monotonic() - started_at > limits.network_accept

    latest = sandbox.poll_last_result(
        lambda: observer.pods_and_warnings.refresh(sandbox.namespace),
        lambda sample: all(is_settled(target.pod, *sample) for target in targets.values()),
        within=limits.network_pod_ready,
        description="the test pods are Ready",
    )
    all_addresses = observer.pod_addresses(sandbox.namespace)
    running = {}
    findings: list[Finding] = []
    for node, target in targets.items():
        states, warnings = latest
        warning = warnings.get(target.pod)
        state = states.get(target.pod)
        if state and state.healthy and (addresses := all_addresses.get(target.pod)):
            running[node] = ProbePod(node, target, addresses)
        elif warning and warning.address_exhaustion:
            findings.append(obstacles.describe_exhausted_range(sandbox.cluster, node, warning))
        else:
            details = [f"last warning: {obstacles.quote_event(warning)}"] if warning else []
            findings.append(describe_untested_pod(sandbox, node, state, "did not start", details))
    return running, findings


def describe_untested_pod(
    sandbox: Sandbox, node: str, pod: Pod | None, problem: str, details: Iterable[str] = ()
) -> Finding:
    """Return the UNKNOWN finding for a node whose test pod is not running."""
    if pod and pod.status_reason == "DeadlineExceeded":
        return obstacles.describe_expired_pods(sandbox.cluster, node)
    reason = Finding(explain_pod_state(pod, get_image(sandbox.cluster)))
    hint = reason.hint or Diagnose(f"kubectl describe node {node}")
    if isinstance(hint, Fix):
        hint = reword(hint, f"{hint} under the key `network` or with --network-image=IMAGE")
    state = f" ({excerpt(pod.reason)})" if pod and pod.reason else ""
    return Finding(
        f"{node} was not tested, because its test pod {problem}{state}",
        where=node,
        code="network.pod",
        level=Level.UNKNOWN,
        details=[reason.observed, *details],
        hint=hint,
        symptom_of=[node_cause(node)],
    )


def create_services(
    sandbox: Sandbox, targets: Mapping[str, ExecTarget]
) -> dict[str, dict[int, str]]:
    """Create a Service for each of the pods, and return its addresses by the pod's node."""
    sandbox.create(
        *(
            manifests.build_service(
                sandbox.namespace,
                PodSpec(target.pod, get_image(sandbox.cluster)),
                PORT,
                sandbox.run,
                dual_stack=True,
            )
            for target in targets.values()
        )
    )
    services = NetworkObjects(sandbox.cluster, sandbox.client).services.refresh(sandbox.namespace)
    nodes = {target.pod: node for node, target in targets.items()}
    return {
        nodes[service.name]: index_by_family(service.addresses)
        for service in services
        if service.name in nodes
    }
