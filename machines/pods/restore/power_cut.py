"""The steps of a power cut: two servers go off, and boot with their old data during a restore."""

import json
import re
from collections.abc import Collection, Mapping
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from typing import Any, Final

from machines import cluster, tarballs, topology, workers
from machines.build import build_layers
from machines.container import Container
from machines.errors import LabError
from machines.pods.cluster import list_objects
from machines.pods.restore import workload
from machines.pods.restore.operator import AUTHORIZE_OPTION, RESET_TITLE
from machines.suite import UnexpectedResultError, require_texts
lazy from machines.pods.restore.operator import Operator

# The first server has the highest priority for the VIP, so it takes the agents back when it boots.
SURVIVOR: Final = Container(topology.CONTROL_PLANES[1])
FIRST_SERVER: Final = Container(topology.CONTROL_PLANES[0])
SIGHTING_TEXTS: Final = ("ran after the database of", "lost-writes")
# Kubernetes itself deletes pods, Events and Leases during an outage, so they are not compared.
_KINDS: Final = "nodes,namespaces,deployments,daemonsets,services,secrets,configmaps"


def list_old_servers() -> tuple[Container, Container]:
    """Return the two servers that lose power. An earlier stage may have replaced the third."""
    spare = Container(topology.SPARE_SERVER)
    return FIRST_SERVER, spare if spare.folder.exists() else Container(topology.CONTROL_PLANES[2])


def run_kubectl(server: Container, *arguments: str, stdin: str | None = None) -> str:
    """Run kubectl against the server's own API server, and return its output."""
    kubectl = (f"{cluster.DATA_DIR}/bin/kubectl", f"--kubeconfig={cluster.KUBECONFIG_PATH}")
    return server.check_output(*kubectl, *arguments, stdin=stdin)


def list_survivor_objects(*arguments: str) -> list[dict[str, Any]]:
    """Return the objects that `kubectl get` lists at the survivor's own API server."""
    listing = run_kubectl(SURVIVOR, "get", *arguments, "--output=json")
    items: list[dict[str, Any]] = json.loads(listing)["items"]
    return items


def list_served_objects(server: Container) -> dict[str, str]:
    """Return the kind and name of each lasting object that the server serves, by its UID."""
    listing = run_kubectl(server, "get", _KINDS, "--all-namespaces", "--output=json")
    return {
        item["metadata"]["uid"]: f"{item['kind']}/{item['metadata']['name']}"
        for item in json.loads(listing)["items"]
        # A real RKE2 deletes the stored password of a server that it has reset.
        if not item["metadata"]["name"].endswith(".node-password.rke2")
    }


def write_config_maps(server: Container, prefix: str, count: int) -> set[str]:
    """Create ConfigMaps through the server's own API server, and return their UIDs."""
    config_map = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"generateName": prefix}}
    create = ("create", "--filename=-", "--output=jsonpath={.metadata.uid} ")
    manifests = json.dumps(config_map) * count
    uids = set(run_kubectl(server, workload.NAMESPACE_OPTION, *create, stdin=manifests).split())
    if len(uids) != count:
        raise LabError(f"{server.machine.name} created {len(uids)} ConfigMaps, expected {count}")
    return uids


def require_same_objects(present: Collection[str] = (), absent: Collection[str] = ()) -> None:
    """Require that all API servers serve the same objects, with the first UIDs and not the second.

    Each server also writes an object, which the others miss if their watches have stalled.
    """
    servers = (SURVIVOR, *list_old_servers())
    expected = set(present)
    for server in servers:
        expected |= write_config_maps(server, "written-last-", 1)

    def check_servers() -> list[str]:
        served = {server.machine.name: list_served_objects(server) for server in servers}
        return check_same_objects(served, expected, set(absent))

    workers.wait_until_passing(check_servers)


def check_same_objects(
    served: Mapping[str, Mapping[str, str]], present: set[str], absent: set[str]
) -> list[str]:
    """Return a message for each server that lacks an object, or has one that must be gone."""
    everything = {uid: name for objects in served.values() for uid, name in objects.items()}
    problems = []
    for server, objects in served.items():
        if missing := (present | everything.keys()) - absent - objects.keys():
            names = sorted(everything.get(uid, uid) for uid in missing)
            problems.append(f"{server} lacks {', '.join(names)}")
        if remaining := sorted(objects[uid] for uid in absent & objects.keys()):
            problems.append(f"{server} still serves {', '.join(remaining)}")
    return problems


def power_off_two_servers() -> None:
    """Cut the power of both servers at once. RKE2 stays enabled on them."""
    with ThreadPoolExecutor() as pool:
        list(pool.map(Container.power_off, list_old_servers()))


def begin_keeping_data(operator: Operator) -> None:
    """Begin a restore from the login to the survivor, for which `--keep-data` must be offered."""
    require_texts(operator.run_restore("before", AUTHORIZE_OPTION, status=4), ["--keep-data"])
    operator.confirm_draft()


def accept_lost_writes(operator: Operator) -> None:
    """Accept the loss of the old servers' writes, and require that the reset is printed again."""
    acceptance = "--accept=lost-writes: the lab has caused this"
    require_texts(operator.run_restore("next", acceptance, AUTHORIZE_OPTION), [RESET_TITLE])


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
    power_on_two_servers()
    cluster.wait_for_vip_holder(FIRST_SERVER.machine)
    # A real agent's load balancer stays with the restored server. The stand-in's follows the VIP.
    if not tarballs.is_real_rke2():
        workers.wait_until_passing(lambda: _check_leases_renewed(booted_at))


def power_on_two_servers() -> None:
    """Boot both servers, and wait until RKE2 runs on them."""
    layers = build_layers(real_pods=True)
    servers = list_old_servers()
    for server in servers:
        server.start(layers)
    for server in servers:
        server.wait_for_boot()
    for server in servers:
        cluster.wait_for_active_unit(server, cluster.SERVER_UNIT)


def rejoin_old_servers(operator: Operator) -> None:
    """Require that `next` stops for both servers, and follow its advice to the end."""
    output = operator.run_restore("next", status=1)
    require_texts(output, [f"--back={server.machine.name}" for server in list_old_servers()])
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
