"""Part of H20: the Ceph driver runs, and its nodes can reach Ceph's monitors."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rke2_acceptance.health.api_findings import workload_cause
from rke2_acceptance.health.checks.pods import is_starting
from rke2_acceptance.inventory.parts import Part
from rke2_acceptance.queries.context import node_cause
from rke2_acceptance.queries.findings import Finding, Level
from rke2_acceptance.queries.host.tcp import Ports
from rke2_acceptance.queries.kube.lists import get_pods

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rke2_acceptance.health.context import HealthContext
    from rke2_acceptance.inventory.cluster import Cluster, Node

MONITORS_CAUSE: Final = "ceph monitors"


def _list_targets(cluster: Cluster) -> tuple[str, ...]:
    """Return `host/port` for every port of every Ceph monitor in the inventory."""
    ceph = cluster.ceph if cluster.has(Part.CEPH) else None
    return tuple(f"{host}/{port}" for host in ceph.monitors for port in ceph.ports) if ceph else ()


def check_any_driver(ctx: HealthContext) -> Iterator[Finding]:
    """Yield the problems of a driver in any namespace. H30 checks its other controllers."""
    plugins = [
        pod
        for pod in get_pods(ctx)
        if pod.owner == "DaemonSet" and "cephcsi" in pod.programs and not pod.finished
    ]
    if not plugins:
        message = "no node runs the Ceph CSI node plugin, so Ceph volumes cannot be mounted"
        diagnose = ("kubectl get csidrivers,daemonsets -A",)
        yield Finding(message, code="H20.driver", where="ceph-csi", diagnose=diagnose)
    for pod in plugins:
        if not (pod.ready or is_starting(ctx, pod)):
            yield Finding(
                f"the Ceph CSI node plugin on {pod.node} is not Ready",
                code="H20.driver",
                where=pod.workload,
                diagnose=(pod.kubectl("describe", "pod"),),
                cause=workload_cause(pod.workload),
                symptom_of=(node_cause(pod.node),),
            )
    if ctx.cluster.ceph is None:
        ctx.leave_out("Ceph's monitors", "the inventory has no `ceph` table", "H20.monitors")
        return
    users = {pod.node for pod in plugins}
    yield from ctx.for_each_node(
        (node for node in ctx.cluster.nodes if node.name in users), check_monitors
    )


def check_monitors(ctx: HealthContext, node: Node) -> Iterator[Finding]:
    """Yield a failure if the node reaches no monitor on some port, or a warning if only some.

    Ceph's clients need only one monitor, and fall back to another one by themselves.
    """
    ceph, targets = ctx.cluster.ceph, _list_targets(ctx.cluster)
    if ceph is None or not targets:
        return
    closed = ctx.query(Ports).find_closed(node.name, targets, ctx.limits.ceph_port)
    if not closed:
        return
    blocked = [
        str(port)
        for port in ceph.ports
        if all(f"{host}/{port}" in closed for host in ceph.monitors)
    ]
    owner = "the gateway's" if ctx.cluster.gateway else "the node's"
    first_target = next(iter(closed)).replace("/", " ")
    yield Finding(
        (
            f"no Ceph monitor is reachable on port {' or '.join(blocked)}"
            if blocked
            else "some of the Ceph monitors are unreachable"
        ),
        code="H20.monitors",
        where=node.name,
        level=Level.FAIL if blocked else Level.WARN,
        details=tuple(f"{target.replace('/', ':')}: {reason}" for target, reason in closed.items()),
        diagnose=(f"on {node.name}: nc -vz -w {ctx.limits.ceph_port:g} {first_target}",),
        fix=(f"Check the monitors, and {owner} link, routes and rules for the Ceph network.",),
        cause=MONITORS_CAUSE if blocked else "some ceph monitors",
    )
