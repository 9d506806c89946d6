"""The files each machine has: the base system, and what the runbook's roles put on it."""

from base64 import b64encode
from collections.abc import Callable
from functools import partial

from rke2_acceptance.lab.model import configs, layout
from rke2_acceptance.lab.model.filesystem import Entry, Kind
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.model.pki import Issued
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.subjects.ceph.kernel import netstat
from rke2_acceptance.lab.subjects.preconditions import bastion as operations
from rke2_acceptance.lab.tools import PROGRAMS

RKE2 = "/var/lib/rancher/rke2"
TLS = f"{RKE2}/server/tls"
CHECK_SCRIPT = "/etc/keepalived/check_rke2_api.sh"
KEEPALIVED_CONF = "/etc/keepalived/keepalived.conf"
CONFIG = "/etc/rancher/rke2/config.yaml"
KUBECONFIG = "/etc/rancher/rke2/rke2.yaml"
KUBECTL = f"{RKE2}/bin/kubectl"

_ACCOUNTS = """\
root:x:0:0:root:/root:/bin/bash
daemon:x:1:1:daemon:/usr/sbin:/usr/sbin/nologin
nobody:x:65534:65534:nobody:/nonexistent:/usr/sbin/nologin
systemd-network:x:998:998:systemd Network Management:/:/usr/sbin/nologin
sshd:x:107:65534::/run/sshd:/usr/sbin/nologin
ubuntu:x:1000:1000:Ubuntu:/home/ubuntu:/bin/bash
"""
_MOUNTS = (
    "sysfs /sys sysfs rw,nosuid,nodev,noexec,relatime 0 0",
    "proc /proc proc rw,nosuid,nodev,noexec,relatime 0 0",
    "/dev/sda1 / ext4 rw,relatime,discard,errors=remount-ro 0 0",
    "tmpfs /run tmpfs rw,nosuid,nodev,size=3286124k,nr_inodes=819200,mode=755,inode64 0 0",
)
_OVERLAY = (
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


def system(host: Host) -> None:
    """A fresh Ubuntu machine."""
    files = host.files
    for program, path in PROGRAMS.items():
        files.binary(path, program)
    for link in ("/bin", "/sbin", "/lib"):
        files.put(link, Entry(Kind.LINK, 0o777, target="usr" + link))
    files.put("/usr/bin/sh", Entry(Kind.LINK, 0o777, target="dash"))
    files.put("/usr/bin/nc", Entry(Kind.LINK, 0o777, target="nc.openbsd"))
    files.put("/dev/null", Entry(Kind.DEVICE, 0o666))
    files.file("/proc/mounts", lambda: _mounts(host), 0o444)
    files.file("/etc/passwd", _ACCOUNTS.encode())
    files.file("/etc/group", b"root:x:0:\nsudo:x:27:ubuntu\nnogroup:x:65534:\nubuntu:x:1000:\n")
    files.file("/etc/hostname", f"{host.name}\n".encode())
    files.file("/etc/machine-id", f"{host.machine_id}\n".encode(), 0o444)
    files.file("/proc/sys/kernel/random/boot_id", lambda: host.boot_id.encode() + b"\n", 0o444)
    files.file("/etc/os-release", _OS_RELEASE.encode())
    files.file("/etc/hosts", f"127.0.0.1 localhost\n127.0.1.1 {host.name}\n".encode())
    files.folder("/run/systemd/system", 0o755)
    files.folder("/root", 0o700)
    files.folder("/tmp", 0o1777)  # noqa: S108 a path on a host of the lab
    files.folder("/home/ubuntu", 0o750, "ubuntu")
    files.folder("/home/ubuntu/.ssh", 0o700, "ubuntu")
    files.file("/home/ubuntu/.bashrc", b"", owner="ubuntu")


def _mounts(host: Host) -> bytes:
    overlay = [_OVERLAY] if host.processes & {"containerd", "etcd"} else []
    return "".join(f"{line}\n" for line in [*_MOUNTS, *overlay, *host.mounts]).encode()


def hypervisors(world: World) -> None:
    """What a Proxmox node has beyond an Ubuntu machine, as far as it is asked."""
    for machine in world.layout.hypervisors:
        world.hosts[machine.name].files.binary("/usr/sbin/qm", "qm", size=115)


def counters(world: World) -> None:
    """What each machine's kernel counts."""
    for host in world.hosts.values():
        host.files.file("/proc/net/netstat", partial(netstat, world, host), 0o444)


def control_plane(world: World, host: Host, *, bootstrap: bool) -> None:
    """What the roles keepalived and rke2-server leave on a control plane."""

    def pair(name: str, issue: Callable[[], Issued]) -> None:
        files.file(f"{TLS}/{name}.crt", lambda: issue().certificate)
        files.file(f"{TLS}/{name}.key", lambda: issue().key, 0o600)

    files, pki = host.files, world.pki
    _keepalived(world, host)
    _distribution(host, configs.server(_token(world), bootstrap=bootstrap))
    for folder in ("", "/tls", "/tls/etcd", "/db", "/db/etcd", "/db/snapshots"):
        files.folder(f"{RKE2}/server{folder}", 0o700)
    files.file(KUBECONFIG, partial(_kubeconfig, world, "127.0.0.1"), 0o600)
    files.file(f"{RKE2}/server/token", f"{_token(world)}\n".encode(), 0o600)
    files.put(f"{RKE2}/server/node-token", Entry(Kind.LINK, 0o777, target=f"{RKE2}/server/token"))
    pair("server-ca", lambda: pki.server_ca)
    pair("client-kube-apiserver", pki.kube_apiserver)
    pair("client-admin", pki.admin)
    for name in ("client", "server-client", "peer-server-client"):
        pair(f"etcd/{name}", partial(pki.etcd_client, name))
    for name in ("client-ca", "request-header-ca"):
        files.file(f"{TLS}/{name}.crt", lambda: pki.client_ca.certificate)
    for name in ("server-ca", "peer-ca"):
        files.file(f"{TLS}/etcd/{name}.crt", lambda: pki.etcd_ca.certificate)


def worker(world: World, host: Host) -> None:
    """What the role rke2-agent leaves on a worker."""
    _distribution(host, configs.agent(_token(world)))
    host.files.file(f"{RKE2}/agent/kubelet.kubeconfig", b"apiVersion: v1\nkind: Config\n", 0o600)


def bastion(world: World) -> None:
    """What ops01 has by that phase (runbook, 0 item 9 and phase E)."""
    if world.phase.reached(Phase.E):
        files, content = world.bastion.files, partial(_kubeconfig, world, layout.VIP)
        files.folder("/home/ubuntu/secrets", 0o700, "ubuntu")
        files.file("/home/ubuntu/secrets/rke2-admin-kubeconfig", content, 0o600, "ubuntu")
        operations.provision(world)


def _kubeconfig(world: World, address: str) -> bytes:
    admin = world.pki.admin(expired=world.admin_expired)
    pems = (world.pki.server_ca.certificate, admin.certificate, admin.key)
    data = (b64encode(pem).decode() for pem in pems)
    return configs.kubeconfig(f"https://{address}:6443", *data).encode()


def join_secret(world: World) -> str:
    """What a joining node must know; the controller's token file holds just this."""
    return world.seed.hex("token", digits=32)


def _token(world: World) -> str:
    authority = world.seed.hex("token ca", digits=64)
    return f"K10{authority}::server:{join_secret(world)}"


def _keepalived(world: World, host: Host) -> None:
    files = host.files
    peers = [each.address for each in world.layout.control_planes if each is not host.machine]
    conf = configs.keepalived(host.machine, peers)
    files.file(KEEPALIVED_CONF, conf.encode())
    files.file(CHECK_SCRIPT, configs.CHECK_SCRIPT.encode(), 0o755)
    files.binary("/usr/sbin/keepalived", "keepalived")
    files.file("/usr/lib/systemd/system/keepalived.service", configs.KEEPALIVED_UNIT.encode())


def _distribution(host: Host, config: str) -> None:
    files = host.files
    files.folder("/etc/rancher/rke2", 0o750)
    files.file(CONFIG, config.encode(), 0o600)
    files.binary(KUBECTL, "kubectl", size=58_720_256)
    for name in ("crictl", "ctr", "containerd", "kubelet"):
        files.binary(f"{RKE2}/bin/{name}", name)
    files.binary("/usr/local/bin/rke2", "rke2", size=104_857_600)
    files.binary("/usr/local/bin/rke2-killall.sh", "rke2-killall.sh", size=5_120)
    for part in ("server", "agent"):
        files.file(
            f"/usr/local/lib/systemd/system/rke2-{part}.service", configs.rke2_unit(part).encode()
        )
