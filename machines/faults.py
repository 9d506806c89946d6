"""The faults of the control planes, and the list of all faults of the lab."""

import json
from pathlib import Path
from typing import Final

from machines import (
    ceph_faults,
    cluster,
    dirs,
    encryption_faults,
    gateway_plan_faults,
    lab,
    mounts,
    precondition_faults,
    render,
    ssh_keys,
    topology,
    worker_faults,
)
from machines.console import print_line
from machines.container import Container
from machines.errors import LabError
from machines.fault import Fault
from machines.pods.faults import POD_FAULTS

_SETTLE_TIMEOUT_SECONDS: Final = 90.0
_FIRST_SERVER, _SECOND_SERVER, _THIRD_SERVER = (
    Container(machine) for machine in topology.CONTROL_PLANES
)
_BASTION: Final = Container(topology.BASTION)
_ETCD_UNIT: Final = "rke2-container@etcd.service"
_HOST_KEY_PATH: Final = "/etc/ssh/ssh_host_ed25519_key"
_LEARNER_PEER_URL: Final = f"https://{topology.WORKERS[0].address}:2380"
_KIB: Final = 1024


def get_fault(name: str) -> Fault:
    """Return the fault with this name.

    Raises:
        LabError: No fault has this name.
    """
    for fault in FAULTS_OF_BOTH_MODES:
        if fault.name == name:
            return fault
    raise LabError(
        f"no fault is called {name!r}; there are "
        f"{', '.join(candidate.name for candidate in FAULTS_OF_BOTH_MODES)}"
    )


def _kill_keepalived() -> None:
    """Kill keepalived on the first server, and wait until two servers hold the VIP."""
    # Stop it first, or its child would notice that the parent died and remove the address.
    for signal in ("SIGSTOP", "SIGKILL"):
        _FIRST_SERVER.check_output("systemctl", "kill", f"--signal={signal}", "keepalived.service")
    _FIRST_SERVER.wait_until(
        "second VIP holder",
        lambda: len(cluster.list_vip_holders()) > 1,
        timeout=_SETTLE_TIMEOUT_SECONDS,
    )


def _delete_vip() -> None:
    """Freeze keepalived on all servers and delete the VIP, so that no server holds it."""
    # A running keepalived restores a deleted address within a second, or its peers take it over.
    for container in (_FIRST_SERVER, _SECOND_SERVER, _THIRD_SERVER):
        container.check_output("systemctl", "kill", "--signal=SIGSTOP", "keepalived.service")
    _FIRST_SERVER.check_output("ip", "addr", "del", str(topology.VIP), "dev", "eth0")


def _restart_keepalived(_: str) -> None:
    """Restart keepalived on all servers, and wait until the first one holds the VIP."""
    for container in (_FIRST_SERVER, _SECOND_SERVER, _THIRD_SERVER):
        container.run(["systemctl", "kill", "--signal=SIGKILL", "keepalived.service"])
        container.check_output("systemctl", "restart", "keepalived.service")
    cluster.wait_for_vip_holder(topology.CONTROL_PLANES[0])


def _stop_etcd() -> None:
    """Kill etcd on the third server, and prevent it from being restarted."""
    # Mask the unit too, or the kubelet would restart the container within two seconds.
    _THIRD_SERVER.check_output("systemctl", "mask", "--runtime", _ETCD_UNIT)
    _THIRD_SERVER.check_output("systemctl", "kill", "--signal=SIGKILL", _ETCD_UNIT)
    # The kubelet clears the failure before it tries to start the container again.
    dead = {"failed", "inactive"}
    _THIRD_SERVER.wait_until(
        "dead etcd",
        lambda: cluster.get_unit_state(_THIRD_SERVER, _ETCD_UNIT) in dead,
        timeout=_SETTLE_TIMEOUT_SECONDS,
    )


def _start_etcd(_: str) -> None:
    """Let etcd restart on the third server, and wait until the cluster is healthy."""
    _THIRD_SERVER.check_output("systemctl", "unmask", "--runtime", _ETCD_UNIT)
    _THIRD_SERVER.wait_until(
        "healthy control planes",
        lambda: not cluster.check_cluster_healthy(topology.CONTROL_PLANES),
        timeout=_SETTLE_TIMEOUT_SECONDS,
        journal_unit="rke2-server.service",
    )


def _add_learner() -> None:
    """Add an extra member to etcd as a non-voting learner."""
    cluster.etcdctl(
        _FIRST_SERVER, "member", "add", "extra", "--learner", f"--peer-urls={_LEARNER_PEER_URL}"
    )


def _remove_learner(_: str) -> None:
    """Remove the extra learner member from etcd, if it exists."""
    members = json.loads(cluster.etcdctl(_FIRST_SERVER, "member", "list", "-w", "json"))["members"]
    for member in members:
        if _LEARNER_PEER_URL in member["peerURLs"]:
            cluster.etcdctl(_FIRST_SERVER, "member", "remove", f"{member['ID']:x}")


