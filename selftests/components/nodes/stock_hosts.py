"""The answers of freshly installed hosts to the query of facts, modelled on their defaults."""

import json

from rke2_acceptance.components.nodes.setting_values import reduce_settings
from rke2_acceptance.components.nodes.start_rules.host import Host
from rke2_acceptance.components.nodes.start_rules.host_facts import HostFacts
from rke2_acceptance.procedures.rolls.version import Rke2Version
from selftests.operations.rolls.test_skips import CLUSTER

SERVER = CLUSTER.control_planes[0]
AGENT = CLUSTER.workers[0]
DATA_DIR = "/var/lib/rancher/rke2"
CONTROLLERS = "/sys/fs/cgroup/cgroup.controllers"
APPARMOR = "/sys/module/apparmor/parameters/enabled"
MODULE_INDEX = "/lib/modules/6.8.0-60-generic/modules.dep"
NETFILTER_MODULES = ("br_netfilter", "nft_compat", "xt_comment", "ip_set")
NOW = 1_800_000_000
# The second file is a symbolic link to the first.
_MAIN_SYSCTL_FILES = ("/etc/sysctl.conf", "/etc/sysctl.d/99-sysctl.conf")
_SLES_SYSCTL_FILES = (
    "/etc/sysctl.conf",
    "/usr/lib/sysctl.d/99-sysctl.conf",
    "/etc/sysctl.d/70-yast.conf",
)
_UNITS = ("rke2-server", "rke2-agent", "firewalld", "NetworkManager", "nm-cloud-setup")
_STATES = {
    "missing": ("not-found", "inactive", "dead", ""),
    "installed": ("loaded", "inactive", "dead", "disabled"),
    "enabled": ("loaded", "inactive", "dead", "enabled"),
    "starting": ("loaded", "activating", "start", "enabled"),
    "running": ("loaded", "active", "running", "enabled"),
}


def units(**states):
    """Return what `systemctl show` prints. An underscore in a unit's name stands for a dash."""
    template = "Id={}.service\nLoadState={}\nActiveState={}\nSubState={}\nUnitFileState={}\n"
    return "\n".join(
        template.format(name, *_STATES[states.get(name.replace("-", "_"), "missing")])
        for name in _UNITS
    )


def addresses(**devices):
    """Return what `ip -j addr` prints for these devices, after the loopback interface."""
    loopback = {"local": "127.0.0.1", "prefixlen": 8, "scope": "host"}
    link_local = {"local": "fe80::1", "prefixlen": 64, "scope": "link"}
    links = [{"ifname": "lo", "addr_info": [loopback]}]
    for name, texts in devices.items():
        parts = (text.split("/") for text in texts.split())
        entries = [{"local": ip, "prefixlen": int(size), "scope": "global"} for ip, size in parts]
        links.append({"ifname": name, "addr_info": [link_local, {}, *entries]})
    return json.dumps(links)


def routes(*rows):
    """Return what `ip -j route` prints for rows of a destination, a device and a metric."""
    keys = ("dst", "dev", "metric")
    return json.dumps([dict(zip(keys, row, strict=False)) for row in rows])


def memory(mebibytes):
    return f"MemTotal:        {mebibytes * 1024} kB"


