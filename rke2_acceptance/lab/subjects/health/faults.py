"""What goes wrong with a cluster as the months go by."""

from dataclasses import replace

from rke2_acceptance.lab.faults.registry import fault, host_of
from rke2_acceptance.lab.model.world import World


@fault("certificates-end", "the node's certificates have so many days left")
def certificates_end(world: World, node: str = "rke-cp02", days: int = 20) -> None:
    """By `rke2 certificate check`."""
    world.trouble.certificate_days[host_of(world, node).name] = days


@fault("etcd-fills", "etcd's database is at so many per cent of its quota")
def etcd_fills(world: World, percent: int = 85) -> None:
    """On every member."""
    for cluster in world.etcd:
        cluster.filled = percent


@fault("unit-restarted", "systemd has restarted the unit so many times; it runs")
def unit_restarted(
    world: World, node: str = "rke-cp02", unit: str = "rke2-server", times: int = 40
) -> None:
    """NRestarts."""
    units = host_of(world, node).units
    if (name := f"{unit.removesuffix('.service')}.service") in units:
        units[name] = replace(units[name], restarts=times)


@fault("accepted", "the inventory accepts what that check of health finds at that place")
def accepted(world: World, check: str, place: str, until: str, who: str = "rehearsal") -> None:
    """`health: accept:`."""
    world.trouble.accepted.append({"check": check, "object": place, "who": who, "until": until})
