"""The faults of the lab with real pods whose cause the suite must name.

None of them changes the first server, on which the lab runs kubectl.
"""

import re
import shutil
from contextlib import suppress
from functools import partial
from ipaddress import IPv4Network
from typing import Final

from machines import cluster, topology, workers
from machines.container import Container
from machines.errors import LabError
from machines.fault import define_pod_fault
from machines.guest.real import overlay
from machines.pods import stage
from machines.pods.cluster import WORKLOAD_NAMESPACE
from machines.pods.layer import BUSYBOX_IMAGE
from machines.pods.workload_faults import WORKLOAD_FAULTS

SERVER: Final = topology.CONTROL_PLANES[2]
AGENT: Final = topology.WORKERS[1]
PEER: Final = topology.WORKERS[2]
CUT_OFF_SERVERS: Final = topology.CONTROL_PLANES[1:]
WEBHOOK: Final = "pod-policy"
CLOSED_PORT_ERROR: Final = "8443(: connect: connection refused|, code 502)"
"""A real RKE2 connects to pods through a proxy, which does not say why it has failed."""

_SERVER: Final = Container(SERVER)
_AGENT: Final = Container(AGENT)
_TIMEOUT_SECONDS: Final = 240.0
_IN_WORKLOAD_NAMESPACE: Final = f"--namespace={WORKLOAD_NAMESPACE}"
# Kubernetes 1.27 and 1.24 removed these flags, which old configurations still have.
_KUBELET_SETTING: Final = "kubelet-arg: [container-runtime=remote]\n"
_API_SERVER_SETTING: Final = "kube-apiserver-arg: [insecure-port=0]\n"
_DATABASE: Final = "var/lib/rancher/rke2/server/db/etcd/member/snap/db"
_INTACT_DATABASE: Final = "root/intact-etcd-database"
_DATABASE_HEADER_BYTES: Final = 8192
_PORT_HOLDER_UNIT: Final = "port-holder.service"
_RESERVATIONS_DIR: Final = "var/lib/cni/networks/k8s-pod-network"
_LEAKED_RESERVATION: Final = b"0" * 64 + b"\r\neth0"


def _send_signal(node: Container, program: str, signal: str) -> None:
    """Send a signal, such as `STOP`, to the node's process of this program, if it has one."""
    if pid := node.run(["pgrep", "--oldest", "--exact", program]).stdout.strip():
        node.check_output("kill", f"-{signal}", pid)


def _wait_for_pod_log(component: str, pattern: str) -> None:
    """Wait until the newest log of a static pod on the faulty server has a matching line."""
    newest = f"$(ls -t /var/log/pods/kube-system_{component}-*/*/*.log | head -n 1)"
    argv = ["sh", "-c", f'grep -qE "{pattern}" "{newest}"']
    _SERVER.wait_until(
        f"failure of {component}",
        lambda: _SERVER.run(argv).returncode == 0,
        timeout=_TIMEOUT_SECONDS,
    )


def add_setting(node: Container, unit: str, setting: str) -> None:
    """Append a line to config.yaml, and restart RKE2 without waiting for it."""
    config = node.read_file(cluster.CONFIG_PATH) + setting
    node.write_file(cluster.CONFIG_PATH, config, mode=0o600)
    node.check_output("systemctl", "restart", "--no-block", unit)


def remove_setting(node: Container, unit: str, setting: str) -> None:
    """Remove a line from config.yaml, and restart RKE2."""
    config = node.read_file(cluster.CONFIG_PATH).replace(setting, "")
    node.write_file(cluster.CONFIG_PATH, config, mode=0o600)
    # A restart would only join the job of a start that has not finished.
    node.check_output("systemctl", "stop", unit)
    node.check_output("systemctl", "start", unit, timeout=_TIMEOUT_SECONDS)


def _add_kubelet_flag() -> None:
    """Give the kubelet a flag that it refuses, and wait until it has exited twice."""

    def count_exits() -> int:
        return _AGENT.read_journal("rke2").count("Kubelet exited")

    earlier_exits = count_exits()
    add_setting(_AGENT, workers.AGENT_UNIT, _KUBELET_SETTING)
    _AGENT.wait_until(
        "exit of the kubelet", lambda: count_exits() >= earlier_exits + 2, timeout=_TIMEOUT_SECONDS
    )


def _add_api_server_flag() -> None:
    """Give the API server a flag that it refuses."""
    add_setting(_SERVER, cluster.SERVER_UNIT, _API_SERVER_SETTING)
    _wait_for_pod_log("kube-apiserver", "unknown flag")


