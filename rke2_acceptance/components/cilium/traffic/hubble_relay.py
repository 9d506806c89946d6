"""Run `hubble` on the bastion against hubble-relay.

`hubble` v0.13 cannot forward a port by itself (cilium/hubble, cmd/common/conn), so `cilium hubble
port-forward` runs for the duration of the command. It picks a free port, so that another user's
port-forward can neither block it nor be mistaken for it.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Diagnose, Finding
from rke2_acceptance.queries.host import bastion_tools
from rke2_acceptance.queries.requests import CommandResult, HostCommand
from rke2_acceptance.queries.results import require_executed, stderr_reason

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.queries.query import Query

PORT_FORWARD_FAILED_STATUS: Final = 69
"""The script's exit status when the port-forward fails (EX_UNAVAILABLE)."""

# The trap stops the port-forward when the shell exits. If the shell is killed, `timeout` does.
_PORT_FORWARD_SCRIPT: Final = (
    "f=$(mktemp) || exit 1; trap 'kill $! 2>/dev/null; rm -f \"$f\"' EXIT; "
    'KUBECONFIG={kubeconfig} timeout {limit:g} {cilium} hubble port-forward --port-forward 0 >"$f" '
    "2>&1 & "
    "until p=$(sed -n 's/.*127\\.0\\.0\\.1:\\([0-9]*\\).*/\\1/p' \"$f\"); "
    '[ -n "$p" ] || ! kill -0 $! 2>/dev/null; do sleep 0.2; done; '
    '[ -n "$p" ] || {{ cat "$f" >&2; exit {no_forward}; }}; '
    "{hubble} {arguments} --server 127.0.0.1:$p"
)


def build_hubble_command(cluster: Cluster, arguments: str) -> HostCommand:
    """Build the command that runs `hubble` with these arguments through a port-forward."""
    command = _PORT_FORWARD_SCRIPT.format(
        kubeconfig=bastion_tools.get_kubeconfig_path(cluster),
        limit=cluster.limits.hubble,
        cilium=bastion_tools.get_tool_path(cluster, "cilium"),
        no_forward=PORT_FORWARD_FAILED_STATUS,
        hubble=bastion_tools.get_tool_path(cluster, "hubble"),
        arguments=arguments,
    )
    return HostCommand(cluster.admin_host, command, cluster.limits.hubble)


def run_hubble(cluster: Cluster, arguments: str) -> Query[CommandResult]:
    """Run `hubble` with these arguments and return its result, whatever the exit status.

    Raises:
        InconclusiveError: The port-forward failed, which says nothing about Hubble.
    """
    request = build_hubble_command(cluster, arguments)
    output = require_executed((yield request))
    if output.rc == PORT_FORWARD_FAILED_STATUS:
        message = "`cilium hubble port-forward` cannot reach hubble-relay"
        hint = "kubectl -n kube-system get pods -l k8s-app=hubble-relay"
        finding = Finding(
            message,
            where=request.host,
            details=[stderr_reason(output)],
            hint=Diagnose(hint),
            cause=message,
        )
        raise InconclusiveError(finding)
    # Messages show only the `hubble` command. The whole script is in the evidence.
    return replace(output, request=replace(request, command=f"hubble {arguments}"))
