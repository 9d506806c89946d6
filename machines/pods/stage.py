"""What the stages on real pods share: a prepared lab, and a way to drop packets on a node."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from machines import health, lab, topology
from machines.container import Container
from machines.guest.real import overlay
from machines.pods.cluster import list_objects
lazy from machines.topology import Machine

DROP_OVERLAY_RULE: Final = f"udp dport {overlay.PORT} drop"
_FAULT_TABLE: Final = "machines_lab_fault"


def start_pod_lab(*, needs_old_version: bool = False) -> None:
    """Start the lab with real pods unless it is up and healthy, and give it recent snapshots.

    Args:
        needs_old_version: Whether to recreate the lab if one of its nodes has been upgraded.
    """
    lab.start_lab(topology.Phase.D, real_pods=True)
    versions = {node["status"]["nodeInfo"]["kubeletVersion"] for node in list_objects("nodes")}
    if needs_old_version and versions != {topology.POD_LAB_VERSION}:
        lab.stop_lab()
        lab.start_lab(topology.Phase.D, real_pods=True)
    health.take_snapshots()


def add_packet_filter(machine: Machine, hook: str, rule: str, family: str = "inet") -> None:
    """Apply an nftables rule at a hook of the node, such as `input`."""
    chain = f"chain fault_{hook} {{ type filter hook {hook} priority -10; {rule}; }}"
    table = f"table {family} {_FAULT_TABLE} {{\n{chain}\n}}\n"
    Container(machine).check_output("nft", "-f", "-", stdin=table)


def remove_packet_filters(machine: Machine, family: str = "inet") -> None:
    """Remove the rules that `add_packet_filter` has applied on the node, if there are any."""
    table = f"table {family} {_FAULT_TABLE}"
    Container(machine).check_output("nft", f"add {table}; delete {table}")


@contextmanager
def filter_packets(machine: Machine, hook: str, rule: str) -> Iterator[None]:
    """Apply an nftables rule at a hook of the node during the block."""
    add_packet_filter(machine, hook, rule)
    try:
        yield
    finally:
        remove_packet_filters(machine)