UBUNTU = {
    "module-overlay": "insmod /lib/modules/6.8.0-60-generic/kernel/fs/overlayfs/overlay.ko.zst",
    "module-nf_conntrack": "insmod /lib/modules/6.8.0-60-generic/kernel/nf_conntrack.ko.zst",
    "module-vxlan": "insmod /lib/modules/6.8.0-60-generic/kernel/drivers/net/vxlan/vxlan.ko.zst",
    **{
        f"module-{name}": f"insmod /lib/modules/6.8.0-60-generic/kernel/net/{name}.ko.zst"
        for name in NETFILTER_MODULES
    },
    "nonlocal-bind": "\n".join(f"/proc/sys/net/ipv{n}/ip_nonlocal_bind:0" for n in (4, 6)),
    # The cloud image on a disk of 8 GB.
    "free-space": "1K-blocks   Avail\n  7034376 5310412",
    "memory": "MemTotal:        4009852 kB",
    "cpus": "2",
    "cpu-flags": "flags\t\t: fpu sse2 lm pni ssse3 cx16 sse4_1 sse4_2 popcnt lahf_lm",
    "kernel": (2, f"{CONTROLLERS}:cpuset cpu io memory hugetlb pids rdma misc\n{APPARMOR}:Y"),
    "apparmor_parser": "/usr/sbin/apparmor_parser",
    "iptables": "/usr/sbin/iptables",
    "units": units(),
    "cloud-setup-test": (1, "0"),
    "unmanaged-devices": (2, ""),
    "forwarding": (2, "\n".join(f"{path}:#net.ipv4.ip_forward=1" for path in _MAIN_SYSCTL_FILES)),
    "addresses": addresses(eth0="192.168.1.10/24"),
    "ipv4-routes": routes(("default", "eth0", 100), ("192.168.1.0/24", "eth0", 100)),
    "ipv6-routes": routes(("fe80::/64", "eth0", 256)),
    "drivers": "../../../../bus/virtio/drivers/virtio_net",
    "resolvers": "/etc/resolv.conf:nameserver 127.0.0.53",
    "localhost": "",
    "listeners": "",
    "listener-units": "",
    "synchronized": "yes",
    "time": str(NOW),
    "paths": "\n".join((CONTROLLERS, MODULE_INDEX, *_MAIN_SYSCTL_FILES)),
    "mount": "/ rw,relatime,discard,errors=remount-ro,commit=30",
    "links": "",
    "template-actions": (2, ""),
    "ca": (2, ""),
    "charts": (2, ""),
    "chart-configs": (2, ""),
}
ROCKY = UBUNTU | {
    "memory": "MemTotal:        3743256 kB",
    "kernel": (
        2,
        f"{CONTROLLERS}:cpuset cpu io memory hugetlb pids rdma misc\n/sys/fs/selinux/enforce:1",
    ),
    "apparmor_parser": "",
    "units": units(firewalld="running", NetworkManager="running"),
    "forwarding": (2, ""),
    "mount": "/ rw,relatime,seclabel,attr2,inode64,logbufs=8,logbsize=32k,noquota",
}
# The cloud image removes firewalld, and with it the packages that only firewalld needs.
ROCKY_CLOUD = ROCKY | {"units": units(NetworkManager="running"), "iptables": ""}
SLES = UBUNTU | {
    # Up to SP5, it boots with the hybrid hierarchy of cgroups.
    "kernel": (2, f"{APPARMOR}:Y"),
    "apparmor_parser": "/sbin/apparmor_parser",
    "units": units(firewalld="running"),
    "forwarding": (2, "/etc/sysctl.d/70-yast.conf:net.ipv4.ip_forward = 0"),
    "paths": "\n".join((MODULE_INDEX, *_SLES_SYSCTL_FILES)),
    "mount": "/var rw,relatime,space_cache,subvolid=257,subvol=/@/var",
}
SLES_SP6 = SLES | {"kernel": UBUNTU["kernel"], "paths": f"{CONTROLLERS}\n{SLES['paths']}"}


def build_facts(changes=None, stock=UBUNTU):
    """Return the facts of a stock host. A change is an output, or a status and an output."""
    answers = stock | (changes or {})
    outputs = {
        name: answer if isinstance(answer, tuple) else (0, f"{answer}\n")
        for name, answer in answers.items()
    }
    return HostFacts(outputs, DATA_DIR, (NOW, NOW + 2))


def build_values(settings):
    """Return settings as they are read from a file, in which a value may be a list."""
    lists = {key: [value] if isinstance(value, str) else value for key, value in settings.items()}
    return reduce_settings(lists)


def build_host(facts=None, settings=(), *, node=SERVER, version="", stock=UBUNTU, **fields):
    """Return a stock host with these changes. With `settings=None`, those are not known."""
    values = None if settings is None else build_values(dict(settings))
    release = Rke2Version.parse(f"{version}+rke2r1") if version else None
    return Host(node, build_facts(facts, stock), values, version=release, **fields)
