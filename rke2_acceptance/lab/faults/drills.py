"""Faults that show when something is stopped or moved: failover, outage, undo, flags."""

import json
from dataclasses import fields, replace

from rke2_acceptance.lab.faults.registry import (
    FaultError,
    compile_command_pattern,
    fault,
    parse_cut_location,
    require_host,
)
from rke2_acceptance.lab.model import layout, transient_units
from rke2_acceptance.lab.model.jobs import TransientService
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.replies import PendingLinkCut

_FLAGS_DIRECTORY = f"{layout.SSH_USER_HOME}/.rke2-acceptance"


@fault("limit", "the inventory's table of limits has this value")
def override_limit(world: World, name: str, value: float) -> None:
    """A shorter undo, a longer watch."""
    world.limits[name] = value


@fault("pace", "everything that takes its time in the lab takes so many times as long")
def scale_delays(world: World, factor: float) -> None:
    """Less than 1 is faster."""
    if factor <= 0:
        raise FaultError(f"`factor` is more than 0, not {factor}")
    for field in fields(world.delays):
        setattr(world.delays, field.name, getattr(world.delays, field.name) * factor)


@fault(
    "vip-moves-to-the-wrong-peer",
    "the node's keepalived runs with another priority than its file has",
)
def vip_moves_to_wrong_peer(world: World, node: str = "rke-cp02", priority: int = 10) -> None:
    """The file was changed, keepalived was not reloaded."""
    host = require_host(world, node)
    if host.vrrp:
        host.vrrp = replace(host.vrrp, priority=priority)


@fault("vip-never-comes-back", "the node's keepalived does not preempt, though its file says so")
def vip_never_fails_back(world: World, node: str = "rke-cp01") -> None:
    """The failover goes well, the way back never happens."""
    host = require_host(world, node)
    if host.vrrp:
        host.vrrp = replace(host.vrrp, nopreempt=True)


@fault("vip-two-holders-on-failover", "these nodes do not hear each other: both take a free VIP")
def vip_split_brain_on_failover(world: World, nodes: list[str] | None = None) -> None:
    """As long as a third one is master nobody notices."""
    names = nodes or [machine.name for machine in world.layout.control_planes[1:]]
    world.election.partitioned_nodes = frozenset(
        require_host(world, str(name)).name for name in names
    )


@fault("vip-takes-long", "a silent master is missed only after so many seconds")
def vip_takeover_slow(world: World, seconds: float) -> None:
    """Nobody has the VIP that long."""
    world.delays.vip_takeover = seconds


@fault("vip-stays-after-stop", "keepalived leaves the VIP on the node when it is stopped")
def vip_stays_after_stop(world: World, node: str = "rke-cp01") -> None:
    """Stopped, and still answering ARP."""
    world.faults.stale_vip_nodes.add(require_host(world, node).name)


@fault(
    "etcd-election-takes-long", "etcd's leader is on the node; without it nobody leads for so long"
)
def etcd_election_slow(world: World, node: str = "rke-cp02", seconds: float = 3.0) -> None:
    """Every API answers 500 meanwhile."""
    name = require_host(world, node).name
    world.delays.etcd_election = seconds
    for cluster in world.etcd[:1]:
        cluster.leader_node = name


@fault("killall-leaves-etcd", "rke2-killall.sh ends with 0 on the node and leaves etcd and the API")
def killall_leaves_etcd_running(world: World, node: str = "rke-cp02") -> None:
    """An outage that is none."""
    world.faults.killall_ignored_nodes.add(require_host(world, node).name)


@fault("server-stop-fails", "`systemctl stop rke2-server` ends with an error on the node")
def server_stop_fails(world: World, node: str = "rke-cp02") -> None:
    """The unit goes on running."""
    world.faults.stop_failure_nodes.add(require_host(world, node).name)


@fault("server-stop-takes", "`systemctl stop rke2-server` takes so many seconds on the node")
def server_stop_slow(world: World, seconds: float, node: str = "rke-cp02") -> None:
    """Long enough for an authorization to end meanwhile."""
    world.faults.stop_seconds[require_host(world, node).name] = seconds


