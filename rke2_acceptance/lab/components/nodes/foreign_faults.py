"""Faults that involve a machine of another cluster."""

from dataclasses import replace
from ipaddress import IPv4Address

from rke2_acceptance.lab import build
from rke2_acceptance.lab.components.nodes.faults import inject_reported_address
from rke2_acceptance.lab.faults.registry import fault, require_host
from rke2_acceptance.lab.model import provision
from rke2_acceptance.lab.model.layout import MachineRole
from rke2_acceptance.lab.model.pki import Pki
from rke2_acceptance.lab.model.world import World

_OTHER_NETWORK_START = IPv4Address("198.19.128.0")


@fault(
    "node-reports-other-cluster",
    "the Node reports the address of `other-cluster-server`, which has a known host key but "
    "another CA, and another machine ID unless it was `cloned` from the node",
)
def inject_other_cluster_address(world: World, node: str, cloned: bool = False) -> None:
    """Add a server of another cluster that accepts the node's login, and report its address."""
    original, name = require_host(world, node), "other-cluster-server"
    machine = replace(
        original.machine,
        name=f"{name}-{len(world.hosts)}" if name in world.hosts else name,
        address=str(_OTHER_NETWORK_START + len(world.hosts)),
        role=MachineRole.CONTROL_PLANE,
        other_addresses=(),
        ssh_addresses=(),
        machine_id=original.machine_id if cloned else None,
    )
    host = world.hosts[machine.name] = build.build_host(world.seed, machine)
    host.units |= world.first_control_plane.units
    other_seed = replace(world.seed, value=world.seed.derive_bytes("other cluster"))
    provision.provision_control_plane(world, host, Pki(other_seed))
    inject_reported_address(world, node, machine.address)
