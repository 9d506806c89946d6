"""Reads what the host rules need to know about a host, with one command that changes nothing."""

import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from fnmatch import fnmatchcase
from functools import cached_property
from ipaddress import IPv4Interface, IPv6Interface, ip_interface
from pathlib import PurePosixPath
from typing import Final, NamedTuple

from rke2_acceptance.cluster.queries.host.iproute import Route, parse_links, parse_routes
from rke2_acceptance.cluster.queries.host.units import Unit, get_rke2_unit_name, parse_unit
from rke2_acceptance.cluster.queries.query import Observer, Query, query
from rke2_acceptance.cluster.queries.results import ParseError, require_success
from rke2_acceptance.cluster.transport.adaptation import DATA_DIR
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.nodes.private_files import build_root_request, quote_patterns
from rke2_acceptance.components.nodes.start_rules.sysctls import SYSCTL_FILES
lazy from rke2_acceptance.cluster.inventory.cluster import Node

type Addresses = dict[IPv4Interface | IPv6Interface, str]
"""The device of each of a host's addresses."""
CGROUP_CONTROLLERS: Final = "/sys/fs/cgroup/cgroup.controllers"
APPARMOR_SWITCH: Final = "/sys/module/apparmor/parameters/enabled"
SELINUX_SWITCH: Final = "/sys/fs/selinux/enforce"
SELINUX_POLICIES: Final = "/*/selinux/*/active/modules/*/rke2"
MODULE_INDEXES: Final = "/lib/modules/*/modules.dep"
TRACES_OF_A_START: Final = ("server/db/etcd", "agent/serving-kubelet.crt")
"""What RKE2 writes into its data directory at its first start, and uses instead of joining."""
ETCD_LOG: Final = "server/db/etcd/member/wal"
"""A server that has this directory starts its etcd member again, and founds no new cluster."""
ETCD_TOMBSTONE: Final = "server/db/etcd/tombstone"
"""RKE2 writes this file when it learns that etcd has removed the server's member."""
_MODULES: Final = (
    *("overlay", "nf_conntrack", "vxlan"),
    *("br_netfilter", "nft_compat", "xt_comment", "ip_set"),
)
_TEMPLATES: Final = "agent/etc/containerd/*.tmpl"
_UNITS: Final = ("rke2-server", "rke2-agent", "firewalld", "NetworkManager", "nm-cloud-setup")
_PORTS: Final = (2379, 2380, 6443, 6444, 9345, 10248, 10250)
_END_OF_FACT: Final = re.compile(r"\n--- ([\w-]+) ([0-9]{1,3})\n")
_LISTENER: Final = re.compile(
    r'(?m)^LISTEN +\d+ +\d+ +\[?([^\s\]%]+)\]?(?:%\S+?)?:(\d{1,5}) .*?"(.+?)",pid=(\d+)'
)


class Listener(NamedTuple):
    """A listening TCP socket. `service` is the unit of its process, or "" if that is in a pod."""

    address: str
    port: int
    process: str
    pid: str
    service: str


def parse_listeners(text: str) -> list[Listener]:
    """Return the listeners in the output of `ss -ltnp`, which does not show their units."""
    return [
        Listener(address, int(port), process, pid, "")
        for address, port, process, pid in _LISTENER.findall(text)
    ]


def parse_addresses(text: str) -> Addresses:
    """Return the device of each address in `ip -j addr`, except loopback and link-local ones."""
    devices = {}
    for link in parse_links(text):
        for entry in link.addr_info:
            with suppress(ValueError):
                if entry.scope not in {"host", "link"}:
                    devices[ip_interface(f"{entry.local}/{entry.prefixlen or 0}")] = link.ifname
    return devices


