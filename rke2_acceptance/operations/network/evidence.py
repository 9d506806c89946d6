"""Gathers what tells the likely causes of an explanation apart. It runs only after a failure.

Cilium's eBPF maps are not read, so a fault in them can be mistaken for a firewall.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from rke2_acceptance.cluster.inventory.parts import Cni
from rke2_acceptance.cluster.queries.host.tcp import Ports, TcpResult
from rke2_acceptance.cluster.queries.query import Query, or_unknown, run_query
from rke2_acceptance.cluster.queries.results import Unknown
from rke2_acceptance.operations.network.announcements import Announcement, read_announcement
from rke2_acceptance.operations.network.diagnosis import Explanation, Scope, Symptom
from rke2_acceptance.operations.network.hosts import (
    Backend,
    HostNetwork,
    HostNetworks,
    get_default_backend,
)
from rke2_acceptance.operations.network.policies import ClusterPolicies, Policy
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode
lazy from rke2_acceptance.cluster.queries.requests import Client
lazy from rke2_acceptance.operations.network.prober import Prober
lazy from rke2_acceptance.operations.network.probes import Pair, Results

KUBELET_PORT: Final = 10250
COMPARED_SYMPTOMS: Final = frozenset({Symptom.BLOCKED, Symptom.HOST})
"""The symptoms for which the tunnels and routes at both ends of a path are compared."""
_MAX_HOSTS_PER_EXPLANATION: Final = 6
_MAX_INSPECTED_EXPLANATIONS: Final = 10


@dataclass(frozen=True, slots=True)
class Evidence:
    """Everything that is known besides the explanations.

    Attributes:
        default_backend: The backend to assume if it cannot be read from a node.
        pod_mtus: The MTU of each node's test pod.
        hosts: The settings of the blamed nodes, and of the peers that they are compared with.
        arrivals: Whether a datagram from the pod on one node arrived at the pod on another.
        host_answers: Whether one host reaches another outside the pod network.
        policies: The cluster-wide policies that may deny traffic.
        unreadable_policies: The kinds of policies that could not be listed.
        pod_addresses: The address of each test pod, by its node and IP version.
        announcements: What each tested node announces, by IP version and node.
        blocked_nodes: The nodes that are blamed for paths on which nothing passes.
    """

    results: Results
    default_backend: Backend | None = None
    pod_mtus: Mapping[str, int] = field(default_factory=dict)
    hosts: Mapping[str, HostNetwork] = field(default_factory=dict)
    arrivals: Mapping[Pair, bool] = field(default_factory=dict)
    host_answers: Mapping[Pair, bool] = field(default_factory=dict)
    policies: Sequence[Policy] = ()
    unreadable_policies: Sequence[str] = ()
    cni: Cni = Cni.OTHER
    pod_addresses: Mapping[tuple[str, int], str] = field(default_factory=dict)
    announcements: Mapping[int, dict[str, Announcement]] = field(default_factory=dict)
    blocked_nodes: Collection[str] = ()


def get_sample_pair(explanation: Explanation) -> Pair:
    """Return the two ends of one broken path, with the one in the explanation's `nodes` first."""
    source, target = explanation.probes[0].pair
    return (source, target) if source in explanation.nodes else (target, source)


def list_suspect_hosts(explanation: Explanation) -> list[str]:
    """Return the few nodes whose settings may be the cause."""
    return [*explanation.nodes, *explanation.others][:_MAX_HOSTS_PER_EXPLANATION]


def gather_evidence(
    prober: Prober, explanations: Sequence[Explanation], registered: Sequence[RegisteredNode]
) -> Evidence:
    """Inspect the blamed nodes, list the policies, and find the direction of blocked paths."""
    cluster = prober.sandbox.cluster
    client = prober.sandbox.client
    pod_mtus = {node: report.mtu for node, report in prober.reports.items() if report.mtu}
    inspected = explanations[:_MAX_INSPECTED_EXPLANATIONS]
    blocked = [
        item
        for item in inspected
        if item.symptom is Symptom.BLOCKED and item.scope is not Scope.EVERYWHERE
    ]
    arrivals = prober.find_arrivals(
        (pair, item.families[0])
        for item in blocked
        for pair in (get_sample_pair(item), get_sample_pair(item)[::-1])
    )
    names = {name for item in inspected for name in list_suspect_hosts(item)}
    destinations = _list_destinations(prober, inspected)
    nodes = [node for node in cluster.nodes if node.name in names or node.name in destinations]
    cni = cluster.network.cni
    inbound = [(far, near) for near, far in map(get_sample_pair, blocked)]

    def query_all() -> Query[Evidence]:
        hosts, (policies, unreadable), answers = yield [
            HostNetworks(cluster, client).inspect.subquery(nodes, destinations),
            ClusterPolicies(cluster, client).may_deny.subquery(),
            {pair: or_unknown(_query_host_answers(cluster, client, pair)) for pair in inbound},
        ]
        return Evidence(
            prober.results,
            get_default_backend(cni),
            pod_mtus,
            hosts,
            arrivals,
            {
                pair: answer
                for pair, answer in answers.items()
                if not isinstance(answer, Unknown | None)
            },
            policies,
            unreadable,
            cni=cni,
            pod_addresses={
                (node, family): address
                for node, pod in prober.pods.items()
                for family, address in pod.addresses.items()
            },
            announcements={
                family: {node.name: read_announcement(node, cni, family) for node in registered}
                for family in (4, 6)
            },
            blocked_nodes={
                node
                for item in explanations
                if item.symptom is Symptom.BLOCKED
                for node in item.nodes
            },
        )

    return run_query(client, query_all(), refresh=True)


def _list_destinations(prober: Prober, explanations: Sequence[Explanation]) -> dict[str, list[str]]:
    """Return, for each end of a path that is compared, the pod addresses at the other ends."""
    destinations: dict[str, list[str]] = {}
    for explanation in explanations:
        if explanation.symptom in COMPARED_SYMPTOMS:
            probe = explanation.probes[0]
            for node, peer in (probe.pair, probe.pair[::-1]):
                destinations.setdefault(node, []).append(prober.pods[peer].addresses[probe.family])
    return destinations


def _query_host_answers(cluster: Cluster, client: Client, pair: Pair) -> Query[bool | None]:
    """Return whether one host reaches the kubelet's port of another, or None if it cannot try."""
    source, target = pair
    addresses = {node.name: node.ip_addresses for node in cluster.nodes}
    if source not in addresses or not addresses.get(target):
        return None
    address = str(addresses[target][0])
    timeout = cluster.limits.network_probe
    outcomes = yield from Ports(cluster, client).probe.subquery(
        source, [address], timeout, KUBELET_PORT
    )
    return outcomes[address] in {TcpResult.OPEN, TcpResult.REFUSED}
