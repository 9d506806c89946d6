"""Installs each machine's files: the base system and those from the runbook's roles."""

from base64 import b64encode
from collections.abc import Callable
from functools import partial

from rke2_acceptance.lab.components.ceph.kernel import render_proc_netstat
from rke2_acceptance.lab.components.preconditions import bastion as operations
from rke2_acceptance.lab.model import configs, layout
from rke2_acceptance.lab.model.filesystem import FileEntry, FileType
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.model.pki import IssuedCertificate
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.tools import UBUNTU_PROGRAM_PATHS

RKE2_DATA_DIR = "/var/lib/rancher/rke2"
SERVER_TLS_DIR = f"{RKE2_DATA_DIR}/server/tls"
CHECK_SCRIPT_PATH = "/etc/keepalived/check_rke2_api.sh"
KEEPALIVED_CONF_PATH = "/etc/keepalived/keepalived.conf"
RKE2_CONFIG_PATH = "/etc/rancher/rke2/config.yaml"
RKE2_KUBECONFIG_PATH = "/etc/rancher/rke2/rke2.yaml"
KUBECTL_PATH = f"{RKE2_DATA_DIR}/bin/kubectl"

_ETC_PASSWD = """\
root:x:0:0:root:/root:/bin/bash
daemon:x:1:1:daemon:/usr/sbin:/usr/sbin/nologin
nobody:x:65534:65534:nobody:/nonexistent:/usr/sbin/nologin
systemd-network:x:998:998:systemd Network Management:/:/usr/sbin/nologin
sshd:x:107:65534::/run/sshd:/usr/sbin/nologin
ubuntu:x:1000:1000:Ubuntu:/home/ubuntu:/bin/bash
"""
_BASE_MOUNTS = (
    "sysfs /sys sysfs rw,nosuid,nodev,noexec,relatime 0 0",
    "proc /proc proc rw,nosuid,nodev,noexec,relatime 0 0",
    "/dev/sda1 / ext4 rw,relatime,discard,errors=remount-ro 0 0",
    "tmpfs /run tmpfs rw,nosuid,nodev,size=3286124k,nr_inodes=819200,mode=755,inode64 0 0",
)
_CONTAINER_OVERLAY_MOUNT = (
    "overlay /run/k3s/containerd/io.containerd.runtime.v2.task/k8s.io/etcd/rootfs overlay "
    "rw,relatime,lowerdir=/var/lib/rancher/rke2/agent/containerd/1/fs 0 0"
)
_OS_RELEASE = """\
PRETTY_NAME="Ubuntu 24.04.3 LTS"
NAME="Ubuntu"
VERSION_ID="24.04"
VERSION="24.04.3 LTS (Noble Numbat)"
VERSION_CODENAME=noble
ID=ubuntu
ID_LIKE=debian
"""


def provision_base_system(host: Host) -> None:
    """Install the files of a fresh Ubuntu system on the host."""
    files = host.files
    for program, path in UBUNTU_PROGRAM_PATHS.items():
        files.add_binary(path, program)
    for link in ("/bin", "/sbin", "/lib"):
        files.put(link, FileEntry(FileType.LINK, 0o777, target="usr" + link))
    files.put("/usr/bin/sh", FileEntry(FileType.LINK, 0o777, target="dash"))
    files.put("/usr/bin/nc", FileEntry(FileType.LINK, 0o777, target="nc.openbsd"))
    files.put("/dev/null", FileEntry(FileType.DEVICE, 0o666))
    files.add_file("/proc/mounts", lambda: _render_proc_mounts(host), 0o444)
    files.add_file("/etc/passwd", _ETC_PASSWD.encode())
    files.add_file("/etc/group", b"root:x:0:\nsudo:x:27:ubuntu\nnogroup:x:65534:\nubuntu:x:1000:\n")
    files.add_file("/etc/hostname", f"{host.name}\n".encode())
    files.add_file("/etc/machine-id", f"{host.machine_id}\n".encode(), 0o444)
    files.add_file("/proc/sys/kernel/random/boot_id", lambda: host.boot_id.encode() + b"\n", 0o444)
    files.add_file("/etc/os-release", _OS_RELEASE.encode())
    files.add_file("/etc/hosts", f"127.0.0.1 localhost\n127.0.1.1 {host.name}\n".encode())
    files.add_directory("/run/systemd/system", 0o755)
    files.add_directory("/root", 0o700)
    files.add_directory("/tmp", 0o1777)  # noqa: S108 a path on a host of the lab
    files.add_directory("/home/ubuntu", 0o750, "ubuntu")
    files.add_directory("/home/ubuntu/.ssh", 0o700, "ubuntu")
    files.add_file("/home/ubuntu/.bashrc", b"", owner="ubuntu")


def _render_proc_mounts(host: Host) -> bytes:
    """Return the contents of /proc/mounts for the simulated host."""
    overlay = [_CONTAINER_OVERLAY_MOUNT] if host.processes & {"containerd", "etcd"} else []
    return "".join(f"{line}\n" for line in [*_BASE_MOUNTS, *overlay, *host.mounts]).encode()


def provision_hypervisors(world: World) -> None:
    """Install `qm` on the Proxmox nodes."""
    for machine in world.layout.hypervisors:
        world.hosts[machine.name].files.add_binary("/usr/sbin/qm", "qm", size=115)


def provision_netstat_counters(world: World) -> None:
    """Add `/proc/net/netstat` to every host."""
    for host in world.hosts.values():
        host.files.add_file("/proc/net/netstat", partial(render_proc_netstat, world, host), 0o444)


