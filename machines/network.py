"""The lab's two network namespaces: the fabric with its bridges, and the workstation.

Neither is named or mounted anywhere. A sleeping process holds each, so both end with the lab.
"""

import subprocess
from typing import Final

from machines import cgroups, dirs, topology
from machines.commands import run_command
from machines.errors import LabError

LAN_BRIDGE: Final = "br-lan"
WAN_BRIDGE: Final = "br-wan"
CEPH_BRIDGE: Final = "br-ceph"
FABRIC_NAMESPACE: Final = "fabric"
WORKSTATION_NAMESPACE: Final = "controller"
_WORKSTATION_INTERFACE: Final = "wan"


def create_namespaces() -> None:
    """Create both namespaces, the bridges and the link between them.

    Raises:
        LabError: A step failed. The message includes the output of `ip`.
    """
    fabric = _start_namespace_process(FABRIC_NAMESPACE)
    workstation = _start_namespace_process(WORKSTATION_NAMESPACE)
    for bridge in (LAN_BRIDGE, WAN_BRIDGE, CEPH_BRIDGE):
        _run_ip(fabric, "link", "add", bridge, "type", "bridge", "forward_delay", "0")
        _run_ip(fabric, "link", "set", bridge, "up")
    _run_ip(fabric, "link", "set", "lo", "up")
    # Traffic to the Internet is rejected immediately instead of timing out.
    _run_ip(fabric, "addr", "add", str(topology.WAN_ROUTER), "dev", WAN_BRIDGE)
    _run_ip(fabric, "route", "add", "unreachable", "default")
    _run_in_namespace(fabric, "sh", "-c", "echo 1 > /proc/sys/net/ipv4/ip_forward")
    _run_ip(
        fabric,
        *("link", "add", WORKSTATION_NAMESPACE, "type", "veth"),
        *("peer", "name", _WORKSTATION_INTERFACE, "netns", str(workstation)),
    )
    _run_ip(fabric, "link", "set", WORKSTATION_NAMESPACE, "master", WAN_BRIDGE, "up")
    _run_ip(workstation, "link", "set", "lo", "up")
    _run_ip(
        workstation, "addr", "add", str(topology.WAN_WORKSTATION), "dev", _WORKSTATION_INTERFACE
    )
    _run_ip(workstation, "link", "set", _WORKSTATION_INTERFACE, "up")


def attach_interface(init_pid: int, interface: str, bridge: str) -> None:
    """Add a network interface to a running machine. It is down and has no address.

    Args:
        init_pid: The pid of the machine's systemd.
        interface: The name of the interface in the machine.
        bridge: The bridge to connect it to.

    Raises:
        LabError: The lab is not up, or a step failed.
    """
    fabric = get_namespace_pid(FABRIC_NAMESPACE)
    _run_ip(
        fabric,
        *("link", "add", f"plugged-{interface}", "type", "veth"),
        *("peer", "name", interface, "netns", str(init_pid)),
    )
    _run_ip(fabric, "link", "set", f"plugged-{interface}", "master", bridge, "up")


def set_bridge_port_mtu(interface: str, mtu: int) -> None:
    """Set the MTU of the bridge's port for an interface that `attach_interface` has added."""
    fabric = get_namespace_pid(FABRIC_NAMESPACE)
    _run_ip(fabric, "link", "set", f"plugged-{interface}", "mtu", str(mtu))


def get_bridge(machine: topology.Machine) -> str:
    """Return the bridge of the network in which the machine has its address."""
    return CEPH_BRIDGE if machine.lan == topology.CEPH_LAN else LAN_BRIDGE


def build_nsenter_prefix(namespace: str) -> list[str]:
    """Return the command prefix that runs a program in the namespace.

    Raises:
        LabError: The lab is not up.
    """
    return ["nsenter", f"--net=/proc/{get_namespace_pid(namespace)}/ns/net", "--"]


def build_workstation_prefix() -> list[str]:
    """Return the command prefix that gives a program the workstation's network and CPU time.

    Raises:
        LabError: The lab is not up.
    """
    nsenter = build_nsenter_prefix(WORKSTATION_NAMESPACE)
    return [*cgroups.build_priority_prefix(WORKSTATION_NAMESPACE), *nsenter]


def get_namespace_pid(namespace: str) -> int:
    """Return the pid of the process that holds the namespace.

    Raises:
        LabError: The lab is not up.
    """
    pids = cgroups.list_pids(f"{namespace}-namespace")
    if not pids:
        raise LabError("the lab is not up: `python -m machines up`")
    return min(pids)


def _start_namespace_process(namespace: str) -> int:
    """Start a sleeping process in a new network namespace and return its pid."""
    groups = cgroups.create_cgroups(f"{namespace}-namespace")
    join_cgroups = cgroups.build_join_script(groups)
    with (dirs.get_state_dir() / f"{namespace}.log").open("ab") as log:
        process = subprocess.Popen(
            [
                "sh",
                "-c",
                f"{join_cgroups} && exec unshare --net sh -c 'echo up; exec sleep infinity'",
            ],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=log,
            start_new_session=True,
            cwd="/",
        )
    with process.stdout as stdout:  # type: ignore[union-attr]  # stdout is a pipe
        if stdout.readline() != b"up\n":
            raise LabError(f"the {namespace} namespace could not be created: see {log.name}")
    return process.pid


def _run_ip(pid: int, *arguments: str) -> None:
    """Run `ip` with the arguments in the network namespace of the process `pid`."""
    _run_in_namespace(pid, "ip", *arguments)


def _run_in_namespace(pid: int, *argv: str) -> None:
    """Run a command in the network namespace of the process `pid`."""
    run_command(["nsenter", f"--net=/proc/{pid}/ns/net", "--", *argv])
