"""Lists the probes of each node: to its peers, to Services and to DNS."""

import math
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from ipaddress import ip_address
from typing import Final

from rke2_acceptance.operations.network.prober import LOOPBACK
from rke2_acceptance.operations.network.probes import PAIR_KINDS, Kind, Pair, Probe
lazy from rke2_acceptance.operations.network.pods import DnsEndpoint, ProbePod

API_PORT: Final = 443
_MIN_DNS_ENDPOINTS_PER_NODE: Final = 4


def list_self_tests(nodes: Iterable[str]) -> list[Probe]:
    """Return the probes that show whether each pod's server runs and its image has the commands."""
    return [Probe(kind, node, node, LOOPBACK) for node in nodes for kind in (Kind.TCP, Kind.UDP)]


def list_path_probes(
    pods: Mapping[str, ProbePod], pairs: Iterable[Pair], hosts: Collection[str]
) -> Iterator[Probe]:
    """Yield the probes of each pair for each IP version. `hosts` are the nodes that have SSH."""
    for source, target in sorted(pairs):
        for family, address in pods[target].addresses.items():
            if family not in pods[source].addresses:
                continue
            for kind in PAIR_KINDS if source != target else (Kind.HOST,):
                if kind is not Kind.HOST or source in hosts:
                    yield Probe(kind, source, target, address, family=family)


def list_service_probes(
    pods: Mapping[str, ProbePod],
    services: Mapping[str, Mapping[int, str]],
    api_addresses: Mapping[int, str],
) -> Iterator[Probe]:
    """Yield each pod's probes of the API's Service, and of a Service whose pod is on another node.

    Each Service has one endpoint, so that a failure can be told from that of the path to it.
    """
    for node, pod in pods.items():
        target = next((other for other in services if other != node), node)
        for family in pod.addresses:
            if address := services.get(target, {}).get(family):
                yield Probe(Kind.SERVICE, node, target, address, family=family)
            if address := api_addresses.get(family):
                yield Probe(Kind.API, node, "", address, API_PORT, family)


def list_dns_probes(
    pods: Mapping[str, ProbePod], endpoints: Sequence[DnsEndpoint], family: int
) -> Iterator[Probe]:
    """Yield each pod's probes of its name server, whose IP version is given, and of DNS pods.

    The number of DNS pods grows with the cluster, so the nodes take turns. Each DNS pod is queried
    from at least two.
    """
    share = max(_MIN_DNS_ENDPOINTS_PER_NODE, math.ceil(2 * len(endpoints) / len(pods)))
    for position, (node, pod) in enumerate(pods.items()):
        yield Probe(Kind.RESOLVER, node, family=family)
        for step in range(min(share, len(endpoints))):
            endpoint = endpoints[(position * share + step) % len(endpoints)]
            version = ip_address(endpoint.address).version
            if version in pod.addresses:
                yield Probe(
                    Kind.DNS,
                    node,
                    endpoint.node,
                    endpoint.address,
                    endpoint.port,
                    version,
                    endpoint.pod,
                )
