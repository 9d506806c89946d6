"""Shows, without the suite, that traffic between pods really crosses the VXLAN overlay."""

from typing import Any

from machines import cluster, topology
from machines.errors import LabError
from machines.pods import stage
from machines.pods.cluster import WORKLOAD_NAMESPACE, list_objects
from machines.suite import UnexpectedResultError


def verify_overlay() -> None:
    """Require that one pod reaches another, except while its node drops VXLAN packets."""
    by_node = {
        pod["spec"]["nodeName"]: pod
        for pod in list_objects("pods", f"--namespace={WORKLOAD_NAMESPACE}")
    }
    client, server, *_ = by_node.values()
    reached = [_can_fetch(client, server)]
    node = topology.get_machine(server["spec"]["nodeName"])
    with stage.filter_packets(node, "input", stage.DROP_OVERLAY_RULE):
        reached.append(_can_fetch(client, server))
    reached.append(_can_fetch(client, server))
    if reached != [True, False, True]:
        raise UnexpectedResultError(
            f"before, during and after the fault, the pod on {node.name} was reached: {reached}"
        )


def _can_fetch(client: dict[str, Any], server: dict[str, Any]) -> bool:
    """Return whether one pod can fetch a file from the web server in another."""
    url = f"http://{server['status']['podIP']}:8080/group"
    options = (f"--namespace={WORKLOAD_NAMESPACE}", client["metadata"]["name"], "--")
    try:
        return "root:" in cluster.kubectl("exec", *options, "timeout", "3", "wget", "-qO-", url)
    except LabError:
        return False