@dataclass(frozen=True)
class HostFacts:
    """What a host has answered. Asking for a fact that was not read raises `ParseError`.

    Attributes:
        outputs: The exit status and the output of each command, by the name of its fact.
        data_dir: The data directory to which the facts refer.
        read_between: The workstation's time before and after the host was read, in epoch seconds.
    """

    outputs: Mapping[str, tuple[int, str]]
    data_dir: str = DATA_DIR
    read_between: tuple[float, float] = (0, 0)

    def get_status(self, name: str, *expected: int) -> int:
        """Return the exit status of a fact's command, which must be 0 or an expected one."""
        status, _ = self.outputs.get(name, (-1, ""))
        if status not in {0, *expected}:
            raise ParseError(f"the fact `{name}` could not be read from the host")
        return status

    def get_text(self, name: str, *expected: int) -> str:
        """Return the output of a fact's command, which must exit with 0 or an expected status."""
        self.get_status(name, *expected)
        return self.outputs[name][1].strip()

    def get_number(self, name: str) -> int:
        """Return the number that is a fact's output, apart from a label and a unit."""
        if not (match := re.fullmatch(r"(?:\w+: +)?([0-9]{1,18})(?: kB)?", self.get_text(name))):
            raise ParseError(f"the fact `{name}` is not a number")
        return int(match[1])

    def get_matches(self, name: str) -> dict[str, str]:
        """Return the lines that `grep -H` has found, by file. A file may be missing."""
        files: dict[str, str] = {}
        for line in self.get_text(name, 1, 2).splitlines():
            path, _, text = line.partition(":")
            files[path] = f"{files.get(path, '')}\n{text}".strip()
        return files

    def find_paths(self, pattern: str) -> list[str]:
        """Return those of the paths that were looked for which exist and match the pattern."""
        return [path for path in self.get_text("paths").splitlines() if fnmatchcase(path, pattern)]

    def get_unit(self, name: str) -> Unit:
        """Return the state of a service, such as `firewalld`."""
        blocks = dict(zip(_UNITS, self.get_text("units").split("\n\n"), strict=False))
        return parse_unit(blocks.get(name, ""), f"{name}.service")

    @cached_property
    def addresses(self) -> Addresses:
        """Return the device of each address, except loopback and link-local ones."""
        return parse_addresses(self.get_text("addresses"))

    @cached_property
    def routes(self) -> dict[int, list[Route]]:
        """Return the routes by IP version. Without IPv6, `ip -6` fails or prints nothing."""
        ipv6 = self.get_text("ipv6-routes", 1, 2)
        return {4: parse_routes(self.get_text("ipv4-routes")), 6: parse_routes(ipv6 or "[]", 6)}

    @property
    def routed_versions(self) -> set[int]:
        """Return the IP versions that have a default route."""
        tables = self.routes.items()
        return {version for version, routes in tables for route in routes if route.is_default}

    @property
    def listeners(self) -> list[Listener]:
        """Return the processes that listen on RKE2's ports."""
        cgroups = self.get_text("listener-units")
        services = dict(re.findall(r"(?m)^/proc/(\d+)/cgroup:.*/([^/\n]+\.service)$", cgroups))
        return [
            listener._replace(service=services.get(listener.pid, ""))
            for listener in parse_listeners(self.get_text("listeners"))
        ]

    @property
    def has_data(self) -> bool:
        """Return whether RKE2 has been started on this host before."""
        return any(self.find_paths(f"*/{trace}") for trace in TRACES_OF_A_START)

    @property
    def ca_hash(self) -> str:
        """Return the hash of the CA that the host trusts, as a token has it, or ""."""
        # The hash of a file with several certificates is computed in another way.
        match = re.match(r"1\n([0-9a-f]{64}) ", self.get_text("ca", 1, 2))
        return match[1] if match else ""

    @property
    def templates(self) -> list[str]:
        """Return the paths of the operator's templates for containerd."""
        return self.find_paths(f"*/{_TEMPLATES}")


class Hosts(Observer):
    """Queries of a host's operating system, which work whether or not RKE2 is installed."""

    @query
    def facts(self, node: Node, data_dir: str = "") -> Query[HostFacts]:
        """Return the host's facts, by default with the data directory that the node is known by."""
        data_dir = data_dir or (node.paths.data_dir if node.paths else DATA_DIR)
        script = build_script(get_rke2_unit_name(node), data_dir)
        result = require_success((yield build_root_request(self.cluster, node, script)))
        outputs = split_outputs(result.stdout.decode(errors="replace"))
        if not outputs:
            raise InconclusiveError(f"{node.name} has answered with none of its facts")
        sent_at = result.at.timestamp()
        return HostFacts(outputs, data_dir, (sent_at, sent_at + result.seconds))


def split_outputs(text: str) -> dict[str, tuple[int, str]]:
    """Return the exit status and the output of each of the script's commands that has finished."""
    parts = _END_OF_FACT.split(text)
    rows = zip(parts[::3], parts[1::3], parts[2::3], strict=False)
    return {name: (int(status), output) for output, name, status in rows}


def build_script(unit: str, data_dir: str) -> str:
    """Return the script for a POSIX shell. It has no single quote, because it stands in those."""
    commands = _list_system_commands(unit) | _list_data_commands(PurePosixPath(data_dir))
    steps = (f"{command}; end {name} $?" for name, command in commands.items())
    start = 'PATH="$PATH:/usr/local/sbin:/usr/sbin:/sbin"; end() { echo; echo "--- $1 $2"; }'
    return f"{start}; {{ {'; '.join(steps)}; }} 2>/dev/null"


