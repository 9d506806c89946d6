"""The control lines with which a script acts as the operator of a lab that runs on its own."""

from typing import Any

from rke2_acceptance.lab.components.nodes import power
from rke2_acceptance.lab.components.rolls import installer, operator, persistence
from rke2_acceptance.lab.components.rolls.registry import control_line
from rke2_acceptance.lab.faults.registry import require_host
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.world import World


def require_node(world: World, name: str) -> Host:
    """Return the node with this name, or raise `ValueError` unless RKE2 is installed on it."""
    if not (host := require_host(world, name)).rke2.runtime:
        raise ValueError(f"{name} is not a node of the cluster, or has not joined it yet")
    return host


def _require_version(message: dict[str, Any]) -> str:
    """Return the message's `version`, or raise `ValueError`."""
    if not installer.VERSION_PATTERN.fullmatch(version := str(message.get("version"))):
        raise ValueError("`version` must be an RKE2 version such as v1.36.4+rke2r1")
    return version


@control_line("install")
async def _install(world: World, message: dict[str, Any]) -> None:
    """Replace the node's binary without a restart."""
    installer.install_rke2(
        world, require_node(world, message["install"]), _require_version(message)
    )


@control_line("upgrade")
async def _upgrade(world: World, message: dict[str, Any]) -> None:
    """Install a version on the node, and restart RKE2."""
    host, version = require_node(world, message["upgrade"]), _require_version(message)
    persistence.begin_change(world, host.name)
    await operator.upgrade_node(world, host, version)


@control_line("restart")
async def _restart(world: World, message: dict[str, Any]) -> None:
    """Restart RKE2 on the node."""
    await operator.restart_node(world, require_node(world, message["restart"]))


@control_line("reboot")
async def _reboot(world: World, message: dict[str, Any]) -> None:
    """Begin to reboot any host, which stays down for `seconds`."""
    host = require_host(world, message["reboot"])
    if "seconds" in message:
        world.faults.boot_seconds[host.name] = float(message["seconds"])
    power.schedule_reboot(world, host)


@control_line("drain")
async def _drain(world: World, message: dict[str, Any]) -> None:
    """Drain the node."""
    if not await operator.drain_node(world, require_node(world, message["drain"])):
        raise ValueError("kubectl drain failed")


@control_line("uncordon")
async def _uncordon(world: World, message: dict[str, Any]) -> None:
    """Uncordon the node."""
    if not await operator.uncordon_node(world, require_node(world, message["uncordon"])):
        raise ValueError("kubectl uncordon failed")


@control_line("snapshot")
async def _snapshot(world: World, message: dict[str, Any]) -> None:
    """Save a snapshot and copy it off its node."""
    if not operator.take_snapshot(world, str(message["snapshot"])):
        raise ValueError("no snapshot was saved")
