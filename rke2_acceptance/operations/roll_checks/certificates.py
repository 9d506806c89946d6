"""Checks that a node serves new certificates, and that it still has the cluster's CAs."""

from typing import Any, Final

from rke2_acceptance.cluster.inventory.cluster import Role
from rke2_acceptance.cluster.queries.commands import RKE2, TLS
from rke2_acceptance.cluster.queries.findings import Finding, Findings, Fix, Hint, PermanentFinding
from rke2_acceptance.cluster.queries.host.units import get_rke2_unit_name
from rke2_acceptance.cluster.transport.adaptation import DATA_DIR
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.components.nodes.certificates import Certificates
from rke2_acceptance.operations.roll_checks.maintenance import format_advice, get_saved
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.queries.query import Query
lazy from rke2_acceptance.operations.roll_checks.context import RollContext

_SUPERVISOR: Final = "the supervisor"


def _list_services(cluster: Cluster, node: Node) -> dict[str, tuple[int, str]]:
    """Return the port and the certificate file of each of the node's services, by name."""
    services = {"the kubelet": (10250, f"{DATA_DIR}/agent/serving-kubelet.crt")}
    if node.runs_api_server:
        services["the API server"] = cluster.network.api_port, f"{TLS}/serving-kube-apiserver.crt"
    if node.runs_etcd:
        services["etcd"] = 2379, f"{TLS}/etcd/server-client.crt"
    return services


def build_state_queries(roll: RollContext, node: Node) -> dict[str, Query[Any]]:
    """Return the queries of the node's certificates and CAs, by the keys that they are saved as."""
    cluster = roll.cluster
    certificates = roll.query(Certificates)
    queries: dict[str, Query[Any]] = {"authorities": certificates.authorities.subquery(node)}
    for service, (_, path) in _list_services(cluster, node).items():
        queries[service] = certificates.file_digest.subquery(node, path)
    if node.role is Role.CONTROL_PLANE:
        queries[_SUPERVISOR] = certificates.served_digest.subquery(
            node, cluster.network.supervisor_port
        )
    return queries


def check_certificates_renewed(roll: RollContext) -> Query[Findings]:
    """Return a finding for each service that does not serve a new certificate."""
    cluster = roll.cluster
    node = roll.node
    certificates = roll.query(Certificates)
    has_supervisor = node.role is Role.CONTROL_PLANE
    supervisor, digests = yield (
        certificates.served_digest.subquery(node, cluster.network.supervisor_port)
        if has_supervisor
        else None,
        {
            service: (
                certificates.file_digest.subquery(node, path),
                certificates.served_digest.subquery(node, port),
            )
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
    hint = Fix(format_rotation(cluster, node), Effect.STOPS_NODE)
    finding = Finding("the certificates have not all been renewed", details=problems, hint=hint)
    return (Finding(finding, where=node.name),) if problems else ()


def _describe_served(service: str, digest: str) -> str:
    """Return what is wrong with a service that does not present its new certificate."""
    return f"{service} {'still serves its old' if digest else 'does not serve any'} certificate"


def check_same_authorities(roll: RollContext) -> Query[Findings]:
    """Return a finding if the rotation has also changed the node's CAs."""
    if (yield roll.query(Certificates).authorities.subquery(roll.node)) == get_saved(
        roll, "authorities"
    ):
        return ()
    return (
        PermanentFinding(
            "the CAs are not the ones from before the rotation",
            where=roll.node.name,
            hint=Hint("restart no other node, and find out whether `rotate-ca` was run"),
        ),
    )


def format_rotation(cluster: Cluster, node: Node) -> str:
    """Return the commands that rotate the node's certificates."""
    unit = get_rke2_unit_name(node).removesuffix(".service")
    steps = (
        f"systemctl stop {unit}",
        f"{RKE2} certificate rotate",
        f"systemctl start {unit} --no-block",
    )
    return "\n".join(format_advice(cluster, node, f"sudo {step}") for step in steps)
