"""What goes wrong with a cluster as the months go by."""

from dataclasses import replace

from rke2_acceptance.lab.faults.registry import fault, require_host
from rke2_acceptance.lab.model.world import World


@fault("certificates-end", "the node's certificates have so many days left")
def inject_certificate_expiry(world: World, node: str = "rke-cp02", days: int = 20) -> None:
    """By `rke2 certificate check`."""
    world.faults.certificate_days[require_host(world, node).name] = days


@fault("etcd-fills", "etcd's database is at so many per cent of its quota")
def inject_etcd_quota_usage(world: World, percent: int = 85) -> None:
    """On every member."""
    for cluster in world.etcd:
        cluster.quota_used_percent = percent


@fault("unit-restarted", "systemd has restarted the unit so many times; it runs")
def inject_unit_restarted(
    world: World, node: str = "rke-cp02", unit: str = "rke2-server", times: int = 40
) -> None:
    """NRestarts."""
    units = require_host(world, node).units
    if (name := f"{unit.removesuffix('.service')}.service") in units:
        units[name] = replace(units[name], restarts=times)


@fault("accepted", "the inventory accepts what that check of health finds at that place")
def add_waiver(world: World, check: str, place: str, until: str, who: str = "rehearsal") -> None:
    """`health: accept:`."""
    world.faults.waivers.append({"check": check, "object": place, "who": who, "until": until})
