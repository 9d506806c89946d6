"""H37: the cluster still is what its inventory says, or what an earlier discovery saw."""

from collections.abc import Iterator
from ipaddress import ip_address
from typing import Any, Final

from rke2_acceptance.cluster.inventory.cluster import Role
from rke2_acceptance.cluster.inventory.parts import Cni, Part
from rke2_acceptance.cluster.queries.context import node_cause
from rke2_acceptance.cluster.queries.findings import Finding, Fix, Level, Urgency, declare_steps
from rke2_acceptance.cluster.queries.kube.lists import get_objects
from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.messages.text import sanitize
from rke2_acceptance.components.nodes.unlisted import (
    describe_alias,
    find_aliases,
    list_alias_repairs,
)
from rke2_acceptance.operations.health import detection
from rke2_acceptance.operations.health.api_findings import needs_api
from rke2_acceptance.operations.health.detection import find_shared_endpoint, read_server_settings
from rke2_acceptance.operations.health.policy import classify_message
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.operations.health.context import HealthContext

# What the other checks call the loss of a part, so that it is reported once.
_PART_CAUSES: Final = {
    Part.CILIUM: ("workload kube-system/cilium",),
    Part.KUBE_VIP: ("H30.add-on kube-vip",),
    Part.CEPH: ("H20.driver ceph-csi",),
    Part.RANCHER: ("H30.rancher-agent cattle-system/cattle-cluster-agent",),
    Part.ARGOCD: ("H27.not-installed argocd",),
}


def check_inventory(ctx: HealthContext) -> Iterator[Finding]:
    """Yield each difference between the cluster and its inventory or its earlier state."""
    if ctx.cluster.discovered:
        yield from _check_discovery(ctx.cluster)
    else:
        yield from _check_nodes(ctx)
        yield from _check_settings_and_parts(ctx)


def _check_discovery(cluster: Cluster) -> Iterator[Finding]:
    """Yield what discovery could not find out, and what has gone since an earlier run."""
    reasons = (cluster.endpoint_error, *(node.unreachable_reason for node in cluster.nodes))
    for reason in dict.fromkeys([*cluster.discovery_errors, *filter(None, reasons)]):
        yield from classify_message("H37.unknown", "cluster", reason, cluster, level=Level.UNKNOWN)
    for entry in cluster.vanished:
        kind, _, name = entry.partition(" ")
        if kind == "autoscaled":
            yield Finding(
                "this agent is gone, probably because its group was scaled down",
                code="H37.scaled-down",
                where=name,
                level=Level.WARN,
                urgency=Urgency.AT_RISK,
                fix=(
                    Fix("If no autoscaler removed it, find out who did. It is reported only once."),
                ),
                notify=False,
            )
            continue
        yield Finding(
            f"an earlier run saw this {kind}, and now it is gone",
            code=f"H37.{kind}-gone",
            where=name,
            fix=(
                Fix(f"If it was removed on purpose, run this command once with --forget={name}."),
            ),
        )


@needs_api
def _check_nodes(ctx: HealthContext) -> Iterator[Finding]:
    """Yield the nodes that were added or removed, or that have another role or address."""
    reported = {node.name: node for node in get_objects(ctx, RegisteredNode)}
    for node in ctx.cluster.nodes:
        if node.name in reported:
            yield from _compare_node(ctx, node, reported.pop(node.name))
        else:
            message, causes = "is in the inventory but not in the cluster", (node_cause(node.name),)
            yield _build_finding(
                ctx, "node-gone", node.name, f"{node.name} {message}", symptom_of=causes
            )
    aliases = find_aliases(reported.values(), ctx.cluster)
    for name in reported:
        finding = _build_finding(
            ctx,
            "node-added",
            name,
            f"{name} is in the cluster but not in the inventory",
            level=Level.WARN,
            cause=f"unlisted node {name}",
            waivable_as=(("H16", "nodes"), ("H16", name), ("H16.unlisted", name)),
        )
        if original := aliases.get(name):
            fix = tuple(list_alias_repairs(original))
            finding = finding.copy_with(observed=describe_alias(name, original), fix=fix)
        yield finding


def _compare_node(ctx: HealthContext, node: Node, reported: RegisteredNode) -> Iterator[Finding]:
    """Yield a finding if the node's role or its addresses are not those of the inventory."""
    observed, expected = _describe_role(reported), _describe_role(node)
    if observed != expected:
        message = f"{node.name} is {observed}"
        yield _build_finding(ctx, "role", node.name, message, expected=f"expected {expected}")
    addresses = [_normalize_address(text) for text in detection.list_known_addresses(reported)]
    if missing := [str(address) for address in node.ip_addresses if str(address) not in addresses]:
        message = f"{node.name} has the address {' and '.join(addresses) or 'none'}"
        expected = f"expected {' and '.join(missing)}"
        yield _build_finding(ctx, "address", node.name, message, expected=expected)