def _damage_database() -> None:
    """Set etcd's database aside, and restart etcd on a copy whose data pages are zeroed.

    Unlike RKE2, the stand-in does not open the database, so only etcd's log shows the damage.
    """
    database = _SERVER.root / _DATABASE
    _send_signal(_SERVER, "etcd", "STOP")
    intact = database.rename(_SERVER.root / _INTACT_DATABASE)
    content = intact.read_bytes()
    database.write_bytes(content[:_DATABASE_HEADER_BYTES].ljust(len(content), b"\0"))
    shutil.copymode(intact, database)
    _send_signal(_SERVER, "etcd", "KILL")
    _wait_for_pod_log("etcd", "panic|fatal")


def _put_database_back() -> None:
    """Put back the intact database, from which the member catches up with the others."""
    with suppress(FileNotFoundError):
        (_SERVER.root / _INTACT_DATABASE).rename(_SERVER.root / _DATABASE)
    _send_signal(_SERVER, "etcd", "CONT")
    _reset_back_off()


def _occupy_etcd_port() -> None:
    """Kill etcd, and let a web server take its client port before the kubelet restarts it."""
    _send_signal(_SERVER, "kubelet", "STOP")
    _send_signal(_SERVER, "etcd", "KILL")
    _SERVER.check_output(
        *("systemd-run", "--collect", f"--unit={_PORT_HOLDER_UNIT}", "--property=Restart=always"),
        *("python3", "-m", "http.server", "--directory=/nonexistent", "2379"),
    )
    _SERVER.wait_until(
        "web server on etcd's port",
        lambda: "python3" in _SERVER.check_output("ss", "-ltnp", "sport = 2379"),
        timeout=_TIMEOUT_SECONDS,
    )
    _send_signal(_SERVER, "kubelet", "CONT")
    _wait_for_pod_log("etcd", "address already in use")


def _free_etcd_port() -> None:
    """Stop the web server that holds etcd's port."""
    _SERVER.run(["systemctl", "stop", _PORT_HOLDER_UNIT])
    _reset_back_off()


def _reset_back_off() -> None:
    """Restart the server's kubelet, which would wait for minutes before it starts etcd again."""
    _send_signal(_SERVER, "kubelet", "KILL")
    # An API server without etcd lets requests hang, which delays a new kubelet by two minutes.
    _send_signal(_SERVER, "kube-apiserver", "KILL")


def _cut_off_servers() -> None:
    """Make two servers drop every packet, and wait until the third has lost its quorum."""
    for machine in CUT_OFF_SERVERS:
        # Without the rules for ARP, each of them would still announce that it holds the VIP.
        for family in ("arp", "inet"):
            stage.add_packet_filter(machine, "input", "iifname eth0 drop", family)
            stage.add_packet_filter(machine, "output", "oifname eth0 drop", family)
    survivor = Container(topology.CONTROL_PLANES[0])
    argv = ("curl", "--silent", "http://127.0.0.1:2381/metrics")
    survivor.wait_until(
        "loss of etcd's leader",
        lambda: "etcd_server_has_leader 0" in survivor.check_output(*argv),
        timeout=_TIMEOUT_SECONDS,
    )


def _reconnect_servers() -> None:
    """Let the two servers send and receive packets again."""
    for machine in CUT_OFF_SERVERS:
        for family in ("arp", "inet"):
            stage.remove_packet_filters(machine, family)


def _add_webhook() -> None:
    """Register the webhook, and create a Deployment whose pods it then rejects."""
    workers.apply_manifest("closed-webhook")
    workers.wait_until_passing(_check_pods_rejected)
    deployment = ("deployment", "rejected", f"--image={BUSYBOX_IMAGE}")
    cluster.kubectl(_IN_WORKLOAD_NAMESPACE, "create", *deployment)


def _check_pods_rejected() -> list[str]:
    """Return a problem unless the API server rejects a pod because of the closed port."""
    try:
        cluster.kubectl("run", "probe", f"--image={BUSYBOX_IMAGE}", "--dry-run=server")
    except LabError as error:
        return [] if re.search(CLOSED_PORT_ERROR, str(error)) else [str(error)]
    return ["the webhook does not reject pods"]


def _remove_webhook() -> None:
    """Delete the Deployment, the webhook and its Service."""
    cluster.kubectl(
        *(_IN_WORKLOAD_NAMESPACE, "delete", "--ignore-not-found", "deployment/rejected"),
        *(f"validatingwebhookconfiguration/{WEBHOOK}", f"service/{WEBHOOK}"),
    )


