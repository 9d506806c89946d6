"""Faults that take effect during drills: in a failover, an outage, an undo or the flag files."""

import json
import posixpath
from dataclasses import fields, replace

from rke2_acceptance.lab.faults.registry import (
    FaultError,
    compile_command_pattern,
    fault,
    parse_cut_location,
    require_host,
)
from rke2_acceptance.lab.model import killall, transient_units
from rke2_acceptance.lab.model.host import TransientService
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.replies import PendingLinkCut


@fault("limit", "the named limit in the inventory has this value")
def override_limit(world: World, name: str, value: float) -> None:
    """Override a limit in the lab's inventory."""
    world.limits[name] = value


@fault("pace", "all delays in the lab are multiplied by `factor`")
def scale_delays(world: World, factor: float) -> None:
    """Multiply all simulated delays by `factor`. A factor below 1 speeds the lab up."""
    if factor <= 0:
        raise FaultError(f"`factor` is more than 0, not {factor}")
    for field in fields(world.delays):
        setattr(world.delays, field.name, getattr(world.delays, field.name) * factor)


@fault(
    "vip-moves-to-the-wrong-peer",
    "the node's keepalived runs with a priority that differs from its config file",
)
def vip_moves_to_wrong_peer(world: World, node: str = "rke-cp02", priority: int = 10) -> None:
    """Change keepalived's running priority, as if it was not reloaded after an edit."""
    host = require_host(world, node)
    if host.vrrp:
        host.vrrp = replace(host.vrrp, priority=priority)


@fault("vip-never-comes-back", "the node's keepalived does not preempt, though its file says so")
def vip_never_fails_back(world: World, node: str = "rke-cp01") -> None:
    """Disable preemption on the node, so the VIP fails over but never returns."""
    host = require_host(world, node)
    if host.vrrp:
        host.vrrp = replace(host.vrrp, nopreempt=True)


@fault("vip-two-holders-on-failover", "these nodes miss each other's VRRP, so both take a free VIP")
def vip_split_brain_on_failover(world: World, nodes: list[str] | None = None) -> None:
    """Partition VRRP between these nodes. This has no effect while a third node is master."""
    names = nodes or [machine.name for machine in world.layout.control_planes[1:]]
    world.election.partitioned_nodes = frozenset(
        require_host(world, str(name)).name for name in names
    )


@fault("vip-takes-long", "a backup takes over the VIP only after `seconds`")
def vip_takeover_slow(world: World, seconds: float) -> None:
    """Leave the VIP unassigned for this many seconds during a failover."""
    world.delays.vip_takeover = seconds


@fault("vip-stays-after-stop", "keepalived leaves the VIP on the node when it is stopped")
def vip_stays_after_stop(world: World, node: str = "rke-cp01") -> None:
    """Keep the VIP on the node, still responding to ARP, after keepalived stops."""
    world.faults.stale_vip_nodes.add(require_host(world, node).name)


@fault(
    "etcd-election-takes-long", "the node is etcd's leader, and electing another takes `seconds`"
)
def etcd_election_slow(world: World, node: str = "rke-cp02", seconds: float = 3.0) -> None:
    """Make the node etcd's leader and slow down the election, during which APIs return 500."""
    name = require_host(world, node).name
    world.delays.etcd_election = seconds
    for cluster in world.etcd[:1]:
        cluster.leader_node = name


@fault(
    "killall-leaves-etcd", "rke2-killall.sh exits 0 on the node but leaves etcd and the API running"
)
def killall_leaves_etcd_running(world: World, node: str = "rke-cp02") -> None:
    """Make rke2-killall.sh do nothing on the node, so that no outage happens."""
    world.faults.killall_ignored_nodes.add(require_host(world, node).name)


@fault("old-killall", "the node has the rke2-killall.sh of v1.30.3, which deletes RKE2's mounts")
def old_killall(world: World, node: str = "rke-cp02") -> None:
    """Install the old script, which does harm together with `database-mounted`."""
    host = require_host(world, node)
    killall.install_killall(host, host.machine.paths.prefix, is_old=True)


@fault("database-mounted", "this directory of RKE2's data on the node is a file system of its own")
def database_mounted(world: World, node: str = "rke-cp02", directory: str = "server/db") -> None:
    """Add a mount at a path that is relative to the data directory."""
    host = require_host(world, node)
    target = posixpath.normpath(posixpath.join(host.data_dir, directory))
    host.mounts.append(f"/dev/sdb1 {target} ext4 rw,relatime 0 0")


@fault("restore-guard", "RKE2's unit on the node has the start guard of another operator's restore")
def restore_guard(world: World, node: str = "rke-cp02") -> None:
    """Write the guard's drop-in, of which no apply log knows."""
    host = require_host(world, node)
    role = "server" if host in world.control_planes else "agent"
    marker = "/var/lib/rke2-restore/other/blocked"
    host.files.add_file(marker, b"")
    host.files.add_file(
        f"/etc/systemd/system/rke2-{role}.service.d/91-rke2-restore.conf",
        f"[Unit]\nAssertPathExistsGlob=!{marker}\n".encode(),
    )


