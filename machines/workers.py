"""The operator's part after the restore: what phase E leaves, the bastion's tools, the workers."""

from __future__ import annotations

import json
import time
from pathlib import Path
from string import Template
from typing import TYPE_CHECKING, Any, Final

from machines import cluster, render, topology
from machines.console import progress_step
from machines.container import Container
from machines.errors import LabError

if TYPE_CHECKING:
    from collections.abc import Callable

ADMIN_KUBECONFIG_PATH: Final = f"/home/{topology.SSH_USER}/secrets/rke2-admin-kubeconfig"
AGENT_UNIT: Final = "rke2-agent.service"
_KUBE_PROXY_UNIT: Final = "rke2-container@kube-proxy.service"
DNS_NAME: Final = "kubernetes.default.svc.cluster.local"

_MANIFESTS_DIR: Final = Path(__file__).parent / "manifests"
_MANIFEST_VALUES: Final = {
    "dns": str(topology.DNS_SERVICE_IP),
    "coredns": topology.COREDNS_VERSION,
    "cilium": topology.CILIUM_VERSION,
}
_SETTLE_TIMEOUT_SECONDS: Final = 120.0
_FIRST_SERVER: Final = Container(topology.CONTROL_PLANES[0])
_USER_ID: Final = 1000


def join_workers(token: str) -> None:
    """Bring a cluster of healthy control planes to the end of phase D; agents join with `token`.

    Raises:
        LabError: something does not come up; the text has its journal.
    """
    with progress_step("installing the objects of Cilium and of RKE2's charts"):
        for name in ("cilium", "rke2"):
            apply_manifest(name)
        provision_bastion()
    with progress_step("starting kube-proxy anew on the control planes"):
        # One that has lived through outages of its API after a restore was seen to leave Services
        # without their endpoints; RKE2 starts its static pods anew with the server, the lab's
        # stand-in does not.
        for machine in topology.CONTROL_PLANES:
            Container(machine).check_output("systemctl", "restart", _KUBE_PROXY_UNIT)
    with progress_step("tainting the control planes"):
        names = [machine.name for machine in topology.CONTROL_PLANES]
        cluster.kubectl("taint", "nodes", *names, topology.CONTROL_PLANE_TAINT, "--overwrite")
    with progress_step(f"joining {', '.join(machine.name for machine in topology.WORKERS)}"):
        for machine in topology.WORKERS:
            _start_agent(Container(machine), token)
        for machine in topology.WORKERS:
            cluster.wait_for_active_unit(Container(machine), AGENT_UNIT)
    with progress_step("waiting for Ready nodes, their pods and DNS"):
        _wait_until_passing(_check_nodes_ready)
        _create_cilium_nodes()
        apply_manifest("workload")
        _wait_until_passing(check_workers_healthy)


def apply_manifest(name: str) -> None:
    """Apply a file of `machines/manifests`.

    Raises:
        LabError: the API refuses it.
    """
    text = Template((_MANIFESTS_DIR / f"{name}.yaml").read_text()).substitute(_MANIFEST_VALUES)
    cluster.kubectl("apply", "--server-side", "--force-conflicts", "-f", "-", stdin=text)


def spread_workload() -> None:
    """Let the workload's pods be made anew, so that every worker has some.

    Raises:
        LabError: one has none, or they do not become Ready.
    """
    of_workload = ("--namespace=machines-lab", "--output=json")
    cluster.kubectl(of_workload[0], "delete", "pods", "--all", timeout=_SETTLE_TIMEOUT_SECONDS)
    _wait_until_passing(check_workers_healthy)
    pods = json.loads(cluster.kubectl("get", "pods", *of_workload))["items"]
    bare = {machine.name for machine in topology.WORKERS} - {
        pod["spec"]["nodeName"] for pod in pods
    }
    if bare:
        raise LabError(f"no pod of the workload came to {', '.join(sorted(bare))}")


def check_workers_healthy() -> list[str]:
    """What is wrong with the joined workers and what runs on all nodes; empty when healthy."""
    found = []
    for machine in topology.WORKERS:
        state = cluster.get_unit_state(Container(machine), AGENT_UNIT)
        if state != "active":
            found.append(f"{machine.name}: {AGENT_UNIT} is {state}")
    try:
        found += [*_check_nodes_ready(), *_check_pods_ready()]
    except LabError as reason:
        return [*found, str(reason)]
    return found + check_dns_resolves()


def check_dns_resolves() -> list[str]:
    """The workers on which the cluster's DNS does not answer, each with a sentence."""
    asked = ["nslookup", "-timeout=2", "-retry=0", DNS_NAME, str(topology.DNS_SERVICE_IP)]
    return [
        f"{machine.name}: {topology.DNS_SERVICE_IP} does not tell {DNS_NAME}"
        for machine in topology.WORKERS
        # The whole line: the resolver's own address begins like the answer.
        if f"Address: {topology.API_SERVICE_IP}"
        not in Container(machine).run(asked).stdout.splitlines()
    ]