def _list_system_commands(unit: str) -> dict[str, str]:
    """Return the commands that read the hardware, the kernel, the services and the network."""
    ports = " or ".join(f"sport = :{port}" for port in _PORTS)
    modules = {
        f"module-{name}": f"[ -d /sys/module/{name} ] || modprobe -n -v {name}" for name in _MODULES
    }
    return modules | {
        "memory": "grep ^MemTotal: /proc/meminfo",
        "cpus": "grep -c ^processor /proc/cpuinfo",
        "cpu-flags": "grep -m 1 ^flags /proc/cpuinfo",
        "kernel": f"grep -H . {CGROUP_CONTROLLERS} {APPARMOR_SWITCH} {SELINUX_SWITCH}",
        "nonlocal-bind": "grep -H . /proc/sys/net/ipv?/ip_nonlocal_bind",
        "apparmor_parser": "command -v apparmor_parser || true",
        "iptables": "command -v iptables || true",
        "units": "systemctl show -p Id,LoadState,ActiveState,SubState,UnitFileState "
        + " ".join(f"{name}.service" for name in _UNITS),
        "cloud-setup-test": f'systemctl cat {unit} | grep -c "^ExecStartPre=[^-].*nm-cloud-setup"',
        "unmanaged-devices": "grep -H ^unmanaged-devices /etc/NetworkManager/NetworkManager.conf "
        "/etc/NetworkManager/conf.d/*.conf /usr/lib/NetworkManager/conf.d/*.conf",
        "forwarding": f"grep -H forward {' '.join(SYSCTL_FILES)}",
        "addresses": "ip -j addr show",
        "ipv4-routes": "ip -j -4 route",
        "ipv6-routes": "ip -j -6 route",
        "drivers": "readlink /sys/class/net/*/device/driver",
        "resolvers": "grep -H ^nameserver /etc/resolv.conf /run/systemd/resolve/resolv.conf",
        "localhost": 'grep -qiE "^[^#]*[[:space:]]localhost([[:space:]#]|\\$)" /etc/hosts '
        "|| timeout 5 getent hosts localhost",
        "listeners": f'sockets=$(ss -Hltnp "( {ports} )") && echo "$sockets"',
        "listener-units": 'for pid in $(echo "$sockets" | grep -oE "pid=[0-9]+" | cut -d= -f2); '
        'do grep -H "[.]service" /proc/$pid/cgroup; done; true',
        "synchronized": "timeout 5 timedatectl show -p NTPSynchronized --value",
        "time": "date +%s",
    }


def _list_data_commands(data_dir: PurePosixPath) -> dict[str, str]:
    """Return the commands whose paths depend on the data directory."""

    def locate(*names: str) -> str:
        return quote_patterns(str(data_dir / name) for name in names)

    parents = quote_patterns(map(str, (*reversed(data_dir.parents), data_dir)))
    paths = (
        *(CGROUP_CONTROLLERS, MODULE_INDEXES, *SYSCTL_FILES),
        *(SELINUX_POLICIES.replace("/*", parent, 1) for parent in ("/etc", "/var/lib")),
        locate(*TRACES_OF_A_START, ETCD_LOG, ETCD_TOMBSTONE, _TEMPLATES),
    )
    certificate = locate("agent/server-ca.crt")
    return {
        "paths": f'for p in {" ".join(paths)}; do [ ! -e "$p" ] || echo "$p"; done',
        # RKE2 unpacks its programs into `data`, which may be a mount of its own.
        "mount": f'for p in {parents} {locate("data")}; do [ ! -e "$p" ] || nearest="$p"; done; '
        'findmnt -n -r -o TARGET,OPTIONS -T "$nearest"',
        "free-space": 'df -k --output=size,avail "$nearest"',
        "links": f"for p in {parents} {locate('server', 'agent', 'agent/containerd')}; "
        'do [ ! -L "$p" ] || echo "$p is a link to $(readlink "$p")"; done',
        "template-actions": f'grep -H -m 1 -o "[{{][{{]" {locate(_TEMPLATES)}',
        "ca": f"grep -c BEGIN {certificate} && sha256sum {certificate}",
        "charts": 'grep -rHE "^kind: .?HelmChartConfig|^ +name: .?rke2-(ca|cilium|flannel)" '
        + locate("server/manifests"),
        # This also finds the object in JSON, in which Rancher writes it, and in a linked file.
        "chart-configs": f"grep -rHo HelmChartConfig {locate('server/manifests/*')}",
    }
