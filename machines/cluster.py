"""Installs keepalived and RKE2 on the control planes as an operator would, and checks them."""

import json
import secrets
import subprocess
from collections.abc import Sequence
from functools import partial
from typing import Any, Final

from machines import node_settings, render, tarballs, topology
from machines.console import progress_step
from machines.container import Container
from machines.pki import ClusterPki
lazy from machines.topology import Machine

DATA_DIR: Final = "/var/lib/rancher/rke2"
CONFIG_PATH: Final = "/etc/rancher/rke2/config.yaml"
KUBECONFIG_PATH: Final = "/etc/rancher/rke2/rke2.yaml"
ENCRYPTION_CONFIG_PATH: Final = f"{DATA_DIR}/server/cred/encryption-config.json"
SERVER_UNIT: Final = "rke2-server.service"
_TLS_DIR: Final = f"{DATA_DIR}/server/tls"
_ETCD_POD_PATH: Final = "/api/v1/namespaces/kube-system/pods/etcd-{name}"
API_READ_PROBES: Final = {
    _ETCD_POD_PATH: "kubernetes.io/config.mirror",
    "/api/v1/nodes/{name}": '"bootID"',
    "/api/v1/namespaces/kube-system": '"uid"',
    "/api/v1/namespaces/kube-system/secrets?limit=1": '"SecretList"',
    "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/{name}": '"holderIdentity"',
}
"""The API paths that a healthy control plane serves, with a text that each response contains."""
_UNIT_START_TIMEOUT_SECONDS: Final = 300.0
_VIP_TIMEOUT_SECONDS: Final = 90.0


def install_control_planes(
    machines: Sequence[Machine], token: str, *, real_pods: bool = False
) -> ClusterPki | None:
    """Install the first control plane, and then the others.

    Returns:
        The CAs that the lab has made for the stand-in, or None, because a real RKE2 makes its own.

    Raises:
        LabError: A server did not start. The message includes its journal.
    """
    pki = None if tarballs.is_real_rke2() else ClusterPki()
    encryption = render.render_encryption_config(secrets.token_bytes(32))
    # etcd admits one member at a time. The stand-in waits for its turn, whereas RKE2 exits.
    groups = [machines[:1], machines[1:]] if pki else [[machine] for machine in machines]
    for group in filter(None, groups):
        with progress_step(f"starting RKE2 on {' and '.join(machine.name for machine in group)}"):
            for server in map(Container, group):
                write_keepalived_files(server, real_pods=real_pods)
                write_config(
                    server, render.render_server_config(server.machine, token, real_pods=real_pods)
                )
                if pki:
                    write_rke2_files(server, pki, token, encryption)
                start_server(server)
            for server in map(Container, group):
                wait_for_active_unit(server, SERVER_UNIT)
        wait_for_vip_holder(topology.CONTROL_PLANES[0])
    # The runbook's gates come next, whereas the other lab waits for all its pods later.
    for server in map(Container, () if real_pods else machines):
        # A real kubelet lists a static pod that started before the API only at a later sync.
        server.wait_until(
            "etcd pod in the API",
            partial(_is_etcd_pod_listed, server),
            timeout=_UNIT_START_TIMEOUT_SECONDS,
        )
    return pki


def _is_etcd_pod_listed(server: Container) -> bool:
    """Return whether the server's API lists its etcd pod."""
    path = _ETCD_POD_PATH.format(name=server.machine.name)
    return API_READ_PROBES[_ETCD_POD_PATH] in _query_local_api(server, path).stdout


def wait_for_vip_holder(machine: Machine) -> None:
    """Wait until this control plane is the only one that holds the VIP.

    Raises:
        LabError: The wait timed out after 90 seconds. The message includes keepalived's journal.
    """
    with progress_step(f"waiting for {machine.name} to hold the VIP"):
        Container(machine).wait_until(
            f"VIP {topology.VIP.ip} held by it alone",
            lambda: list_vip_holders() == [machine],
            timeout=_VIP_TIMEOUT_SECONDS,
            journal_unit="keepalived.service",
        )


