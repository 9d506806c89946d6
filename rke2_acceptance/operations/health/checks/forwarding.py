"""H41: a node on which RKE2 is running forwards the packets of its pods."""

from collections.abc import Iterator

from rke2_acceptance.cluster.queries.findings import Finding, Urgency, declare_steps
from rke2_acceptance.cluster.queries.host.forwarding import (
    FIND_SYSCTL_COMMAND,
    FORWARDING_SETTINGS,
    READ_FORWARDING_COMMANDS,
)
from rke2_acceptance.cluster.queries.host.units import Units
from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.cluster.queries.results import require_success
from rke2_acceptance.common.findings.repairs import Effect
lazy from rke2_acceptance.cluster.inventory.cluster import Node
lazy from rke2_acceptance.operations.health.context import HealthContext


def check_forwarding(ctx: HealthContext, node: Node) -> Iterator[Finding]:
    """Yield a finding if forwarding is off for an IP version that the pods use."""
    families = (4, 6) if ctx.cluster.network.pods_v6 else (4,)
    requests = {
        family: HostCommand(node.name, READ_FORWARDING_COMMANDS[family], ctx.limits.command)
        for family in families
    }
    results = ctx.client.send(list(requests.values()))
    disabled = [
        FORWARDING_SETTINGS[family]
        for family, request in requests.items()
        if int(require_success(results[request]).text) == 0
    ]
    # RKE2 turns forwarding on as it starts, so until then the value says nothing.
    if not disabled or ctx.query(Units).rke2(node).active != "active":
        return
    yield Finding(
        "IP forwarding is off, so the node's pods are cut off",
        code="H41.forwarding",
        where=node.name,
        urgency=Urgency.NODE_DOWN,
        details=[f"{setting} is 0, although RKE2 sets it to 1" for setting in disabled],
        diagnose=(f"on {node.name}: {FIND_SYSCTL_COMMAND}",),
        fix=declare_steps(
            Effect.HARMLESS,
            *(f"on {node.name}: sudo sysctl -w {setting}=1" for setting in disabled),
            "Also set it in /etc/sysctl.d, so that reloading the sysctls keeps it on.",
        ),
        cause="forwarding",
    )