def _stop_sshd() -> None:
    """Stop the SSH daemon on the second server."""
    _SECOND_SERVER.check_output("systemctl", "stop", "ssh.service")


def _start_sshd(_: str) -> None:
    """Start the SSH daemon on the second server."""
    _SECOND_SERVER.check_output("systemctl", "start", "ssh.service")


def _exhaust_ssh_limit() -> None:
    """Make the bastion drop every new SSH connection, as if its rate limit were reached."""
    _BASTION.check_output("nft", "insert", "rule", "inet", "bastion", "new_ssh", "counter", "drop")


def _reset_ssh_limit(_: str) -> None:
    """Reload the bastion's nftables configuration, which resets its SSH rate limit."""
    _BASTION.check_output("nft", "-f", "/etc/nftables.conf")


def _change_host_key() -> None:
    """Replace the second server's SSH host key with a newly generated one."""
    _install_host_key(ssh_keys.generate_ssh_key().private)


def _install_host_key(key: str) -> None:
    """Install a private SSH host key on the second server, and restart its SSH daemon."""
    _SECOND_SERVER.write_file(_HOST_KEY_PATH, key, mode=0o600)
    _SECOND_SERVER.check_output("systemctl", "restart", "ssh.service")


def _expire_kubeconfig() -> None:
    """Give the first server an admin kubeconfig whose client certificate has expired."""
    expired = lab.LabState.load().client_authority.issue(
        "system:admin", groups=["system:masters"], expired=True
    )
    server_ca = _FIRST_SERVER.read_file(f"{cluster.DATA_DIR}/server/tls/server-ca.crt")
    _install_kubeconfig(render.render_kubeconfig(expired, server_ca))


def _install_kubeconfig(content: str) -> None:
    """Overwrite the admin kubeconfig on the first server."""
    _FIRST_SERVER.write_file(cluster.KUBECONFIG_PATH, content, mode=0o600)


def get_small_disk_path() -> Path:
    """Return the mount point that the workstation's disk faults use."""
    return dirs.get_state_dir() / "tiny-reports"


def _mount_small_disk(size_bytes: int) -> None:
    """Mount a tmpfs of that size for the reports, and print the option that selects it."""
    mounts.mount_tmpfs(get_small_disk_path(), size_bytes)
    print_line(f"use it with --reports={get_small_disk_path()}")


def _unmount_small_disk(_: str) -> None:
    """Unmount the small tmpfs that simulates a full disk for the reports."""
    mounts.unmount_below(get_small_disk_path())


FAULTS: Final = (
    Fault(
        "keepalived-killed",
        "keepalived gets SIGKILL on the VIP holder, which keeps the VIP while a second node "
        "takes it",
        _kill_keepalived,
        _restart_keepalived,
    ),
    Fault(
        "vip-deleted",
        "the VIP is deleted from its owner while every keepalived is frozen: nobody holds it",
        _delete_vip,
        _restart_keepalived,
    ),
    Fault(
        "etcd-member-stopped",
        f"etcd of {_THIRD_SERVER.machine.name} is stopped and does not restart",
        _stop_etcd,
        _start_etcd,
    ),
    Fault(
        "etcd-learner",
        "a learner was added to the etcd cluster and never started",
        _add_learner,
        _remove_learner,
    ),
    Fault("sshd-stopped", f"{_SECOND_SERVER.machine.name} refuses SSH", _stop_sshd, _start_sshd),
    Fault(
        "bastion-rate-limited",
        "the bastion's firewall drops every new SSH connection from the WAN",
        _exhaust_ssh_limit,
        _reset_ssh_limit,
    ),
    Fault(
        "host-key-changed",
        f"{_SECOND_SERVER.machine.name} presents a host key that is not in known_hosts",
        _change_host_key,
        _install_host_key,
        lambda: _SECOND_SERVER.read_file(_HOST_KEY_PATH),
    ),
    Fault(
        "kubeconfig-expired",
        f"the client certificate in {_FIRST_SERVER.machine.name}'s rke2.yaml expired yesterday",
        _expire_kubeconfig,
        _install_kubeconfig,
        lambda: _FIRST_SERVER.read_file(cluster.KUBECONFIG_PATH),
    ),
    Fault(
        "controller-disk-full",
        "the reports directory is on a disk that is too small to start a run",
        lambda: _mount_small_disk(256 * _KIB),
        _unmount_small_disk,
    ),
    Fault(
        "controller-disk-fills",
        "the reports directory is on a disk that fills up during a run",
        lambda: _mount_small_disk(352 * _KIB),
        _unmount_small_disk,
    ),
    *precondition_faults.FAULTS,
    *encryption_faults.FAULTS,
    # These come first because some worker faults fail a drill that phase F depends on.
    *gateway_plan_faults.FAULTS,
    *worker_faults.FAULTS,
    *ceph_faults.FAULTS,
)
FAULTS_OF_BOTH_MODES: Final = (*FAULTS, *POD_FAULTS)