def get_ready_status(node_name: str) -> str:
    """The status of a node's condition Ready; empty if it has none.

    Raises:
        LabError: the API does not answer.
    """
    return next(
        (
            _get_ready_condition_status(node)
            for node in _list_nodes()
            if node["metadata"]["name"] == node_name
        ),
        "",
    )


def provision_bastion() -> None:
    """Give the bastion kubectl and cp01's kubeconfig with the VIP in it (runbook, 0 item 9)."""
    bastion = Container(topology.BASTION)
    content = _FIRST_SERVER.read_file(cluster.KUBECONFIG_PATH).replace(
        "https://127.0.0.1:", f"https://{topology.VIP.ip}:"
    )
    bastion.write_file(ADMIN_KUBECONFIG_PATH, content, mode=0o600, owner=_USER_ID)
    home = f"/home/{topology.SSH_USER}"
    bastion.check_output(
        "install", "-d", f"--owner={topology.SSH_USER}", "-m", "0755", f"{home}/bin"
    )
    bastion.check_output("ln", "-sf", f"{cluster.DATA_DIR}/bin/kubectl", f"{home}/bin/kubectl")
    bastion.check_output(
        "install", "-d", f"--owner={topology.SSH_USER}", "-m", "0700", f"{home}/secrets"
    )


def _wait_until_passing(check: Callable[[], list[str]]) -> None:
    deadline = time.monotonic() + _SETTLE_TIMEOUT_SECONDS
    while found := check():
        if time.monotonic() > deadline:
            raise LabError(f"after {_SETTLE_TIMEOUT_SECONDS:.0f} s: {'; '.join(found)}")
        time.sleep(1)


def _start_agent(container: Container, token: str) -> None:
    container.write_file(
        "/etc/rancher/rke2/config.yaml", render.render_agent_config(token), mode=0o600
    )
    (container.root / "etc/rancher/rke2").chmod(0o750)
    container.check_output("systemctl", "enable", "--now", "--no-block", AGENT_UNIT)


def _list_nodes() -> list[dict[str, Any]]:
    items: list[dict[str, Any]] = json.loads(cluster.kubectl("get", "nodes", "-o", "json"))["items"]
    return items


def _check_nodes_ready() -> list[str]:
    nodes = {node["metadata"]["name"]: node for node in _list_nodes()}
    found = []
    for machine in (*topology.CONTROL_PLANES, *topology.WORKERS):
        node = nodes.get(machine.name)
        if node is None:
            found.append(f"{machine.name} is not registered")
            continue
        taints = {_format_taint(taint) for taint in node["spec"].get("taints", [])}
        wanted = {topology.CONTROL_PLANE_TAINT} if machine in topology.CONTROL_PLANES else set()
        if _get_ready_condition_status(node) != "True" or taints != wanted:
            found.append(
                f"{machine.name}: Ready {_get_ready_condition_status(node)!r}, taints "
                f"{sorted(taints)}"
            )
        label, _, value = topology.WORKER_LABEL.partition("=")
        if machine in topology.WORKERS and node["metadata"]["labels"].get(label) != value:
            found.append(f"{machine.name} has not the label {topology.WORKER_LABEL}")
    return found


def _get_ready_condition_status(node: dict[str, Any]) -> str:
    conditions = node["status"].get("conditions", [])
    return next((one["status"] for one in conditions if one["type"] == "Ready"), "")


def _format_taint(taint: dict[str, str]) -> str:
    return f"{taint['key']}={taint.get('value', '')}:{taint['effect']}"


def _check_pods_ready() -> list[str]:
    pods = json.loads(cluster.kubectl("get", "pods", "--all-namespaces", "-o", "json"))["items"]
    found = []
    for pod in pods:
        statuses = pod["status"].get("containerStatuses", [])
        if not statuses or not all(one["ready"] for one in statuses):
            found.append(f"pod {pod['metadata']['name']} is not Ready")
    return found


def _create_cilium_nodes() -> None:
    """One for each node, with the share of the pods' network that the node has."""
    items = [
        {
            "apiVersion": "cilium.io/v2",
            "kind": "CiliumNode",
            "metadata": {"name": node["metadata"]["name"]},
            "spec": {"ipam": {"podCIDRs": node["spec"]["podCIDRs"]}},
        }
        for node in _list_nodes()
    ]
    listing = {"apiVersion": "v1", "kind": "List", "items": items}
    cluster.kubectl("apply", "--server-side", "-f", "-", stdin=json.dumps(listing))
