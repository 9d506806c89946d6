"""H13: containerd answers. A kubelet needs minutes to report that it does not."""

import re
from collections.abc import Iterator
from typing import Final

from rke2_acceptance.cluster.queries.context import node_cause
from rke2_acceptance.cluster.queries.findings import Finding, Urgency
from rke2_acceptance.cluster.queries.host.units import Units
from rke2_acceptance.cluster.queries.requests import CommandResult, HostCommand
from rke2_acceptance.cluster.queries.results import require_executed, require_success
from rke2_acceptance.cluster.queries.subjects import Kind, Subject
from rke2_acceptance.cluster.transport.adaptation import DATA_DIR
from rke2_acceptance.components.etcd.reclaim import format_crictl
from rke2_acceptance.components.nodes.installation import Installation
from rke2_acceptance.components.nodes.units import check_unit_running
from rke2_acceptance.operations.diagnosis import causes
lazy from rke2_acceptance.cluster.inventory.cluster import Node
lazy from rke2_acceptance.operations.health.context import HealthContext

# A busy node can miss crictl's default timeout of two seconds.
_PROBE: Final = "--timeout 5s version"
_STATES_BY_ERROR: Final = {
    "connection refused|no such file or directory": "is not running",
    # gRPC may close the connection at its own timeout, just before crictl's deadline.
    "DeadlineExceeded|deadline exceeded|server preface: .*use of closed network connection": (
        "hangs: it does not answer crictl"
    ),
}


def check_container_runtime(ctx: HealthContext, node: Node) -> Iterator[Finding]:
    """Yield a finding if RKE2 is running, but its containerd refuses or ignores requests."""
    crictl = format_crictl(DATA_DIR).removeprefix("sudo ")
    request = HostCommand(node.name, f"sudo -n {crictl} {_PROBE}", ctx.limits.command)
    result = ctx.client.send([request])[request]
    if isinstance(result, CommandResult) and result.rc == 0:
        return
    if check_unit_running(ctx.query(Units).rke2(node), node.name):
        # containerd stops with the unit, which has a finding of its own.
        return
    installation = ctx.query(Installation)
    settings = installation.settings(node)
    if settings.get("container-runtime-endpoint") or settings.get("disable-agent") == "true":
        ctx.leave_out(f"containerd on {node.name}", "RKE2 does not run the container runtime")
        return
    output = require_executed(result)
    for pattern, state in _STATES_BY_ERROR.items():
        if re.search(pattern, output.stderr_text):
            yield Finding(
                f"containerd {state}",
                code="H13.runtime",
                where=node.name,
                urgency=Urgency.NODE_DOWN,
                details=("The node can neither start nor stop containers.",),
                diagnose=(
                    f"on {node.name}: {format_crictl(installation.get_data_dir(node))} {_PROBE}",
                    f"on {node.name}: ps -o pid,stat,wchan:20,etime,comm -C containerd",
                ),
                cause=node_cause(node.name),
                symptom_of=(causes.read_only_disk_cause(node.name),),
                subjects=[Subject(Kind.HUNG_NODE, node.name)],
            )
            return
    require_success(output)
