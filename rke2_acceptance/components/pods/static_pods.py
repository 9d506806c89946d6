"""Checks that no static pod of the control plane is in a restart loop (gate C.4)."""

from rke2_acceptance.cluster.queries.findings import Diagnose, Finding, Level
from rke2_acceptance.components.pods.restart_loops import RestartLoops
lazy from rke2_acceptance.cluster.queries.findings import Findings
lazy from rke2_acceptance.cluster.queries.kube.nodes import NodeList
lazy from rke2_acceptance.cluster.queries.kube.pods import Pods
lazy from rke2_acceptance.cluster.queries.polling import Wait
lazy from rke2_acceptance.components.pods.restart_loops import WasDisrupted


def check_static_pods_stay_up(
    pods: Pods, registered: NodeList, was_disrupted: WasDisrupted, wait: Wait
) -> Findings:
    """Return the restart loops on the servers, and warn of a server whose pods are not listed."""
    static_pods = pods.control_plane()
    unchecked = registered.names - {pod.node for pod in static_pods}
    warnings = (
        Finding(
            f"the API lists no static pod on {server.name}, so their restarts were not checked",
            where=server.name,
            hint=Diagnose("kubectl -n kube-system get pods -l tier=control-plane -o wide"),
            level=Level.WARN,
        )
        for server in pods.cluster.control_planes
        if server.name in unchecked
    )
    loops = RestartLoops(pods, was_disrupted)
    return (*loops.check(static_pods, pods.control_plane.refresh, wait), *warnings)
