"""The steps of a power cut: two servers go off, and boot with their old data during a restore."""

from __future__ import annotations

import json
import re
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any, Final

from machines import cluster, topology, workers
from machines.build import build_layers
from machines.container import Container
from machines.errors import LabError
from machines.pods.cluster import list_objects
from machines.pods.restore import workload
from machines.pods.restore.operator import AUTHORIZE_OPTION
from machines.suite import UnexpectedResultError, require_texts

if TYPE_CHECKING:
    from machines.pods.restore.operator import Operator

# The first server has the highest priority for the VIP, so it takes the agents back when it boots.
SURVIVOR: Final = Container(topology.CONTROL_PLANES[1])
_OLD_SERVERS: Final = (Container(topology.CONTROL_PLANES[0]), Container(topology.CONTROL_PLANES[2]))


def list_survivor_objects(*arguments: str) -> list[dict[str, Any]]:
    """Return the objects that `kubectl get` lists at the survivor's own API server."""
    kubectl = (f"{cluster.DATA_DIR}/bin/kubectl", f"--kubeconfig={cluster.KUBECONFIG_PATH}")
    listing = SURVIVOR.check_output(*kubectl, "get", *arguments, "--output=json")
    items: list[dict[str, Any]] = json.loads(listing)["items"]
    return items


def power_off_two_servers() -> None:
    """Cut the power of both servers at once. RKE2 stays enabled on them."""
    with ThreadPoolExecutor() as pool:
        list(pool.map(Container.power_off, _OLD_SERVERS))


def restore_on_survivor(operator: Operator) -> None:
    """Run every action, but restart the agents only once the survivor holds the VIP.

    An earlier agent would be given the survivor's own address. The stand-in has no load balancer,
    so that agent would never meet the old servers.
    """
    operator.follow(until="Lift the guard")
    operator.run_action()
    SURVIVOR.wait_until(
        "VIP",
        lambda: f" {topology.VIP.ip}/" in SURVIVOR.check_output("ip", "-4", "address"),
        timeout=workload.RECOVERY_TIMEOUT_SECONDS,
    )
    operator.follow()


def boot_old_servers(_operator: Operator) -> None:
    """Boot both servers, and wait until they serve their old data to the agents' kubelets.

    The restored cluster then marks the agents and their pods NotReady. A Service can therefore
    have no endpoints for a moment when the agents return, so no stage probes one during this time.
    """
    booted_at = datetime.now(UTC)
    layers = build_layers(real_pods=True)
    for server in _OLD_SERVERS:
        server.start(layers)
    for server in _OLD_SERVERS:
        server.wait_for_boot()
    for server in _OLD_SERVERS:
        cluster.wait_for_active_unit(server, cluster.SERVER_UNIT)
    cluster.wait_for_vip_holder(_OLD_SERVERS[0].machine)
    workers.wait_until_passing(lambda: _check_leases_renewed(booted_at))


def rejoin_old_servers(operator: Operator) -> None:
    """Require that `next` stops for both servers, and follow its advice to the end."""
    output = operator.run_restore("next", status=1)
    require_texts(output, [f"--back={server.machine.name}" for server in _OLD_SERVERS])
    options = sorted(set(re.findall(r"--back=[\w-]+", output)))
    operator.run_restore("next", *options, AUTHORIZE_OPTION)
    operator.run_action()
    operator.follow()


def require_every_node_works(operator: Operator) -> None:
    """Require that `after` passes, and that a new Service and a new pod work on every node."""
    workload.require_restored(operator)
    workers.apply_manifest("new-pods")
    ready = f"--for=jsonpath={{.status.numberReady}}={len(topology.NODES)}"
    wait = ("wait", "daemonset/new-pods", ready, "--timeout=90s")
    try:
        cluster.kubectl(workload.NAMESPACE_OPTION, *wait, timeout=120.0)
    except LabError as error:
        pods = cluster.kubectl(workload.NAMESPACE_OPTION, "get", "pods", "--output=wide")
        raise UnexpectedResultError(f"a new pod did not start on every node\n{pods}") from error
    cluster.kubectl(workload.NAMESPACE_OPTION, "delete", "daemonset/new-pods")


def _check_leases_renewed(since: datetime) -> list[str]:
    """Return a message for each agent that has not renewed its Lease at the first server."""
    renewed = {
        lease["metadata"]["name"]
        for lease in list_objects("leases", "--namespace=kube-node-lease")
        if datetime.fromisoformat(lease["spec"]["renewTime"]) > since
    }
    return [
        f"{agent.name} does not follow the old servers"
        for agent in topology.WORKERS
        if agent.name not in renewed
    ]
