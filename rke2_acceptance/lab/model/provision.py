"""Installs each machine's files: the base system, keepalived, RKE2 and their configuration."""

import hashlib
import posixpath
from base64 import b64encode
from collections.abc import Callable, Sequence
from dataclasses import asdict, replace
from functools import partial

from rke2_acceptance.cluster.inventory.access import Endpoint, Rke2Paths
from rke2_acceptance.cluster.inventory.parts import Cni, Part
from rke2_acceptance.lab.components.ceph.tools import render_proc_netstat
from rke2_acceptance.lab.components.network.bursts import add_counters
from rke2_acceptance.lab.components.nodes import layers, passwd
from rke2_acceptance.lab.components.preconditions import bastion as operations
from rke2_acceptance.lab.components.rancher import system_agent
from rke2_acceptance.lab.components.rolls.certificates import write_certificates
from rke2_acceptance.lab.model import unit_files
from rke2_acceptance.lab.model.filesystem import FileEntry, FileType
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.killall import install_killall
from rke2_acceptance.lab.model.layout import RUNBOOK_KEEPALIVED, Layout, Machine, MachineRole
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.model.pki import IssuedCertificate, Pki
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.tools import UBUNTU_PROGRAM_PATHS

_DEFAULT_SETTINGS = {
    "cluster-cidr": "10.42.0.0/16",
    "service-cidr": "10.43.0.0/16",
    "cluster-domain": "cluster.local",
    "cni": "canal",
    "data-dir": Rke2Paths().data_dir,
    "write-kubeconfig": Rke2Paths().kubeconfig,
}

# Runbook, "keepalived design facts": the local API with certificates, and the supervisor's port.
CHECK_SCRIPT_TEXT = """\
#!/bin/bash
TLS=/var/lib/rancher/rke2/server/tls
curl -sf --max-time 2 --cacert "$TLS/server-ca.crt" \\
  --cert "$TLS/client-kube-apiserver.crt" --key "$TLS/client-kube-apiserver.key" \\
  https://127.0.0.1:6443/readyz >/dev/null || exit 1
timeout 2 bash -c '</dev/tcp/127.0.0.1/9345' 2>/dev/null || exit 1
"""

# What many administrators write: any HTTP response of the local API server counts.
_ORDINARY_CHECK_SCRIPT_TEXT = """\
#!/bin/sh
curl -sk --max-time 2 -o /dev/null https://127.0.0.1:6443/ || exit 1
"""

_KEEPALIVED_UNIT_FILE = """\
[Unit]
Description=Keepalive Daemon (LVS and VRRP)
After=network-online.target
ConditionFileNotEmpty=/etc/keepalived/keepalived.conf

[Service]
Type=notify
EnvironmentFile=-/etc/default/keepalived
ExecStart=/usr/sbin/keepalived --dont-fork $DAEMON_ARGS
ExecReload=/bin/kill -HUP $MAINPID

[Install]
WantedBy=multi-user.target
"""

KEEPALIVED_CONF_PATH = "/etc/keepalived/keepalived.conf"
RKE2_CONFIG_PATH = "/etc/rancher/rke2/config.yaml"

