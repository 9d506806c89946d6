"""The operator's steps after the restore: phase E's objects, the bastion's tools, the workers."""

import json
import time
from collections.abc import Callable
from pathlib import Path
from string import Template
from typing import Any, Final

from machines import cluster, layer, render, tarballs, topology
from machines.console import progress_step
from machines.container import Container
from machines.errors import LabError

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


def join_workers(token: str, *, has_cilium: bool) -> None:
    """Bring a healthy cluster to the end of phase D by joining the workers with `token`.

    Without a real Cilium, placeholders take the place of its objects.

    Raises:
        LabError: A component did not start. The message includes its journal.
    """
    with progress_step("installing the objects of Cilium and of RKE2's charts"):
        for name in ("placeholders",) if has_cilium else ("cilium", "placeholders"):
            apply_manifest(name)
        provision_bastion()
    if not tarballs.is_real_rke2():
        _complete_stand_in()
    taint_servers()
    start_agents(token)
    with progress_step("waiting for Ready nodes, their pods and DNS"):
        timeout = tarballs.scale_timeout(_SETTLE_TIMEOUT_SECONDS)
        wait_until_passing(check_nodes_ready, timeout)
        if not has_cilium:
            _create_cilium_nodes()
        apply_manifest("workload")
        wait_until_passing(check_workers_healthy, timeout)


def _complete_stand_in() -> None:
    """Do what RKE2 would have done by now, and the stand-in does not."""
    with progress_step("installing CoreDNS, and restarting kube-proxy on the control planes"):
        for name in ("rke2", "snapshot-files"):
            apply_manifest(name)
        # After the API outages of a restore, kube-proxy has been seen to leave Services without
        # endpoints. RKE2 restarts its static pods with the server.
        for machine in topology.CONTROL_PLANES:
            Container(machine).check_output("systemctl", "restart", _KUBE_PROXY_UNIT)


def taint_servers() -> None:
    """Keep ordinary pods off the control planes."""
    with progress_step("tainting the control planes"):
        names = [machine.name for machine in topology.CONTROL_PLANES]
        cluster.kubectl("taint", "nodes", *names, topology.CONTROL_PLANE_TAINT, "--overwrite")


def start_agents(token: str) -> None:
    """Start the agent on every worker with the join token, and wait until all are active."""
    with progress_step(f"joining {', '.join(machine.name for machine in topology.WORKERS)}"):
        for machine in topology.WORKERS:
            _start_agent(Container(machine), token)
        for machine in topology.WORKERS:
            cluster.wait_for_active_unit(Container(machine), AGENT_UNIT)


def apply_manifest(name: str) -> None:
    """Apply a file from `machines/manifests`.

    Raises:
        LabError: The API server rejected it.
    """
    text = Template((_MANIFESTS_DIR / f"{name}.yaml").read_text()).substitute(_MANIFEST_VALUES)
    cluster.kubectl("apply", "--server-side", "--force-conflicts", "-f", "-", stdin=text)


def spread_workload() -> None:
    """Recreate the workload's pods so that every worker runs some of them.

    Raises:
        LabError: A worker got no pod, or the pods did not become Ready.
    """
    options = ("--namespace=machines-lab", "--output=json")
    cluster.kubectl(options[0], "delete", "pods", "--all", timeout=_SETTLE_TIMEOUT_SECONDS)
    wait_until_passing(check_workers_healthy)
    pods = json.loads(cluster.kubectl("get", "pods", *options))["items"]
    without_pods = {machine.name for machine in topology.WORKERS} - {
        pod["spec"]["nodeName"] for pod in pods
    }
    if without_pods:
        raise LabError(f"no pod of the workload was scheduled on {', '.join(sorted(without_pods))}")


def check_workers_healthy() -> list[str]:
    """Return the problems of the workers' agents and of all nodes, pods and DNS."""
    problems = []
    for machine in topology.WORKERS:
        state = cluster.get_unit_state(Container(machine), AGENT_UNIT)
        if state != "active":
            problems.append(f"{machine.name}: {AGENT_UNIT} is {state}")
    try:
        problems += [*check_nodes_ready(), *_check_pods_ready()]
    except LabError as error:
        return [*problems, str(error)]
    return problems + check_dns_resolves()


def check_dns_resolves() -> list[str]:
    """Return a message for each worker on which the cluster DNS does not resolve the API."""
    argv = ["nslookup", "-timeout=2", "-retry=0", DNS_NAME, str(topology.DNS_SERVICE_IP)]
    return [
        f"{machine.name}: {topology.DNS_SERVICE_IP} does not resolve {DNS_NAME}"
        for machine in topology.WORKERS
        # Match the whole line, because the resolver's own address has the same prefix.
        if f"Address: {topology.API_SERVICE_IP}"
        not in Container(machine).run(argv).stdout.splitlines()
    ]


