"""One question to hubble-relay, asked by `hubble` on the bastion.

`hubble` v0.13 forwards no port by itself (cilium/hubble, cmd/common/conn): `cilium hubble
port-forward` does, for the time of the command. The port is a free one, so that nobody else's
forward is in the way or is taken for ours.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding
from rke2_acceptance.queries.host import bastion_tools
from rke2_acceptance.queries.requests import CommandResult, HostCommand
from rke2_acceptance.queries.results import require_executed, stderr_reason

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.queries.query import Query

PORT_FORWARD_FAILED_STATUS: Final = 69
"""The exit status that says that it is the forward that did not come about (EX_UNAVAILABLE)."""

# Whatever ends the shell ends the forward, and `timeout` does if the shell is killed.
_PORT_FORWARD_SCRIPT: Final = (
    "f=$(mktemp) || exit 1; trap 'kill $! 2>/dev/null; rm -f \"$f\"' EXIT; "
    'KUBECONFIG={kubeconfig} timeout {limit:g} {cilium} hubble port-forward --port-forward 0 >"$f" '
    "2>&1 & "
    "until p=$(sed -n 's/.*127\\.0\\.0\\.1:\\([0-9]*\\).*/\\1/p' \"$f\"); "
    '[ -n "$p" ] || ! kill -0 $! 2>/dev/null; do sleep 0.2; done; '
    '[ -n "$p" ] || {{ cat "$f" >&2; exit {no_forward}; }}; '
    "{hubble} {question} --server 127.0.0.1:$p"
)


def build_hubble_command(cluster: Cluster, arguments: str) -> HostCommand:
    """Ask `hubble QUESTION` of hubble-relay."""
    command = _PORT_FORWARD_SCRIPT.format(
        kubeconfig=bastion_tools.get_kubeconfig_path(cluster),
        limit=cluster.limits.hubble,
        cilium=bastion_tools.get_tool_path(cluster, "cilium"),
        no_forward=PORT_FORWARD_FAILED_STATUS,
        hubble=bastion_tools.get_tool_path(cluster, "hubble"),
        question=arguments,
    )
    return HostCommand(cluster.bastion.name, command, cluster.limits.hubble)


def run_hubble(cluster: Cluster, arguments: str) -> Query[CommandResult]:
    """What `hubble QUESTION` answers, whatever its rc; a missing forward says nothing of Hubble."""
    request = build_hubble_command(cluster, arguments)
    output = require_executed((yield request))
    if output.rc == PORT_FORWARD_FAILED_STATUS:
        seen = "`cilium hubble port-forward` finds no way to hubble-relay"
        look = "kubectl -n kube-system get pods -l k8s-app=hubble-relay"
        found = Finding(
            seen, where=request.host, details=[stderr_reason(output)], hint=look, cause=seen
        )
        raise InconclusiveError(found)
    # For messages: the whole line is in the evidence, and tells nobody anything at night.
    return replace(output, request=replace(request, command=f"hubble {arguments}"))