def provision_control_plane(world: World, host: Host, *, bootstrap: bool) -> None:
    """Install the files of the keepalived and rke2-server roles on a control-plane node."""

    def pair(name: str, issue: Callable[[], IssuedCertificate]) -> None:
        files.add_file(f"{SERVER_TLS_DIR}/{name}.crt", lambda: issue().certificate)
        files.add_file(f"{SERVER_TLS_DIR}/{name}.key", lambda: issue().key, 0o600)

    files, pki = host.files, world.pki
    _install_keepalived(world, host)
    _install_rke2(host, configs.render_server_config(_get_server_token(world), bootstrap=bootstrap))
    for directory in ("", "/tls", "/tls/etcd", "/db", "/db/etcd", "/db/snapshots"):
        files.add_directory(f"{RKE2_DATA_DIR}/server{directory}", 0o700)
    files.add_file(
        RKE2_KUBECONFIG_PATH, partial(_render_admin_kubeconfig, world, "127.0.0.1"), 0o600
    )
    files.add_file(f"{RKE2_DATA_DIR}/server/token", f"{_get_server_token(world)}\n".encode(), 0o600)
    files.put(
        f"{RKE2_DATA_DIR}/server/node-token",
        FileEntry(FileType.LINK, 0o777, target=f"{RKE2_DATA_DIR}/server/token"),
    )
    pair("server-ca", lambda: pki.server_ca)
    pair("client-kube-apiserver", pki.issue_apiserver_client_certificate)
    pair("client-admin", pki.issue_admin_certificate)
    for name in ("client", "server-client", "peer-server-client"):
        pair(f"etcd/{name}", partial(pki.issue_etcd_client_certificate, name))
    for name in ("client-ca", "request-header-ca"):
        files.add_file(f"{SERVER_TLS_DIR}/{name}.crt", lambda: pki.client_ca.certificate)
    for name in ("server-ca", "peer-ca"):
        files.add_file(f"{SERVER_TLS_DIR}/etcd/{name}.crt", lambda: pki.etcd_ca.certificate)


def provision_worker(world: World, host: Host) -> None:
    """Install the files of the rke2-agent role on a worker."""
    _install_rke2(host, configs.render_agent_config(_get_server_token(world)))
    host.files.add_file(
        f"{RKE2_DATA_DIR}/agent/kubelet.kubeconfig", b"apiVersion: v1\nkind: Config\n", 0o600
    )


def provision_bastion(world: World) -> None:
    """Install the bastion's kubeconfig and tools from phase E on (runbook, 0 item 9 and E)."""
    if world.phase.has_reached(Phase.E):
        files, content = world.bastion.files, partial(_render_admin_kubeconfig, world, layout.VIP)
        files.add_directory("/home/ubuntu/secrets", 0o700, "ubuntu")
        files.add_file("/home/ubuntu/secrets/rke2-admin-kubeconfig", content, 0o600, "ubuntu")
        operations.provision_bastion(world)


def _render_admin_kubeconfig(world: World, address: str) -> bytes:
    """Return the contents of an admin kubeconfig for the API server at the address."""
    admin = world.pki.issue_admin_certificate(expired=world.admin_expired)
    pems = (world.pki.server_ca.certificate, admin.certificate, admin.key)
    data = (b64encode(pem).decode() for pem in pems)
    return configs.render_kubeconfig(f"https://{address}:6443", *data).encode()


def get_join_secret(world: World) -> str:
    """Return the secret part of the join token, which the workstation's token file holds."""
    return world.seed.derive_hex("token", digits=32)


def _get_server_token(world: World) -> str:
    """Return the simulated RKE2 server token in its full `K10...` format."""
    authority = world.seed.derive_hex("token ca", digits=64)
    return f"K10{authority}::server:{get_join_secret(world)}"


def _install_keepalived(world: World, host: Host) -> None:
    """Add keepalived's binary, configuration, check script and unit file to the host."""
    files = host.files
    peers = [
        machine.address for machine in world.layout.control_planes if machine is not host.machine
    ]
    conf = configs.render_keepalived_conf(host.machine, peers)
    files.add_file(KEEPALIVED_CONF_PATH, conf.encode())
    files.add_file(CHECK_SCRIPT_PATH, configs.CHECK_SCRIPT_TEXT.encode(), 0o755)
    files.add_binary("/usr/sbin/keepalived", "keepalived")
    files.add_file(
        "/usr/lib/systemd/system/keepalived.service", configs.KEEPALIVED_UNIT_FILE.encode()
    )


def _install_rke2(host: Host, config: str) -> None:
    """Add RKE2's binaries, configuration file and unit files to the simulated host."""
    files = host.files
    files.add_directory("/etc/rancher/rke2", 0o750)
    files.add_file(RKE2_CONFIG_PATH, config.encode(), 0o600)
    files.add_binary(KUBECTL_PATH, "kubectl", size=58_720_256)
    for name in ("crictl", "ctr", "containerd", "kubelet"):
        files.add_binary(f"{RKE2_DATA_DIR}/bin/{name}", name)
    files.add_binary("/usr/local/bin/rke2", "rke2", size=104_857_600)
    files.add_binary("/usr/local/bin/rke2-killall.sh", "rke2-killall.sh", size=5_120)
    for part in ("server", "agent"):
        files.add_file(
            f"/usr/local/lib/systemd/system/rke2-{part}.service",
            configs.render_rke2_unit(part).encode(),
        )