def get_ready_status(node_name: str) -> str:
    """Return the status of a node's Ready condition, or an empty string if it has none.

    Raises:
        LabError: The API server is unreachable.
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
    """Install kubectl and a kubeconfig for the VIP on the bastion (runbook, section 0, item 9)."""
    bastion = Container(topology.BASTION)
    content = _FIRST_SERVER.read_file(cluster.KUBECONFIG_PATH).replace(
        "https://127.0.0.1:", f"https://{topology.VIP.ip}:"
    )
    bastion.write_file(ADMIN_KUBECONFIG_PATH, content, mode=0o600, owner=_USER_ID)
    home = f"/home/{topology.SSH_USER}"
    bastion.check_output(
        "install", "-d", f"--owner={topology.SSH_USER}", "-m", "0755", f"{home}/bin"
    )
    bastion.check_output("ln", "-sf", f"/{layer.KUBECTL_PATH}", f"{home}/bin/kubectl")
    bastion.check_output(
        "install", "-d", f"--owner={topology.SSH_USER}", "-m", "0700", f"{home}/secrets"
    )


def wait_until_passing(
    check: Callable[[], list[str]], timeout: float = _SETTLE_TIMEOUT_SECONDS
) -> None:
    """Repeat the check until it returns no problems, and raise `LabError` on timeout."""
    deadline = time.monotonic() + timeout
    while problems := check():
        if time.monotonic() > deadline:
            raise LabError(f"after {timeout:.0f} s: {'; '.join(problems)}")
        time.sleep(1)


def _start_agent(container: Container, token: str) -> None:
    """Configure the RKE2 agent on a worker with the join token, and start its service."""
    cluster.write_config(container, render.render_agent_config(token))
    container.check_output("systemctl", "enable", "--now", "--no-block", AGENT_UNIT)


def _list_nodes() -> list[dict[str, Any]]:
    """Return the cluster's Node objects, as kubectl lists them."""
    items: list[dict[str, Any]] = json.loads(cluster.kubectl("get", "nodes", "-o", "json"))["items"]
    return items


def check_nodes_ready() -> list[str]:
    """Return a message for each node that is missing, not Ready, or has bad taints or labels."""
    nodes = {node["metadata"]["name"]: node for node in _list_nodes()}
    problems = []
    for machine in topology.NODES:
        node = nodes.get(machine.name)
        if node is None:
            problems.append(f"{machine.name} is not registered")
            continue
        taints = {_format_taint(taint) for taint in node["spec"].get("taints", [])}
        expected_taints = (
            {topology.CONTROL_PLANE_TAINT} if machine in topology.CONTROL_PLANES else set()
        )
        if _get_ready_condition_status(node) != "True" or taints != expected_taints:
            problems.append(
                f"{machine.name}: Ready {_get_ready_condition_status(node)!r}, taints "
                f"{sorted(taints)}"
            )
        label, _, value = topology.WORKER_LABEL.partition("=")
        if machine in topology.WORKERS and node["metadata"]["labels"].get(label) != value:
            problems.append(f"{machine.name} lacks the label {topology.WORKER_LABEL}")
    return problems


def _get_ready_condition_status(node: dict[str, Any]) -> str:
    """Return the status of the node's Ready condition, or an empty string if it has none."""
    conditions = node["status"].get("conditions", [])
    return next(
        (condition["status"] for condition in conditions if condition["type"] == "Ready"), ""
    )


def _format_taint(taint: dict[str, str]) -> str:
    """Return the taint as `key=value:effect`."""
    return f"{taint['key']}={taint.get('value', '')}:{taint['effect']}"


def _check_pods_ready() -> list[str]:
    """Return a message for each pod in the cluster that is neither Ready nor completed."""
    pods = json.loads(cluster.kubectl("get", "pods", "--all-namespaces", "-o", "json"))["items"]
    problems = []
    for pod in pods:
        statuses = pod["status"].get("containerStatuses", [])
        is_ready = bool(statuses) and all(status["ready"] for status in statuses)
        if not is_ready and pod["status"].get("phase") != "Succeeded":
            problems.append(f"pod {pod['metadata']['name']} is not Ready")
    return problems


def _create_cilium_nodes() -> None:
    """Create a CiliumNode with the pod CIDRs of each node."""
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
