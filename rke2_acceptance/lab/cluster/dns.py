"""Resolves the names of Services as CoreDNS does."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.lab.cluster import connections
from rke2_acceptance.lab.cluster.pod_index import list_pod_addresses

if TYPE_CHECKING:
    from rke2_acceptance.lab.api.objects import KubeObject
    from rke2_acceptance.lab.model.world import World


def is_coredns_available(world: World) -> bool:
    """Return whether the cluster DNS Service has a ready backend."""
    service = connections.find_service_by_address(world.objects, world.layout.cluster_dns_ip)
    return service is not None and bool(connections.list_service_backends(world.objects, service))


def find_service_addresses(
    world: World, name: str, *, ipv6: bool = False
) -> tuple[str, ...] | None:
    """Return the IPv4 or IPv6 addresses of a fully qualified name, or None for NXDOMAIN.

    The result is empty if the name exists but has no record of that type.
    """
    host, _, zone = name.rstrip(".").lower().partition(".")
    namespace, _, rest = zone.partition(".")
    service = world.objects.peek("Service", namespace, host)
    if service is None or rest != f"svc.{world.layout.domain}":
        return None
    spec = service["spec"]
    addresses = [spec.get("clusterIP", ""), *spec.get("clusterIPs", [])[1:]]
    if addresses == ["None"]:
        pods = connections.list_service_backends(world.objects, service)
        addresses = [address for pod in pods for address in list_pod_addresses(pod)]
    return tuple(address for address in addresses if (":" in address) == ipv6)


def get_dns_search_domains(world: World, pod: KubeObject) -> tuple[str, ...]:
    """Return the search domains of the pod's resolv.conf."""
    domain = world.layout.domain
    return (f"{pod['metadata']['namespace']}.svc.{domain}", f"svc.{domain}", domain)


def resolve_name_in_pod(
    world: World, pod: KubeObject, name: str
) -> tuple[str, tuple[str, ...]] | None:
    """Resolve a name as libc does in the pod; return the full name and addresses, or None."""
    candidates = [f"{name}.{suffix}" for suffix in get_dns_search_domains(world, pod)]
    for candidate in (name,) if name.endswith(".") else (*candidates, name):
        addresses = find_service_addresses(world, candidate)
        if addresses:
            return candidate.rstrip("."), addresses
    return None