@needs_api
def _check_settings_and_parts(ctx: HealthContext) -> Iterator[Finding]:
    """Yield each range, domain, profile, endpoint, CNI and part that differs."""
    cluster, network = ctx.cluster, ctx.cluster.network
    servers = [node for node in get_objects(ctx, RegisteredNode) if node.runs_api_server]
    configured = None
    for server in servers:
        settings = read_server_settings(server)
        configured = settings.cni
        for key in ("pods", "pods_v6", "services", "services_v6", "domain"):
            observed, expected = getattr(settings, key), getattr(network, key)
            if observed != expected:
                message = f"network.{key} is {observed or 'not set'} in the cluster"
                expected = f"expected {expected or 'none'}"
                yield _build_finding(ctx, "network", f"network.{key}", message, expected=expected)
        if settings.cis_profile != cluster.cis_profile:
            message = f"{server.name} runs with{'' if settings.cis_profile else 'out'} profile: cis"
            expected = f"expected it to run with{'' if cluster.cis_profile else 'out'} it"
            finding = _build_finding(ctx, "profile", server.name, message, expected=expected)
            # The catalogue's repair also says why changing the server is dangerous.
            yield finding.copy_with(fix=())
    joined = find_shared_endpoint(list(get_objects(ctx, RegisteredNode)))
    known = (network.endpoint and network.endpoint.host, network.vip, *network.tls_san)
    if joined and str(joined) not in {str(host).lower() for host in known}:
        message = f"the nodes join through {joined}, which the inventory does not name"
        expected = "expected it as network.endpoint or in network.tls_san"
        yield _build_finding(
            ctx, "endpoint", "network.endpoint", message, expected=expected, level=Level.WARN
        )
    installed = detection.detect_installed(cluster, ctx.client)
    cni = installed.get_cni(configured)
    # A CNI that is missing altogether is a fault that the checks of the workloads report.
    if cni not in {network.cni, Cni.OTHER} and network.cni not in installed.cnis:
        message = f"the CNI is {cni.value}"
        yield _build_finding(ctx, "cni", "network.cni", message, expected=f"expected {network.cni}")
    yield from _compare_parts(ctx, installed)


def _compare_parts(ctx: HealthContext, installed: detection.Installed) -> Iterator[Finding]:
    """Yield the parts that are installed but not listed, and those that are listed but gone.

    keepalived is not a workload, so a new one is noticed only when nodes join through its address.
    """
    for part in detection.WORKLOAD_PARTS:
        is_installed, is_listed = part in installed.parts, ctx.cluster.has(part)
        if is_installed and not is_listed:
            message = f"{part.description} is installed but not in `parts`, so it is not checked"
            yield _build_finding(ctx, "part-added", part.value, message, level=Level.WARN)
        # The runbook installs the parts one phase at a time, and its gates verify them.
        elif is_listed and not is_installed and not ctx.cluster.has(Part.RUNBOOK_SITE):
            message = f"{part.description} is in the inventory but not installed"
            yield _build_finding(
                ctx, "part-gone", part.value, message, symptom_of=_PART_CAUSES.get(part, ())
            )


def _build_finding(
    ctx: HealthContext, kind: str, subject: str, message: str, **fields: Any
) -> Finding:
    """Return a finding about a difference, with the advice to correct one side or the other."""
    fix = declare_steps(
        Effect.HARMLESS,
        f"If the cluster was changed on purpose, update {ctx.cluster.source}.",
    )
    return Finding(
        message, code=f"H37.{kind}", where=subject, urgency=Urgency.AT_RISK, fix=fix, **fields
    )


def _describe_role(node: Node | RegisteredNode) -> str:
    """Return the node's role as it completes the sentence "The node is ..."."""
    if node.role is Role.WORKER:
        return "an agent"
    if not node.runs_api_server:
        return "an etcd-only server"
    return "a server with etcd" if node.runs_etcd else "a server without etcd"


def _normalize_address(text: str) -> str:
    """Return a reported address in its canonical form, or shortened if it is not an address."""
    try:
        return sanitize(str(ip_address(text)), 60)
    except ValueError:
        return sanitize(text, 60)
