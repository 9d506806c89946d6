"""How the lab's operator rotates certificates and keys, and replaces a node."""

import shlex
from typing import Any

from rke2_acceptance.lab.components.health.steady_state import add_scheduled_snapshots
from rke2_acceptance.lab.components.nodes import layers
from rke2_acceptance.lab.components.rolls import certificates, operator, persistence, replacement
from rke2_acceptance.lab.components.rolls.control import require_node
from rke2_acceptance.lab.components.rolls.history import Action
from rke2_acceptance.lab.components.rolls.registry import (
    StepRequest,
    before_change,
    control_line,
    node_change,
    replayable,
    step_hook,
)
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.procedures.rolls.events import RollKind
from rke2_acceptance.procedures.rolls.state import NodeStatus, Roll


async def _run_rke2(world: World, host: Host, arguments: str) -> bool:
    """Run a subcommand of `rke2` on the node, and return whether it succeeded."""
    binary, data_dir = shlex.quote(layers.get_binary_path(host)), shlex.quote(host.data_dir)
    return await operator.run_as_root(world, host, f"{binary} {arguments} --data-dir {data_dir}")


@node_change(RollKind.RESTART)
@node_change(RollKind.REBOOT)
async def _renew_expiring_certificates(world: World, host: Host, _roll: Roll) -> None:
    """Note that the start of RKE2 renews the certificates that expire soon."""
    if world.rolls.skipped_restarts.isdisjoint(("", host.name)):
        certificates.record_renewal(world, host)


@node_change(RollKind.CERTIFICATES)
async def _rotate_certificates_in_roll(world: World, host: Host, _roll: Roll) -> None:
    """Rotate the certificates of the node whose turn it is."""
    await rotate_certificates(world, host)


async def rotate_certificates(world: World, host: Host) -> None:
    """Stop RKE2, rotate the node's certificates, and start it again."""
    if world.rolls.skipped_restarts.isdisjoint(("", host.name)):
        await operator.run_as_root(world, host, f"systemctl stop {layers.get_rke2_unit(host)}")
        await _run_rke2(world, host, "certificate rotate")
    await operator.restart_node(world, host)


@node_change(RollKind.ENCRYPTION_KEY)
@node_change(RollKind.REPLACE)
async def _start_rke2(world: World, host: Host, _roll: Roll) -> None:
    """Restart RKE2 so that it loads the new key, or start it on the rebuilt host."""
    await operator.restart_node(world, host)


@before_change(RollKind.ENCRYPTION_KEY)
async def _rotate_key(world: World, _host: Host, roll: Roll) -> None:
    """Rotate the encryption key, once in a roll."""
    state = world.maintenance
    if state.key_rotated_in_roll != roll.id and state.rotating_server is not None:
        server = world.hosts[state.rotating_server or world.layout.api_servers[0].name]
        await _run_rke2(world, server, "secrets-encrypt rotate-keys")


@before_change(RollKind.REPLACE)
async def _remove_and_rebuild(world: World, host: Host, roll: Roll) -> None:
    """Remove and rebuild the node, once in a roll, and again if it has failed its gates."""
    state = world.maintenance
    has_failed = roll.nodes[host.name].status is NodeStatus.FAILED
    is_due = has_failed and host.name not in state.wiped_hosts
    if is_due or state.rebuilt_in_roll.get(host.name) != roll.id:
        await remove_and_rebuild(world, host)


async def remove_and_rebuild(world: World, host: Host) -> None:
    """Drain the node if it is alive, delete its Node, and rebuild the host."""
    persistence.begin_change(world, host.name)
    if host.is_kubelet_reporting and world.objects.peek("Node", "", host.name):
        await operator.drain_node(world, host)
    replacement.handle_node_deletion(world, host.name)
    replacement.rebuild_host(world, host)
    world.rolls.history.record("host-rebuilt", host.name)
    world.timeline.notify_watchers()
    await operator.wait_until_settled(world)


@step_hook("before")
async def _declare_encryption(world: World, roll: Roll, _request: StepRequest) -> None:
    """Add the setting that the runbook requires before a key rotation, unless a server has one."""
    if roll.kind is RollKind.ENCRYPTION_KEY and world.maintenance.declares_encryption:
        for host in world.control_planes:
            if b"secrets-encryption:" not in host.files.read(replacement.CONFIG_PATH):
                replacement.set_setting(host, "secrets-encryption", "true")


@step_hook("next")
async def _prepare_for_next(world: World, roll: Roll, _request: StepRequest) -> None:
    """Do what comes between `before` and the first `next`."""
    name = next(iter(roll.nodes))
    if roll.kind is RollKind.ENCRYPTION_KEY:
        await _rotate_key(world, world.hosts[name], roll)
    elif roll.kind is RollKind.REPLACE and roll.nodes[name].status is not NodeStatus.PASSED:
        await _remove_and_rebuild(world, world.hosts[name], roll)


@step_hook("after")
async def _prepare_for_after(world: World, roll: Roll, _request: StepRequest) -> None:
    """Give a new server its first snapshot, without which health reports it."""
    if roll.kind is RollKind.REPLACE:
        add_scheduled_snapshots(world)
        world.rolls.history.record("first-snapshot")


@replayable("first-snapshot")
def _replay_first_snapshot(world: World, _action: Action) -> None:
    """Give every server its scheduled snapshot."""
    add_scheduled_snapshots(world)


@control_line("rotate-certificates")
async def _rotate_certificates_on_request(world: World, message: dict[str, Any]) -> None:
    """Rotate the node's certificates, which restarts RKE2."""
    await rotate_certificates(world, require_node(world, message["rotate-certificates"]))


@control_line("rotate-keys")
async def _rotate_key_on_request(world: World, message: dict[str, Any]) -> None:
    """Rotate the encryption key on the server."""
    server = require_node(world, message["rotate-keys"])
    if not await _run_rke2(world, server, "secrets-encrypt rotate-keys"):
        raise ValueError("rke2 secrets-encrypt rotate-keys failed")


@control_line("rebuild")
async def _rebuild_on_request(world: World, message: dict[str, Any]) -> None:
    """Rebuild the host without deleting its Node. With `"server": false`, it lacks that setting."""
    host = require_node(world, message["rebuild"])
    if world.control_planes == [host]:
        raise ValueError(f"{host.name} is the only server")
    replacement.rebuild_host(world, host)
    if message.get("server") is False:
        replacement.set_setting(host, "server", None)
    world.rolls.history.record("host-rebuilt", host.name)
    world.timeline.notify_watchers()
