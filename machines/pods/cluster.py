"""Completes the cluster with real pods once its servers run, and checks it."""

import json
from typing import Any, Final

from machines import cluster, gobuild, layer, tarballs, topology, workers
from machines.console import progress_step
from machines.container import Container
from machines.errors import LabError

WORKLOAD_NAMESPACE: Final = "machines-lab"
_START_TIMEOUT_SECONDS: Final = 300.0
_CHARTS: Final = ("rke2-canal", "rke2-coredns")


def start_registry() -> None:
    """Start the registry on the bastion, from which the nodes pull every image."""
    Container(topology.BASTION).check_output(
        "systemd-run", "--unit=registry", f"/{layer.GUEST_COMMAND}", "registry"
    )


def complete_cluster(token: str) -> None:
    """Join the workers, and install system-upgrade-controller and a workload.

    Raises:
        LabError: A node or a pod did not start.
    """
    workers.provision_bastion()
    workers.taint_servers()
    workers.start_agents(token)
    with progress_step("waiting for the charts, the overlay, CoreDNS and the workload"):
        workers.apply_manifest("upgrade-controller")
        if not tarballs.is_real_rke2():
            workers.apply_manifest("snapshot-files")
            # RKE2's supervisor keeps its certificate in this Secret, and the suite reads it.
            cluster.kubectl("-n", "kube-system", "create", "secret", "generic", "rke2-serving")
        workers.wait_until_passing(workers.check_nodes_ready, _START_TIMEOUT_SECONDS)
        workers.apply_manifest("web")
        workers.wait_until_passing(check_pods_healthy, _START_TIMEOUT_SECONDS)


def check_pods_healthy() -> list[str]:
    """Return the problems of the agents, the nodes, the charts, the pods and DNS."""
    try:
        jobs = list_objects("jobs", "--namespace=kube-system")
        pods = list_objects("pods", "--namespace=kube-system")
    except LabError as error:
        return [str(error)]
    completed = {job["metadata"]["name"] for job in jobs if job["status"].get("succeeded")}
    problems = [
        f"the chart {name} is not installed"
        for name in _CHARTS
        if f"helm-install-{name}" not in completed
    ]
    # A kubelet registers a static pod that started before the API only at its next periodic sync.
    names = {pod["metadata"]["name"] for pod in pods}
    problems += (
        f"the API does not list the {program} pod of {server.name}"
        for server in topology.CONTROL_PLANES
        for program in ("etcd", *gobuild.STATIC_POD_PROGRAMS)
        if f"{program}-{server.name}" not in names
    )
    return problems or workers.check_workers_healthy()


def list_objects(kind: str, *options: str) -> list[dict[str, Any]]:
    """Return the objects that `kubectl get` lists with these options.

    Raises:
        LabError: The API server is unreachable.
    """
    listing = cluster.kubectl("get", kind, *options, "--output=json")
    items: list[dict[str, Any]] = json.loads(listing)["items"]
    return items
