"""Checks that a node serves new certificates, and that it still has the cluster's CAs."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from rke2_acceptance.inventory.cluster import Role
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.commands import RKE2, TLS
from rke2_acceptance.queries.findings import Finding, Findings, Fix, PermanentFinding
from rke2_acceptance.queries.host.files import read_file_content
from rke2_acceptance.queries.host.units import get_rke2_unit_name
from rke2_acceptance.queries.results import require_executed
from rke2_acceptance.roll_checks.maintenance.hosts import build_command, format_advice
from rke2_acceptance.roll_checks.maintenance.saved_state import get_saved
from rke2_acceptance.transport.adaptation import DATA_DIR
from rke2_acceptance.transport.kube.certificate import parse_certificate

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Cluster, Node
    from rke2_acceptance.queries.query import Query
    from rke2_acceptance.roll_checks.context import RollContext

_SUPERVISOR: Final = "the supervisor"
_CA_FILES: Final = tuple(f"{DATA_DIR}/agent/{name}-ca.crt" for name in ("server", "client"))


def _list_services(cluster: Cluster, node: Node) -> dict[str, tuple[int, str]]:
    """Return the port and the certificate file of each of the node's services, by name."""
    services = {"the kubelet": (10250, f"{DATA_DIR}/agent/serving-kubelet.crt")}
    if node.runs_api_server:
        services["the API server"] = cluster.network.api_port, f"{TLS}/serving-kube-apiserver.crt"
    if node.runs_etcd:
        services["etcd"] = 2379, f"{TLS}/etcd/server-client.crt"
    return services


def compute_digest(pem: str) -> str:
    """Return a short digest of the first certificate in the text, or "" if there is none."""
    try:
        return parse_certificate(pem).fingerprint[:16]
    except ValueError:
        return ""


def _query_file(cluster: Cluster, node: Node, path: str) -> Query[str]:
    """Query the digest of a certificate file. It is empty if the file does not exist."""
    result = yield build_command(cluster, node, f"sudo -n cat {path}")
    return compute_digest(read_file_content(result) or "")


def _query_served(cluster: Cluster, node: Node, port: int) -> Query[str]:
    """Query the digest of the certificate at a port. It is empty if nothing answers there."""
    # `openssl x509` passes on only the certificate, and not the keys of the TLS session.
    fetch = f"timeout 5 openssl s_client -connect 127.0.0.1:{port} </dev/null 2>/dev/null"
    result = yield build_command(cluster, node, f"{fetch} | openssl x509")
    return compute_digest(require_executed(result).text)


def query_authorities(cluster: Cluster, node: Node) -> Query[list[str]]:
    """Query the digests of the CAs that the node trusts, or raise if it has none."""
    digests: list[str] = yield [_query_file(cluster, node, path) for path in _CA_FILES]
    if not all(digests):
        raise InconclusiveError(Finding("RKE2 has not written its CA files", where=node.name))
    return digests


def build_state_queries(roll: RollContext, node: Node) -> dict[str, Query[Any]]:
    """Return the queries of the node's certificates and CAs, by the keys that they are saved as."""
    cluster = roll.cluster
    queries: dict[str, Query[Any]] = {"authorities": query_authorities(cluster, node)}
    for service, (_, path) in _list_services(cluster, node).items():
        queries[service] = _query_file(cluster, node, path)
    if node.role is Role.CONTROL_PLANE:
        queries[_SUPERVISOR] = _query_served(cluster, node, cluster.network.supervisor_port)
    return queries


def check_certificates_renewed(roll: RollContext) -> Query[Findings]:
    """Return a finding for each service that does not serve a new certificate."""
    cluster, node = roll.cluster, roll.node
    has_supervisor = node.role is Role.CONTROL_PLANE
    supervisor, digests = yield (
        _query_served(cluster, node, cluster.network.supervisor_port) if has_supervisor else None,
        {
            service: (_query_file(cluster, node, path), _query_served(cluster, node, port))
            for service, (port, path) in _list_services(cluster, node).items()
        },
    )
    problems = []
    for service, (on_disk, served) in digests.items():
        if on_disk == get_saved(roll, service) or not on_disk:
            problems.append(f"{service} has no new certificate on disk")
        elif served != on_disk:
            problems.append(_describe_served(service, served))
    # The supervisors share their certificate, so it may be new before this node is reserved.
    if has_supervisor and supervisor in {"", get_saved(roll, _SUPERVISOR, at_opening=True)}:
        problems.append(_describe_served(_SUPERVISOR, supervisor))
    hint = Fix(format_rotation(cluster, node))
    finding = Finding("the certificates have not all been renewed", details=problems, hint=hint)
    return (Finding(finding, where=node.name),) if problems else ()


def _describe_served(service: str, digest: str) -> str:
    """Return what is wrong with a service that does not present its new certificate."""
    return f"{service} {'still serves its old' if digest else 'does not serve any'} certificate"


def check_same_authorities(roll: RollContext) -> Query[Findings]:
    """Return a finding if the rotation has also changed the node's CAs."""
    if (yield query_authorities(roll.cluster, roll.node)) == get_saved(roll, "authorities"):
        return ()
    return (
        PermanentFinding(
            "the CAs are not the ones from before the rotation",
            where=roll.node.name,
            hint="restart no other node, and find out whether `rotate-ca` was run",
        ),
    )


def format_rotation(cluster: Cluster, node: Node) -> str:
    """Return the commands that rotate the node's certificates."""
    unit = get_rke2_unit_name(node).removesuffix(".service")
    steps = f"systemctl stop {unit}", f"{RKE2} certificate rotate", f"systemctl start {unit}"
    return "\n".join(format_advice(cluster, node, f"sudo {step}") for step in steps)