@fault("server-stop-fails", "`systemctl stop rke2-server` fails on the node")
def server_stop_fails(world: World, node: str = "rke-cp02") -> None:
    """Make stopping rke2-server fail on the node. The unit keeps running."""
    world.faults.stop_failure_nodes.add(require_host(world, node).name)


@fault("server-stop-takes", "`systemctl stop rke2-server` takes `seconds` on the node")
def server_stop_slow(world: World, seconds: float, node: str = "rke-cp02") -> None:
    """Slow down stopping rke2-server, for example so that an authorization expires meanwhile."""
    world.faults.stop_seconds[require_host(world, node).name] = seconds


@fault("server-start-fails", "rke2-server fails each time it starts on the node")
def server_start_fails(world: World, node: str = "rke-cp02") -> None:
    """Make every start of rke2-server fail. With Restart=always, systemd retries forever."""
    world.faults.start_failure_nodes.add(require_host(world, node).name)


@fault("volume-mounted", "an RBD volume is mounted on the node")
def volume_mounted(world: World, node: str = "rke-cp02") -> None:
    """Mount an RBD volume on the node, which makes running rke2-killall.sh unsafe."""
    require_host(world, node).mounts.append(
        "/dev/rbd0 /var/lib/kubelet/pods/0c1/volumes/kubernetes.io~csi/pvc-1/mount ext4 rw 0 0"
    )


@fault("leftover-undo", "a timer of an earlier drill still waits on the node to start keepalived")
def leftover_undo_timer(
    world: World, node: str = "rke-cp02", run: str = "20261101T000000Z-0ld"
) -> None:
    """Add an undo timer from an earlier drill, which could fire during the next one."""
    argv = ("/usr/bin/systemctl", "--no-block", "start", "keepalived.service")
    service = TransientService(f"rke2-undo-{run}-C-5.service", argv)
    transient_units.start_transient_timer(world, require_host(world, node), service, 3600.0)


@fault("link-cut-after", "the connection drops after commands that match run, before their output")
def link_cut_after_command(
    world: World, host: str = "*", command: str = "", where: str = "bastion", times: int = 1
) -> None:
    """Drop the connection after a matching command has run but before its result is sent."""
    world.pending_link_cuts.append(
        PendingLinkCut(host, compile_command_pattern(command), parse_cut_location(where), times)
    )


@fault("lock-held", "another run holds the lock on the bastion")
def lock_taken_by_other_run(
    world: World, name: str = "Ana", run: str = "20261101T000000Z-0ther"
) -> None:
    """Create the lock on the bastion for another run, which may or may not be alive."""
    owner = {"name": name, "operator": f"{name.lower()}@laptop", "run": run, "host": "laptop"}
    _write_flag_file(
        world, "lock/owner", json.dumps({**owner, "at": "2026-11-01T00:00:00Z", "gates": ["F6-3"]})
    )


@fault("stop-file", "a colleague has created a STOP file next to the lock")
def stop_file_present(
    world: World, text: str = "Ana: stop, I am on the phone with the customer"
) -> None:
    """Create a STOP file on the bastion, which ends the run before its next change."""
    _write_flag_file(world, "STOP", text)


@fault("latch-set", "the latch on the bastion is set")
def latch_set(world: World, text: str = "F6-3 of run 20261101T000000Z-0ther has not ended") -> None:
    """Set the latch on the bastion, which blocks drills until a named person clears it."""
    _write_flag_file(world, "latch", text)


@fault("cleanup-stop-set", "another operator's CLEANUP STOP for the gate is set on the bastion")
def cleanup_stop_set(world: World, gate: str, uid: str = "0c5d7f5e-1111-4222-8333") -> None:
    """Set a CLEANUP STOP on the bastion that appears only in another operator's log."""
    event = {"state": "set", "uid": uid, "why": "2026-11-01T00:00:00Z, of Ana's log", "run": "r"}
    _write_flag_file(world, f"cleanup-stop-{gate}", json.dumps(event))


@fault("flags-unreadable", "the flags directory on the bastion cannot be read")
def flags_unreadable(world: World) -> None:
    """Make the flags directory unreadable, so the state of the latch is unknown."""
    world.bastion.files.add_directory(_get_flags_directory(world), 0o000)


def _get_flags_directory(world: World) -> str:
    """Return the directory on the admin host in which the suite keeps this cluster's flags."""
    if world.layout.bastion is None:
        return "/var/lib/rke2-acceptance"
    return f"{world.bastion.machine.home}/.rke2-acceptance/{world.layout.name}"


def _write_flag_file(world: World, name: str, text: str) -> None:
    """Write a drill state file, such as a lock file, on the admin host."""
    files, flags = world.bastion.files, _get_flags_directory(world)
    user = world.layout.bastion.user if world.layout.bastion else "root"
    for directory in (posixpath.dirname(flags), flags, posixpath.dirname(f"{flags}/{name}")):
        if not files.exists(directory):
            files.add_directory(directory, 0o700, user)
    files.add_file(f"{flags}/{name}", text.encode(), 0o600, user)
