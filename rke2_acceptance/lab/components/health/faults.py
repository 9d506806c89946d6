"""Faults that develop while a cluster runs for months."""

from dataclasses import replace

from rke2_acceptance.lab.faults.registry import fault, require_host
from rke2_acceptance.lab.model.world import World


@fault("certificates-end", "the node's certificates expire in this many days")
def inject_certificate_expiry(world: World, node: str = "rke-cp02", days: int = 20) -> None:
    """Set the remaining validity that `rke2 certificate check` reports on the node."""
    world.faults.certificate_days[require_host(world, node).name] = days


@fault("etcd-fills", "etcd's database uses this percentage of its quota")
def inject_etcd_quota_usage(world: World, percent: int = 85) -> None:
    """Set the database size of every etcd member as a percentage of the quota."""
    for cluster in world.etcd:
        cluster.quota_used_percent = percent


@fault("unit-restarted", "the unit is running, but systemd has restarted it this many times")
def inject_unit_restarted(
    world: World, node: str = "rke-cp02", unit: str = "rke2-server", times: int = 40
) -> None:
    """Set the unit's NRestarts property."""
    units = require_host(world, node).units
    if (name := f"{unit.removesuffix('.service')}.service") in units:
        units[name] = replace(units[name], restarts=times)


@fault("accepted", "the inventory has a waiver for this health check and the object `place`")
def add_waiver(world: World, check: str, place: str, until: str, who: str = "rehearsal") -> None:
    """Add a waiver under `health: accept:` in the lab's inventory."""
    world.faults.waivers.append({"check": check, "object": place, "who": who, "until": until})