def list_vip_holders() -> list[Machine]:
    """Return the control planes that have the VIP on any interface."""
    holders = []
    for machine in (*topology.CONTROL_PLANES, topology.SPARE_SERVER):
        if not Container(machine).is_running:
            continue
        listing = Container(machine).run(["ip", "-j", "-4", "addr", "show"])
        addresses = [
            address.get("local")
            for link in json.loads(listing.stdout or "[]")
            for address in link.get("addr_info", [])
        ]
        if str(topology.VIP.ip) in addresses:
            holders.append(machine)
    return holders


def wait_for_active_unit(container: Container, unit: str) -> None:
    """Wait until the unit is active.

    Raises:
        LabError: The wait timed out after five minutes. The message includes the unit's journal.
    """
    container.wait_until(
        f"active {unit}",
        lambda: get_unit_state(container, unit) == "active",
        timeout=_UNIT_START_TIMEOUT_SECONDS,
        journal_unit=unit,
    )


def get_unit_state(container: Container, unit: str) -> str:
    """Return the unit's ActiveState as systemd reports it."""
    result = container.run(["systemctl", "show", "--value", "-p", "ActiveState", unit])
    return result.stdout.strip()


def check_cluster_healthy(machines: Sequence[Machine]) -> list[str]:
    """Return the problems of all machines and of the installed control planes in `machines`."""
    problems = [
        f"{machine.name} is not running"
        for machine in topology.MACHINES
        if not Container(machine).is_running
    ]
    if problems:
        return problems
    for machine in topology.MACHINES:
        container = Container(machine)
        units = ["ssh.service"]
        if machine in machines:
            units += ["keepalived.service", SERVER_UNIT]
        for unit in units:
            state = get_unit_state(container, unit)
            if state != "active":
                problems.append(f"{machine.name}: {unit} is {state}")
        if machine in machines:
            problems += check_control_plane_healthy(container, len(machines))
    holders = [machine.name for machine in list_vip_holders()]
    if holders != [machine.name for machine in machines[:1]]:
        problems.append(f"the VIP is held by {', '.join(holders) or 'nobody'}")
    return problems


def kubectl(*arguments: str, stdin: str | None = None, timeout: float = 30.0) -> str:
    """Run kubectl on the first control plane, as the runbook does, and return its stdout.

    Raises:
        LabError: The command failed.
    """
    argv = [f"{DATA_DIR}/bin/kubectl", f"--kubeconfig={KUBECONFIG_PATH}", *arguments]
    return Container(topology.CONTROL_PLANES[0]).check_output(*argv, stdin=stdin, timeout=timeout)


def etcdctl(
    container: Container, *arguments: str, stdin: str | None = None, timeout: float = 20.0
) -> str:
    """Run etcdctl on a control plane with its client certificate and return its stdout.

    Raises:
        LabError: The command failed.
    """
    return container.check_output(
        "/usr/local/lib/machines-lab/bin/etcdctl",
        "--endpoints=https://127.0.0.1:2379",
        f"--cacert={_TLS_DIR}/etcd/server-ca.crt",
        f"--cert={_TLS_DIR}/etcd/client.crt",
        f"--key={_TLS_DIR}/etcd/client.key",
        *arguments,
        stdin=stdin,
        timeout=timeout,
    )


def read_etcd_status(server: Container) -> dict[str, Any]:
    """Return the status of the etcd member on this server."""
    output = etcdctl(server, "endpoint", "status", "--write-out=json")
    status: dict[str, Any] = json.loads(output)[0]["Status"]
    return status


def make_etcd_leader(new_leader: Container) -> None:
    """Ask etcd's current leader to hand over to this server."""
    member_id = read_etcd_status(new_leader)["header"]["member_id"]
    for server in map(Container, topology.CONTROL_PLANES):
        status = read_etcd_status(server)
        if status["leader"] == status["header"]["member_id"] != member_id:
            etcdctl(server, "move-leader", f"{member_id:x}")