def _get_pod_subnet(machine: topology.Machine) -> str:
    """Return the range from which the node's pods get their addresses."""
    return cluster.kubectl("get", "node", machine.name, "--output=jsonpath={.spec.podCIDR}")


def _delete_route() -> None:
    """Delete the agent's route to the pods of one peer."""
    _AGENT.check_output("ip", "route", "delete", _get_pod_subnet(PEER))


def _delete_tunnel() -> None:
    """Delete the agent's VXLAN device, and with it the routes to all other nodes' pods."""
    _AGENT.check_output("ip", "link", "delete", overlay.DEVICE)


def _restart_overlay() -> None:
    """Replace the overlay's pod on the agent, and wait until it has added every route."""
    selectors = ("--selector=k8s-app=canal", f"--field-selector=spec.nodeName={AGENT.name}")
    cluster.kubectl("--namespace=kube-system", "delete", "pods", *selectors, "--wait=false")
    peer_count = len(topology.NODES) - 1
    _AGENT.wait_until(
        "route to each other node's pods",
        lambda: _AGENT.check_output("ip", "route").count(overlay.DEVICE) == peer_count,
        timeout=_TIMEOUT_SECONDS,
    )


def _leak_addresses() -> None:
    """Reserve every free pod address of the agent for a container that does not exist."""
    directory = _AGENT.root / _RESERVATIONS_DIR
    directory.mkdir(parents=True, exist_ok=True)
    _gateway, *addresses = IPv4Network(_get_pod_subnet(AGENT)).hosts()
    for address in addresses:
        reservation = directory / str(address)
        if not reservation.exists():
            reservation.write_bytes(_LEAKED_RESERVATION)


def _release_addresses() -> None:
    """Remove the leaked reservations."""
    for reservation in (_AGENT.root / _RESERVATIONS_DIR).glob("*"):
        if reservation.read_bytes() == _LEAKED_RESERVATION:
            reservation.unlink()


POD_FAULTS: Final = (
    *WORKLOAD_FAULTS,
    define_pod_fault(
        "route-deleted",
        f"{AGENT.name} has no route to the pods of {PEER.name}",
        _delete_route,
        _restart_overlay,
    ),
    define_pod_fault(
        "tunnel-deleted", f"{AGENT.name} has no {overlay.DEVICE}", _delete_tunnel, _restart_overlay
    ),
    define_pod_fault(
        "addresses-exhausted",
        f"{AGENT.name} has no free pod address",
        _leak_addresses,
        _release_addresses,
    ),
    define_pod_fault(
        "webhook-port-closed",
        "a required webhook has Ready pods and a closed port",
        _add_webhook,
        _remove_webhook,
    ),
    define_pod_fault(
        "containerd-frozen",
        f"containerd on {AGENT.name} is stopped by SIGSTOP",
        partial(_send_signal, _AGENT, "containerd", "STOP"),
        partial(_send_signal, _AGENT, "containerd", "CONT"),
    ),
    define_pod_fault(
        "kubelet-bad-flag",
        f"the kubelet on {AGENT.name} refuses a flag",
        _add_kubelet_flag,
        partial(remove_setting, _AGENT, workers.AGENT_UNIT, _KUBELET_SETTING),
    ),
    define_pod_fault(
        "etcd-frozen",
        f"etcd on {SERVER.name} is stopped by SIGSTOP",
        partial(_send_signal, _SERVER, "etcd", "STOP"),
        partial(_send_signal, _SERVER, "etcd", "CONT"),
    ),
    define_pod_fault(
        "etcd-port-in-use",
        f"another program has etcd's port on {SERVER.name}",
        _occupy_etcd_port,
        _free_etcd_port,
    ),
    define_pod_fault(
        "etcd-database-damaged",
        f"etcd's database on {SERVER.name} has zeroed pages",
        _damage_database,
        _put_database_back,
    ),
    define_pod_fault(
        "apiserver-bad-flag",
        f"the API server on {SERVER.name} refuses a flag",
        _add_api_server_flag,
        partial(remove_setting, _SERVER, cluster.SERVER_UNIT, _API_SERVER_SETTING),
    ),
    define_pod_fault(
        "two-servers-cut-off",
        "two of the three servers drop every packet",
        _cut_off_servers,
        _reconnect_servers,
    ),
)
"""The faults, with the least disruptive ones first."""