_INSTALLER_PROGRAM = "/usr/lib/lab/install-rke2-release"
INSTALLER_SCRIPT = f"#!/bin/sh\nexec {_INSTALLER_PROGRAM}\n".encode()
_ETC_PASSWD = """\
root:x:0:0:root:/root:/bin/bash
daemon:x:1:1:daemon:/usr/sbin:/usr/sbin/nologin
nobody:x:65534:65534:nobody:/nonexistent:/usr/sbin/nologin
systemd-network:x:998:998:systemd Network Management:/:/usr/sbin/nologin
sshd:x:107:65534::/run/sshd:/usr/sbin/nologin
"""
_KERNEL_PARAMETERS = {
    "vm.overcommit_memory": 1,
    "vm.panic_on_oom": 0,
    "kernel.panic": 10,
    "kernel.panic_on_oops": 1,
}
_BASE_MOUNTS = (
    "sysfs /sys sysfs rw,nosuid,nodev,noexec,relatime 0 0",
    "proc /proc proc rw,nosuid,nodev,noexec,relatime 0 0",
    "/dev/sda1 / ext4 rw,relatime,discard,errors=remount-ro 0 0",
    "tmpfs /run tmpfs rw,nosuid,nodev,size=3286124k,nr_inodes=819200,mode=755,inode64 0 0",
)
_CONTAINER_OVERLAY_MOUNT = (
    "overlay /run/k3s/containerd/io.containerd.runtime.v2.task/k8s.io/etcd/rootfs overlay "
    "rw,relatime,lowerdir={}/agent/containerd/1/fs 0 0"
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


def get_vrrp_priority(layout: Layout, machine: Machine) -> int:
    """Return a server's keepalived priority. Without one in the inventory, earlier servers win."""
    return machine.priority or max(1, 100 - 10 * layout.control_planes.index(machine))


def get_check_script_path(layout: Layout) -> str:
    """Return the path of keepalived's check script."""
    return layout.keepalived.script if layout.keepalived else "/etc/keepalived/check_apiserver.sh"


def _render_check_script(layout: Layout, machine: Machine) -> str:
    """Return keepalived's check script."""
    if layout.keepalived is None:
        return _ORDINARY_CHECK_SCRIPT_TEXT
    return CHECK_SCRIPT_TEXT.replace(Rke2Paths().data_dir, machine.paths.data_dir)


def render_keepalived_conf(
    layout: Layout, machine: Machine, peers: Sequence[str] = (), **changes: object
) -> str:
    """Return a server's keepalived.conf, with `changes` to the cluster's settings.

    Without settings in the inventory it is an ordinary one, with multicast and a password.
    """
    settings = layout.keepalived or replace(RUNBOOK_KEEPALIVED, vrid=80, script_interval=3, fall=2)
    values: dict[str, object] = {
        **asdict(settings),
        "interval": settings.script_interval,
        "priority": get_vrrp_priority(layout, machine),
        "prefix": layout.vip_prefix_length,
        "source": machine.address,
        "script_user": "root",
        **changes,
    }
    user = f"    script_user {values['script_user']}\n" if values["script_user"] else ""
    weight = f"    weight {values['weight']}\n" if "weight" in values else ""
    nopreempt = "    nopreempt\n" if values.get("nopreempt") else ""
    header, script, state = "# Managed by Ansible", "check_rke2_api", "BACKUP"
    others = peers or [other.address for other in layout.api_servers if other is not machine]
    peer_lines = "".join(f"        {peer}\n" for peer in others)
    transport = f"unicast_src_ip {values['source']}\n    unicast_peer {{\n{peer_lines}    }}"
    if layout.keepalived is None:
        header, script = "! Configuration File for keepalived", "check_apiserver"
        state = "MASTER" if machine is layout.api_servers[0] else "BACKUP"
        transport = "authentication {\n        auth_type PASS\n        auth_pass lab-only\n    }"
    return f"""\
{header}
global_defs {{
    router_id {machine.name}
{user}    enable_script_security
}}

vrrp_script {script} {{
    script "{get_check_script_path(layout)}"
    interval {values["interval"]}
    fall {values["fall"]}
    rise {values["rise"]}
{weight}}}

vrrp_instance VI_1 {{
    state {state}
    interface {values["interface"]}
    virtual_router_id {values["vrid"]}
    priority {values["priority"]}
    advert_int {values["advert_int"]}
{nopreempt}    {transport}
    virtual_ipaddress {{
        {layout.vip}/{values["prefix"]}
    }}
    track_script {{
        {script}
    }}
}}
"""


def get_rke2_settings(layout: Layout, machine: Machine) -> dict[str, str | bool | list[str]]:
    """Return the contents of a node's config.yaml, without the token and without defaults."""
    is_site = layout.has(Part.RUNBOOK_SITE)
    settings: dict[str, str | bool | list[str]] = {}
    if machine is not layout.bootstrap_server:
        settings["server"] = f"https://{layout.join_endpoint}"
    if machine.role is MachineRole.CONTROL_PLANE:
        taint = None if is_site else layout.server_taint
        settings |= {
            "tls-san": list(layout.tls_san),
            "cluster-cidr": ",".join(filter(None, (layout.pod_cidr, layout.pod_cidr_v6))),
            "service-cidr": ",".join(filter(None, (layout.service_cidr, layout.service_cidr_v6))),
            "cluster-domain": layout.domain,
            "cni": "none" if is_site or layout.cni is Cni.OTHER else layout.cni.value,
            "write-kubeconfig": machine.paths.kubeconfig,
            "disable-etcd": not machine.has_etcd,
            "disable-apiserver": not machine.has_api_server,
            "disable-controller-manager": not machine.has_api_server,
            "disable-scheduler": not machine.has_api_server,
            "disable-kube-proxy": not layout.has(Part.KUBE_PROXY),
            "disable": [] if layout.has(Part.METRICS_SERVER) else ["rke2-metrics-server"],
            "node-taint": ["{}={}:{}".format(*taint)] if taint else [],
        }
    elif label := machine.label or layout.worker_label:
        settings["node-label"] = ["=".join(label)]
    settings |= {
        "node-ip": ",".join(machine.ip_addresses) if machine.other_addresses else "",
        "data-dir": machine.paths.data_dir,
        "profile": "cis" if layout.cis_profile else "",
    }
    if layout.has(Part.RANCHER_PROVISIONED):
        system_agent.add_settings(settings, machine)
    # The runbook's template states the ranges even if they are the defaults.
    stated = ("cluster-cidr", "service-cidr") if is_site else ()
    return {
        key: value
        for key, value in settings.items()
        if value and (key in stated or value != _DEFAULT_SETTINGS.get(key))
    }


def _render_rke2_config(layout: Layout, machine: Machine, token: str) -> str:
    """Return a node's /etc/rancher/rke2/config.yaml."""
    lines = ["# Managed by Ansible"] if layout.has(Part.RUNBOOK_SITE) else []
    lines.append(f"token: {token}")
    for key, value in get_rke2_settings(layout, machine).items():
        if isinstance(value, list):
            lines += [f"{key}:", *(f"  - {item}" for item in value)]
        else:
            lines.append(f"{key}: {'true' if value is True else value}")
    return "\n".join([*lines, ""])


def _render_kubeconfig(server_url: str, ca_certificate: str, certificate: str, key: str) -> str:
    """Return an admin kubeconfig. The certificates and the key must be base64-encoded."""
    return f"""\
apiVersion: v1
clusters:
- cluster:
    certificate-authority-data: {ca_certificate}
    server: {server_url}
  name: default
contexts:
- context:
    cluster: default
    user: default
  name: default
current-context: default
kind: Config
users:
- name: default
  user:
    client-certificate-data: {certificate}
    client-key-data: {key}
"""


def _render_pss(layout: Layout) -> bytes:
    """Return rke2-pss.yaml, the Pod Security configuration that RKE2 writes at every start."""
    level, exempt = "privileged", ""
    if layout.cis_profile:
        level, exempt = "restricted", "kube-system, compliance-operator-system, tigera-operator"
    return f"""\
apiVersion: apiserver.config.k8s.io/v1
kind: AdmissionConfiguration
plugins:
- name: PodSecurity
  configuration:
    apiVersion: pod-security.admission.config.k8s.io/v1beta1
    kind: PodSecurityConfiguration
    defaults:
      enforce: "{level}"
      enforce-version: "latest"
    exemptions:
      usernames: []
      runtimeClasses: []
      namespaces: [{exempt}]
""".encode()


def provision_base_system(host: Host) -> None:
    """Install the files of a fresh Ubuntu system on the host."""
    files, user, home = host.files, host.machine.user, host.machine.home
    for program, path in UBUNTU_PROGRAM_PATHS.items():
        if program != "sudo" or host.machine.sudo:
            files.add_binary(path, program)
    for link in ("/bin", "/sbin", "/lib"):
        files.put(link, FileEntry(FileType.LINK, 0o777, target="usr" + link))
    files.put("/usr/bin/sh", FileEntry(FileType.LINK, 0o777, target="dash"))
    files.put("/usr/bin/nc", FileEntry(FileType.LINK, 0o777, target="nc.openbsd"))
    files.put("/dev/null", FileEntry(FileType.DEVICE, 0o666))
    files.add_file("/proc/mounts", lambda: _render_proc_mounts(host), 0o444)
    accounts, groups = _ETC_PASSWD, f"root:x:0:\nsudo:x:27:{user}\nnogroup:x:65534:\n"
    if user != "root":
        accounts += f"{user}:x:1000:1000:{user.title()}:{home}:/bin/bash\n"
        groups += f"{user}:x:1000:\n"
    files.add_file("/etc/passwd", accounts.encode())
    files.add_file("/etc/group", groups.encode())
    files.add_file("/etc/hostname", f"{host.name}\n".encode())
    files.add_file("/etc/machine-id", f"{host.machine_id}\n".encode(), 0o444)
    files.add_file("/proc/sys/kernel/random/boot_id", lambda: host.boot_id.encode() + b"\n", 0o444)
    for name in _KERNEL_PARAMETERS:
        files.add_file(f"/proc/sys/{name.replace('.', '/')}", b"0\n")
    files.add_file("/etc/os-release", _OS_RELEASE.encode())
    files.add_file("/etc/hosts", f"127.0.0.1 localhost\n127.0.1.1 {host.name}\n".encode())
    files.add_file("/sys/fs/cgroup/cgroup.controllers", b"cpuset cpu io memory pids\n", 0o444)
    files.add_directory("/run/systemd/system", 0o755)
    files.add_directory("/tmp", 0o1777)  # noqa: S108 a path on a host of the lab
    files.add_directory(home, 0o750, user)
    files.add_directory("/root", 0o700)
    files.add_directory(f"{home}/.ssh", 0o700, user)
    files.add_file(f"{home}/.bashrc", b"", owner=user)


def _render_proc_mounts(host: Host) -> bytes:
    """Return the contents of /proc/mounts for the simulated host."""
    has_containers = host.processes & {"containerd", "etcd"}
    overlay = [_CONTAINER_OVERLAY_MOUNT.format(host.data_dir)] if has_containers else []
    return "".join(f"{line}\n" for line in [*_BASE_MOUNTS, *overlay, *host.mounts]).encode()


def provision_hypervisors(world: World) -> None:
    """Install `qm` on the Proxmox nodes."""
    for machine in world.layout.hypervisors:
        world.hosts[machine.name].files.add_binary("/usr/sbin/qm", "qm", size=115)


def provision_netstat_counters(world: World) -> None:
    """Add the kernel's network counters and its forwarding settings to every host."""
    for host in world.hosts.values():
        add_counters(world, host)
        host.files.add_file("/proc/net/netstat", partial(render_proc_netstat, world, host), 0o444)
        for setting in ("ipv4/ip_forward", "ipv6/conf/all/forwarding"):
            render = partial(world.pod_network.render_forwarding, host.name)
            host.files.add_file(f"/proc/sys/net/{setting}", render)


def provision_control_plane(world: World, host: Host, pki: Pki | None = None) -> None:
    """Install the files of an RKE2 server. Another `pki` makes it a server of another cluster."""

    def pair(name: str, issue: Callable[[], IssuedCertificate]) -> None:
        files.add_file(f"{tls_dir}/{name}.crt", lambda: issue().certificate)
        files.add_file(f"{tls_dir}/{name}.key", lambda: issue().key, 0o600)

    files, issuer, server_dir = host.files, pki or world.pki, f"{host.data_dir}/server"
    tls_dir = f"{server_dir}/tls"
    _install_rke2(world, host, issuer, "server")
    database = ("/db", "/db/etcd", "/db/snapshots") if host.machine.has_etcd else ()
    for directory in ("", "/tls", "/tls/etcd", *database):
        files.add_directory(f"{server_dir}{directory}", 0o700)
    kubeconfig = partial(render_admin_kubeconfig, world, issuer, Endpoint("127.0.0.1"))
    files.add_file(host.machine.paths.kubeconfig, kubeconfig, 0o600)
    files.add_file(f"{server_dir}/token", f"{_get_server_token(world)}\n".encode(), 0o600)
    files.put(
        f"{server_dir}/node-token", FileEntry(FileType.LINK, 0o777, target=f"{server_dir}/token")
    )
    passwd.provision(world, host)
    pair("server-ca", lambda: issuer.server_ca)
    pair("client-kube-apiserver", issuer.issue_apiserver_client_certificate)
    pair("client-admin", issuer.issue_admin_certificate)
    for name in ("client", "server-client", "peer-server-client"):
        pair(f"etcd/{name}", partial(issuer.issue_etcd_client_certificate, name))
    for name in ("client-ca", "request-header-ca"):
        files.add_file(f"{tls_dir}/{name}.crt", lambda: issuer.client_ca.certificate)
    for name in ("server-ca", "peer-ca"):
        files.add_file(f"{tls_dir}/etcd/{name}.crt", lambda: issuer.etcd_ca.certificate)
    files.add_file("/etc/rancher/rke2/rke2-pss.yaml", _render_pss(world.layout), 0o600)
    write_certificates(world, host)


def provision_worker(world: World, host: Host) -> None:
    """Install the files of an RKE2 agent."""
    _install_rke2(world, host, world.pki, "agent")
    host.files.add_file(
        f"{host.data_dir}/agent/kubelet.kubeconfig", b"apiVersion: v1\nkind: Config\n", 0o600
    )
    write_certificates(world, host)


def provision_bastion(world: World) -> None:
    """Install the admin host's kubeconfig and tools from phase E on (runbook, 0 item 9 and E)."""
    if not world.phase.has_reached(Phase.E):
        return
    layout, files, user = world.layout, world.bastion.files, world.bastion.machine.user
    if (path := layout.get_operations_path("kubeconfig")) and not files.exists(path):
        if not files.exists(directory := posixpath.dirname(path)):
            files.add_directory(directory, 0o700, user)
        content = partial(render_admin_kubeconfig, world, world.pki, layout.api_endpoint)
        files.add_file(path, content, 0o600, user)
    operations.install_tools(world)
    if layout.has(Part.RUNBOOK_SITE):
        operations.provision_checkout(world)


def render_admin_kubeconfig(world: World, pki: Pki, endpoint: Endpoint) -> bytes:
    """Return the contents of an admin kubeconfig for the API at the endpoint."""
    admin = pki.issue_admin_certificate(expired=world.admin_expired)
    pems = (pki.server_ca.certificate, admin.certificate, admin.key)
    data = (b64encode(pem).decode() for pem in pems)
    return _render_kubeconfig(f"https://{endpoint}", *data).encode()


def get_join_secret(world: World) -> str:
    """Return the secret part of the join token, which the workstation's token file holds."""
    return world.seed.join_secret


def _get_server_token(world: World) -> str:
    """Return the simulated RKE2 server token in its full `K10...` format."""
    authority = hashlib.sha256(world.pki.server_ca.certificate).hexdigest()
    return f"K10{authority}::server:{get_join_secret(world)}"


def provision_keepalived(world: World, host: Host) -> None:
    """Add keepalived's binary, configuration, check script and unit file to the host."""
    files, layout = host.files, world.layout
    conf = render_keepalived_conf(layout, host.machine)
    files.add_file(KEEPALIVED_CONF_PATH, conf.encode())
    script = _render_check_script(layout, host.machine)
    files.add_file(get_check_script_path(layout), script.encode(), 0o755)
    files.add_binary("/usr/sbin/keepalived", "keepalived")
    files.add_file("/usr/lib/systemd/system/keepalived.service", _KEEPALIVED_UNIT_FILE.encode())


def list_installed_roles(host: Host, role: str) -> tuple[str, ...]:
    """Return the roles whose units a node has. The tarball has both, but each RPM only one."""
    return (role,) if host.machine.paths.prefix == "/usr" else ("server", "agent")


def _write_kernel_parameters(world: World, host: Host) -> None:
    """Set the parameters that the kubelet wants. Only the CIS profile needs them before it runs."""
    for name, value in _KERNEL_PARAMETERS.items():
        host.files.add_file(f"/proc/sys/{name.replace('.', '/')}", f"{value}\n".encode())
    if world.layout.cis_profile:
        lines = "".join(f"{name}={value}\n" for name, value in _KERNEL_PARAMETERS.items())
        host.files.add_file("/etc/sysctl.d/60-rke2-cis.conf", lines.encode())


def _add_etcd_account(host: Host) -> None:
    """Add the user and the group that the CIS profile requires on a server."""
    entries = {"passwd": b"etcd:x:997:997::/home/etcd:/sbin/nologin\n", "group": b"etcd:x:997:\n"}
    for database, entry in entries.items():
        content = host.files.read(f"/etc/{database}")
        if entry not in content:
            host.files.add_file(f"/etc/{database}", content + entry)


def _install_rke2(world: World, host: Host, pki: Pki, role: str) -> None:
    """Add RKE2's binaries, configuration file and unit files to the simulated host."""
    files, machine, prefix = host.files, host.machine, host.machine.paths.prefix
    files.add_directory("/etc/rancher/rke2", 0o750)
    token = _get_server_token(world)
    if world.layout.has(Part.RANCHER_PROVISIONED):
        system_agent.install(world, host, get_rke2_settings(world.layout, machine), token)
    else:
        config = _render_rke2_config(world.layout, machine, token)
        files.add_file(RKE2_CONFIG_PATH, config.encode(), 0o600)
    _write_kernel_parameters(world, host)
    if world.layout.cis_profile and role == "server":
        _add_etcd_account(host)
    layers.extract_runtime(world, host)
    layers.write_manifests(world, host)
    layers.link_process(host)
    files.add_binary(_INSTALLER_PROGRAM, "install-rke2-release")
    files.add_file(f"{machine.home}/install.sh", INSTALLER_SCRIPT, 0o755, machine.user)
    files.add_file(f"{host.data_dir}/agent/server-ca.crt", lambda: pki.server_ca.certificate, 0o600)
    files.add_file(f"{host.data_dir}/agent/client-ca.crt", lambda: pki.client_ca.certificate, 0o600)
    layers.add_binary(host)
    install_killall(host, prefix)
    for installed in list_installed_roles(host, role):
        unit_files.install_unit(world.layout, host, installed)
