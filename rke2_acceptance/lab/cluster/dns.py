"""The names of Services, as CoreDNS answers for them in the cluster."""

from rke2_acceptance.lab.api.objects import KubeObject, ObjectStore
from rke2_acceptance.lab.cluster import connections
from rke2_acceptance.lab.model import layout

_SERVICE_ZONE = f".svc.{layout.CLUSTER_DOMAIN}"


def is_coredns_available(store: ObjectStore) -> bool:
    """Whether a CoreDNS is behind the resolver's address."""
    service = connections.find_service_by_address(store, layout.CLUSTER_DNS_IP)
    return service is not None and bool(connections.list_service_backends(store, service))


def find_service_addresses(store: ObjectStore, name: str) -> tuple[str, ...] | None:
    """The IPv4 addresses of exactly that name, none if it has no such record; None: NXDOMAIN."""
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
    """The suffixes of the pod's resolv.conf."""
    domain = layout.CLUSTER_DOMAIN
    return (f"{pod['metadata']['namespace']}.svc.{domain}", f"svc.{domain}", domain)


def resolve_name_in_pod(
    store: ObjectStore, pod: KubeObject, name: str
) -> tuple[str, tuple[str, ...]] | None:
    """What a libc makes of a name there: the name that was found, and its addresses."""
    candidates = [f"{name}.{suffix}" for suffix in get_dns_search_domains(pod)]
    for candidate in (name,) if name.endswith(".") else (*candidates, name):
        found = find_service_addresses(store, candidate)
        if found:
            return candidate.rstrip("."), found
    return None
