"""The applets of busybox and the kernel's files with which pods probe the network."""

import asyncio
import posixpath
from functools import partial
from ipaddress import ip_address
from urllib.parse import urlsplit

from rke2_acceptance.cluster.inventory.parts import Cni
from rke2_acceptance.lab.api.objects import KubeObject
from rke2_acceptance.lab.cluster import networking
from rke2_acceptance.lab.cluster.containers import Container
from rke2_acceptance.lab.cluster.networking import PodConnectionOutcome
from rke2_acceptance.lab.components.network.state import HOST_MTU, POD_MTU
from rke2_acceptance.lab.model.filesystem import FileError
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.tools.call import Invocation, UsageError

TIME_SCALE = 0.1
"""The factor by which the lab shortens the timeouts of programs in pods."""
_SIGTERM_STATUS = 143
_JUMBO_MTU = 9000
_IPV6 = 6
_UDP_HEADER = (
    "Udp: InDatagrams NoPorts InErrors OutDatagrams RcvbufErrors SndbufErrors InCsumErrors "
    "IgnoredMulti MemErrors"
)


def add_kernel_files(world: World, pod: KubeObject, container: Container) -> None:
    """Give a container its interface's MTU, its UDP counters and its emptyDir volumes."""
    files = container.host.files
    uid = pod["metadata"]["uid"]
    files.add_file("/dev/zero", bytes(_JUMBO_MTU), 0o444)
    # Cilium lowers only the MTU of the pod's default route, which busybox does not show.
    mtu = HOST_MTU if world.layout.cni is Cni.CILIUM else POD_MTU
    files.add_file("/sys/class/net/eth0/mtu", f"{mtu}\n".encode(), 0o444)
    files.add_file("/proc/net/snmp", partial(_render_counters, world, uid, 4), 0o444)
    files.add_file("/proc/net/snmp6", partial(_render_counters, world, uid, 6), 0o444)
    volumes = {volume["name"] for volume in pod["spec"].get("volumes", ()) if "emptyDir" in volume}
    for spec in pod["spec"]["containers"]:
        for mount in spec.get("volumeMounts", ()):
            if mount["name"] in volumes:
                files.add_directory(mount["mountPath"], 0o777)


def _render_counters(world: World, uid: str, family: int) -> bytes:
    """Return the lines about UDP in a pod's `/proc/net/snmp` or `/proc/net/snmp6`."""
    count = world.pod_network.datagrams[uid, family]
    sent = world.pod_network.sent_datagrams[uid, family]
    if family == _IPV6:
        return f"{'Udp6NoPorts':<32}\t{count}\n{'Udp6OutDatagrams':<32}\t{sent}\n".encode()
    return f"{_UDP_HEADER}\nUdp: 0 {count} 0 {sent} 0 0 0 0 0\n".encode()


def _get_container(call: Invocation, pod: KubeObject) -> Container:
    """Return the pod's first container."""
    return call.world.containers.get_or_create(
        call.world, pod, pod["spec"]["containers"][0]["name"]
    )


async def run_httpd(call: Invocation, pod: KubeObject) -> int:
    """Simulate `httpd -f -p PORT -h DIRECTORY`, which serves files until it is killed."""
    options = call.parse_options("-f", "-p -h")
    files = _get_container(call, pod).host.files

    def read(root: str, path: str) -> bytes | None:
        try:
            return files.read(posixpath.join(root, path.lstrip("/")))
        except FileError:
            return None

    key = (pod["metadata"]["uid"], int(options.get("-p") or 80))
    call.world.pod_network.web_servers[key] = partial(read, options.get("-h") or "/")
    try:
        await asyncio.Event().wait()
    finally:
        call.world.pod_network.web_servers.pop(key, None)
    return 0


async def run_timeout(call: Invocation, pod: KubeObject) -> int:
    """Simulate busybox's `timeout SECONDS COMMAND…`, whose command dies of SIGTERM."""
    seconds, *command = call.arguments
    shell = call.shell.fork()
    shell.host = _get_container(call, pod).host
    try:
        async with asyncio.timeout(int(seconds) * TIME_SCALE):
            return await shell.execute(command, call.streams)
    except TimeoutError:
        return _SIGTERM_STATUS


async def query_name_server(call: Invocation, pod: KubeObject) -> int:
    """Simulate busybox's `nslookup -type=TYPE -timeout=SECONDS -retry=N NAME [SERVER:PORT]`."""
    options = dict(word[1:].partition("=")[::2] for word in call.arguments if word.startswith("-"))
    name, *servers = (word for word in call.arguments if not word.startswith("-"))
    if options.keys() != {"type", "timeout", "retry"}:
        raise UsageError(f"nslookup: the lab does not support the options in {call.arguments}")
    world = call.world
    server = urlsplit(f"//{servers[0] if servers else world.layout.cluster_dns_ip}")
    address = str(ip_address(server.hostname or ""))
    port = server.port or 53
    outcome = networking.send_datagram_from_pod(world, pod, address, port, int(options["retry"]))
    if outcome is not PodConnectionOutcome.SERVED:
        if outcome is PodConnectionOutcome.REFUSED:
            call.print_error("nslookup: read: Connection refused")
        await asyncio.sleep(int(options["timeout"]) * TIME_SCALE)
        call.print_lines(";; connection timed out; no servers could be reached\n")
        return 1
    host = f"[{address}]" if ":" in address else address
    call.print_lines(f"Server:\t\t{servers[0] if servers else address}\nAddress:\t{host}:{port}\n")
    addresses = networking.find_service_addresses(world, name, ipv6=options["type"] == "aaaa")
    if addresses is None:
        call.print_lines(f"** server can't find {name}: NXDOMAIN\n")
        return 1
    call.print_lines("".join(f"Name:\t{name.rstrip('.')}\nAddress: {item}\n" for item in addresses))
    return 0
