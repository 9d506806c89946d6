"""Resolves the names of Services as CoreDNS does."""

from rke2_acceptance.lab.api.objects import KubeObject, ObjectStore
from rke2_acceptance.lab.cluster import connections
from rke2_acceptance.lab.model import layout

_SERVICE_ZONE = f".svc.{layout.CLUSTER_DOMAIN}"


def is_coredns_available(store: ObjectStore) -> bool:
    """Return whether the cluster DNS Service has a ready backend."""
    service = connections.find_service_by_address(store, layout.CLUSTER_DNS_IP)
    return service is not None and bool(connections.list_service_backends(store, service))


def find_service_addresses(store: ObjectStore, name: str) -> tuple[str, ...] | None:
    """Return the IPv4 addresses of a fully qualified name, or None for NXDOMAIN.

    The result is empty if the name exists but has no A record.
    """
    host, _, zone = name.rstrip(".").lower().partition(".")
    namespace, dot, rest = zone.partition(".")
    service = store.peek("Service", namespace, host)
    if service is None or f"{dot}{rest}" != _SERVICE_ZONE:
        return None
    address = service["spec"].get("clusterIP", "")
    if address != "None":
        return (address,)
    return tuple(
        pod["status"]["podIP"] for pod in connections.list_service_backends(store, service)
    )


def get_dns_search_domains(pod: KubeObject) -> tuple[str, ...]:
    """Return the search domains of the pod's resolv.conf."""
    domain = layout.CLUSTER_DOMAIN
    return (f"{pod['metadata']['namespace']}.svc.{domain}", f"svc.{domain}", domain)


def resolve_name_in_pod(
    store: ObjectStore, pod: KubeObject, name: str
) -> tuple[str, tuple[str, ...]] | None:
    """Resolve a name as libc does in the pod; return the full name and addresses, or None."""
    candidates = [f"{name}.{suffix}" for suffix in get_dns_search_domains(pod)]
    for candidate in (name,) if name.endswith(".") else (*candidates, name):
        addresses = find_service_addresses(store, candidate)
        if addresses:
            return candidate.rstrip("."), addresses
    return None
