"""Findings for a gateway that is down, and for hosts that are silent, rebuilt or renamed."""

from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.cluster.queries.findings import Diagnose, Finding, Fix, split_into_findings
from rke2_acceptance.cluster.queries.host.forwarding import (
    FIND_SYSCTL_COMMAND,
    READ_FORWARDING_COMMANDS,
)
from rke2_acceptance.cluster.queries.host.units import format_unit_hint
from rke2_acceptance.cluster.queries.requests import HostCommand, NoResponse
from rke2_acceptance.cluster.queries.results import (
    excerpt,
    parse_stdout,
    require_executed,
    require_success,
)
from rke2_acceptance.common.findings.causes import Cause
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.components.nodes.unlisted import list_alias_diagnoses, list_alias_repairs
lazy from rke2_acceptance.cluster.inventory.cluster import Gateway, Node
lazy from rke2_acceptance.cluster.queries.context import Context
lazy from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode
lazy from rke2_acceptance.cluster.queries.query import Query


def query_gateway_fault(ctx: Context, gateway: Gateway) -> Query[Finding | None]:
    """Return the fault of a gateway that does not forward, or answers neither a ping nor SSH.

    A firewall may drop either of those, so one that fails is no fault.
    """
    command = f"ping -c 1 -W 2 {gateway.address}"
    ping, result = yield (
        HostCommand(ctx.cluster.admin_host, command, ctx.limits.ping),
        HostCommand(gateway.name, READ_FORWARDING_COMMANDS[4], ctx.limits.command),
    )
    if not isinstance(result, NoResponse):
        is_off = parse_stdout(require_success(result), str.strip) == "0"
        return _build_no_forwarding_finding(gateway) if is_off else None
    if require_executed(ping).rc == 0:
        return None
    reason = split_into_findings(result.reason)[0]
    # The gateway has no kubelet that could show it to be up after its connection was lost or hung.
    is_up = reason.shows == FindingCode.CONNECTION_REFUSED
    if reason.code != FindingCode.SSH_UNREACHABLE or reason.where != gateway.name or is_up:
        return None
    detail = "it answers no ping either; the nodes reach registries, Git and Ceph through it"
    return reason.copy_with(code=Cause.UNREACHABLE, details=(*reason.details, detail))


def _build_no_forwarding_finding(gateway: Gateway) -> Finding:
    """Return the finding for a gateway whose kernel does not forward packets."""
    return Finding(
        "the gateway forwards no packets, because net.ipv4.ip_forward is 0",
        where=gateway.name,
        code=Cause.GATEWAY_DOWN,
        details=["the nodes reach registries, Git and Ceph through it"],
        diagnose=[f"on {gateway.name}: {FIND_SYSCTL_COMMAND}"],
        fix=[Fix("Apply the role nat_gateway again, to turn forwarding on.", Effect.HARMLESS)],
    )


def build_lost_founder_finding(name: str) -> Finding:
    """Return the finding for a first server that lacks RKE2 although other nodes have it."""
    return Finding(
        "RKE2 is not installed on the first server, although other nodes have it",
        where=name,
        code=Cause.FOUNDER_LOST,
        details=["if it is set up again without `server`, it founds a second cluster"],
        hint=Diagnose("change nothing; find out whether this host was rebuilt or rolled back"),
    )


def build_silent_kubelet_finding(node: RegisteredNode) -> Finding:
    """Return the finding for a Node whose Ready condition is Unknown."""
    ready = node.status.find("Ready", "Unknown")
    reason = ready.message or ready.reason if ready else ""
    return Finding(
        f"{node.name} is not Ready, because its kubelet does not report",
        where=node.name,
        code=Cause.KUBELET_SILENT,
        details=[f"its Ready condition is Unknown: {excerpt(reason)}"] if reason else [],
        hint=format_unit_hint(node.name, "'rke2-*'"),
    )


def build_renamed_finding(node: Node, alias: str) -> Finding:
    """Return the finding for a node whose address belongs to a Node of another name."""
    return Finding(
        f"{node.name} is registered under the name `{alias}`",
        where=node.name,
        code=Cause.RENAMED,
        details=[f"that Node has its address {node.address}"],
        diagnose=list_alias_diagnoses(node),
        fix=list_alias_repairs(node),
    )