def check_control_plane_healthy(container: Container, expected_voters: int) -> list[str]:
    """Return the problems of one control plane's API server and etcd member.

    Args:
        container: The control plane to check.
        expected_voters: The number of members that etcd must have.

    Raises:
        LabError: etcd did not return its member list.
    """
    name = container.machine.name
    ready = _query_local_api(container, "/readyz")
    if ready.stdout != "ok":
        return [f"{name}: /readyz returned {ready.stdout[:60]!r} (curl status {ready.returncode})"]
    # After an etcd outage, an API server reports `ok` long before it can read objects again. It has
    # a separate etcd connection for each kind, and an exec reads both a pod and its node.
    for path, expected in API_READ_PROBES.items():
        result = _query_local_api(container, path.format(name=name))
        if expected not in result.stdout:
            url_path = path.format(name=name)
            return [f"{name}: its API does not serve {url_path} (curl status {result.returncode})"]
    members = json.loads(etcdctl(container, "member", "list", "-w", "json"))["members"]
    started = [member for member in members if member.get("name") and not member.get("isLearner")]
    if len(started) != expected_voters or len(members) != expected_voters:
        return [f"{name}: {len(members)} etcd members, {len(started)} of them started voters"]
    return []


def _query_local_api(container: Container, path: str) -> subprocess.CompletedProcess[str]:
    """Request a path from the machine's own API server with curl, and return the result."""
    return container.run(
        [
            *("curl", "-s", "--max-time", "5", "--cacert", f"{_TLS_DIR}/server-ca.crt"),
            *("--cert", f"{_TLS_DIR}/client-kube-apiserver.crt"),
            *("--key", f"{_TLS_DIR}/client-kube-apiserver.key"),
            f"https://127.0.0.1:{topology.API_PORT}{path}",
        ]
    )


def write_config(node: Container, config: str) -> None:
    """Write a node's config.yaml, and the settings that a real RKE2 needs in the lab."""
    node.write_file(CONFIG_PATH, config, mode=0o600)
    (node.root / "etc/rancher/rke2").chmod(0o750)
    if tarballs.is_real_rke2():
        node_settings.write_node_settings(node)


def start_server(server: Container) -> None:
    """Enable and start keepalived and RKE2, without waiting for RKE2."""
    server.check_output("systemctl", "enable", "--now", "keepalived.service")
    server.check_output("systemctl", "enable", "--now", "--no-block", SERVER_UNIT)


def write_keepalived_files(
    server: Container, servers: Sequence[Machine] = topology.CONTROL_PLANES, *, real_pods: bool
) -> None:
    """Write keepalived's configuration and health check script to one of these servers."""
    configuration = render.render_keepalived_conf(server.machine, servers, real_pods=real_pods)
    server.write_file("/etc/keepalived/keepalived.conf", configuration)
    server.write_file(render.CHECK_SCRIPT_PATH, render.render_check_script(), mode=0o755)


def write_rke2_files(
    container: Container, pki: ClusterPki, token: str, encryption_config: str
) -> None:
    """Write the certificates, kubeconfigs and token that the stand-in cannot make itself."""
    machine = container.machine
    files = pki.build_pem_files(machine)
    server_ca = files["server/tls/server-ca.crt"]
    admin = pki.issue_admin_certificate()
    for path, content in files.items():
        mode = 0o600 if path.endswith(".key") else 0o644
        container.write_file(f"{DATA_DIR}/{path}", content, mode=mode)
    kubeconfigs = {
        "server/cred/controller.kubeconfig": "server/tls/client-controller",
        "server/cred/scheduler.kubeconfig": "server/tls/client-scheduler",
    }
    for path, stem in kubeconfigs.items():
        user = type(admin)(files[f"{stem}.crt"], files[f"{stem}.key"])
        container.write_file(
            f"{DATA_DIR}/{path}", render.render_kubeconfig(user, server_ca), mode=0o600
        )
    container.write_file(KUBECONFIG_PATH, render.render_kubeconfig(admin, server_ca), mode=0o600)
    container.write_file(ENCRYPTION_CONFIG_PATH, encryption_config, mode=0o600)
    container.write_file(
        f"{DATA_DIR}/server/token", render.render_node_token(server_ca, token), mode=0o600
    )
    for directory, mode in (
        (f"{DATA_DIR}/server", 0o700),
        (_TLS_DIR, 0o700),
        (f"{_TLS_DIR}/etcd", 0o700),
        (f"{DATA_DIR}/server/cred", 0o700),
        (f"{DATA_DIR}/agent", 0o700),
    ):
        (container.root / directory.lstrip("/")).chmod(mode)