@fault("server-start-fails", "rke2-server ends with an error each time it starts on the node")
def server_start_fails(world: World, node: str = "rke-cp02") -> None:
    """Restart=always: it tries for ever."""
    world.faults.start_failure_nodes.add(require_host(world, node).name)


@fault("volume-mounted", "an RBD volume is mounted on the node")
def volume_mounted(world: World, node: str = "rke-cp02") -> None:
    """rke2-killall.sh would take its server away."""
    require_host(world, node).mounts.append(
        "/dev/rbd0 /var/lib/kubelet/pods/0c1/volumes/kubernetes.io~csi/pvc-1/mount ext4 rw 0 0"
    )


@fault("leftover-undo", "a timer of an earlier drill still waits on the node to start keepalived")
def leftover_undo_timer(
    world: World, node: str = "rke-cp02", run: str = "20261101T000000Z-0ld"
) -> None:
    """It would fire in the middle of the next drill."""
    argv = ("/usr/bin/systemctl", "--no-block", "start", "keepalived.service")
    service = TransientService(f"rke2-undo-{run}-C-5.service", argv)
    transient_units.start_transient_timer(world, require_host(world, node), service, 3600.0)


@fault("link-cut-after", "the link breaks once commands that match have run, before their answer")
def link_cut_after_command(
    world: World, host: str = "*", command: str = "", where: str = "bastion", times: int = 1
) -> None:
    """The change was made, and nobody is told."""
    world.pending_link_cuts.append(
        PendingLinkCut(host, compile_command_pattern(command), parse_cut_location(where), times)
    )


@fault("lock-held", "another run holds the lock on the bastion")
def lock_taken_by_other_run(
    world: World, name: str = "Ana", run: str = "20261101T000000Z-0ther"
) -> None:
    """Nobody knows whether that run lives."""
    owner = {"name": name, "operator": f"{name.lower()}@laptop", "run": run, "host": "laptop"}
    _write_flag_file(
        world, "lock/owner", json.dumps({**owner, "at": "2026-11-01T00:00:00Z", "gates": ["F6-3"]})
    )


@fault("stop-file", "a colleague has put a file STOP beside the lock")
def stop_file_present(
    world: World, text: str = "Ana: stop, I am on the phone with the customer"
) -> None:
    """The run ends before its next change."""
    _write_flag_file(world, "STOP", text)


@fault("latch-set", "the latch on the bastion is set")
def latch_set(world: World, text: str = "F6-3 of run 20261101T000000Z-0ther has not ended") -> None:
    """No drill before a named human clears it."""
    _write_flag_file(world, "latch", text)


@fault("cleanup-stop-set", "another operator's CLEANUP STOP of the gate stands on the bastion")
def cleanup_stop_set(world: World, gate: str, uid: str = "0c5d7f5e-1111-4222-8333") -> None:
    """Their log has it, ours has not."""
    event = {"state": "set", "uid": uid, "why": "2026-11-01T00:00:00Z, of Ana's log", "run": "r"}
    _write_flag_file(world, f"cleanup-stop-{gate}", json.dumps(event))


@fault("flags-unreadable", "the folder of the flags on the bastion cannot be read")
def flags_unreadable(world: World) -> None:
    """Whether a latch is set is not known."""
    world.bastion.files.add_directory(f"{_FLAGS_DIRECTORY}/lab", 0o000)


def _write_flag_file(world: World, name: str, text: str) -> None:
    files = world.bastion.files
    folders = [
        _FLAGS_DIRECTORY,
        f"{_FLAGS_DIRECTORY}/lab",
        *([f"{_FLAGS_DIRECTORY}/lab/lock"] if "/" in name else []),
    ]
    for folder in folders:
        files.add_directory(folder, 0o700, layout.SSH_USER)
    files.add_file(f"{_FLAGS_DIRECTORY}/lab/{name}", text.encode(), 0o600, layout.SSH_USER)
