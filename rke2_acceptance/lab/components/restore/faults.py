"""Faults of snapshots and restores. Most take effect only when the operation is attempted."""

from dataclasses import replace

from rke2_acceptance.lab.components.restore import operator  # noqa: F401 registers control lines
from rke2_acceptance.lab.faults.registry import FaultError, fault, require_choice, require_host
from rke2_acceptance.lab.model.actions import run_rke2_killall
from rke2_acceptance.lab.model.injected_faults import (
    ClusterResetOutcome,
    RejoinOutcome,
    RepeatedLogLine,
    SnapshotSaveOutcome,
)
from rke2_acceptance.lab.model.world import World

_SEAL_DIR = "/var/lib/rancher/rke2-acceptance/seal"
_FROZEN_RUN = "20260101T000000Z-0a1b2c"


@fault("snapshot-save", f"saving a snapshot has this outcome: {', '.join(SnapshotSaveOutcome)}")
def inject_snapshot_save_failure(world: World, how: str) -> None:
    """Set the outcome of saving a snapshot. A real save can fail and still exit 0."""
    world.faults.save_outcome = SnapshotSaveOutcome(
        require_choice("how", how, list(SnapshotSaveOutcome))
    )


@fault("snapshot-copy-damaged", "one byte is corrupted in files that are copied to the host")
def inject_snapshot_copy_damaged(world: World, host: str = "wetopi-ops01") -> None:
    """Corrupt copies to the host, so that they have the right size but another digest."""
    world.faults.corrupt_copy_hosts.add(require_host(world, host).name)


@fault("snapshot-name-taken", "an older copy on the host has the next snapshot's name and size")
def inject_snapshot_name_taken(world: World, host: str = "wetopi-ops01") -> None:
    """Make the next snapshot's name collide with an older copy on the host.

    This happens when two snapshots are saved within one second.
    """
    world.faults.snapshot_name_clash_hosts.add(require_host(world, host).name)


@fault("disk-full", "the host has only this many bytes of free disk space")
def inject_disk_full(world: World, host: str, bytes: int = 4096) -> None:  # noqa: A002
    """Limit the free disk space, so that a save fails silently and a copy does not fit."""
    require_host(world, host).free_disk_bytes = bytes


@fault("cluster-reset", f"a cluster reset has this outcome: {', '.join(ClusterResetOutcome)}")
def inject_cluster_reset_failure(world: World, how: str) -> None:
    """Set the outcome of `rke2 server --cluster-reset`."""
    world.faults.reset_outcome = ClusterResetOutcome(
        require_choice("how", how, list(ClusterResetOutcome))
    )


@fault(
    "peer-rejoins",
    f"starting the node without its database has this outcome: {', '.join(RejoinOutcome)}",
)
def inject_peer_rejoin_failure(world: World, how: str, node: str = "rke-cp02") -> None:
    """Set the outcome of the node's rejoin, for example that it never becomes a voter."""
    world.faults.rejoin_outcomes[require_host(world, node).name] = RejoinOutcome(
        require_choice("how", how, list(RejoinOutcome))
    )


@fault("stray-pod", "the node's container runtime runs a pod that the API does not know")
def inject_stray_pod(
    world: World, node: str = "rke-cp02", name: str = "made-after-the-snapshot"
) -> None:
    """Add a pod that only the runtime knows, as if made after the snapshot (kubernetes#131115)."""
    world.faults.orphaned_pods[require_host(world, node).name] = name


@fault("server-writes", "rke2-server (or etcd) writes this line on the node after each start")
def inject_server_log_line(
    world: World,
    text: str,
    *,
    node: str = "rke-cp01",
    times: int = 1,
    every: float = 0.1,
    unit: str = "rke2-server",
) -> None:
    """Log the line `times` times, `every` seconds apart, or forever if `times` is 0."""
    if unit not in ("rke2-server", "etcd"):
        raise FaultError(f"`unit` is rke2-server or etcd, not `{unit}`")
    lines = world.faults.repeated_log_lines.setdefault(require_host(world, node).name, [])
    lines.append(RepeatedLogLine(text, times, every, unit))


@fault("token-differs", "the token on the node differs from the one on the workstation")
def inject_token_differs(world: World, node: str = "rke-cp01") -> None:
    """Replace the node's token. A reset would fail with `encrypted with different token`."""
    host = require_host(world, node)
    host.files.add_file(
        f"{host.data_dir}/server/token", f"K10{'0' * 64}::server:{'1' * 32}\n".encode(), 0o600
    )


@fault("token-missing", "the node has no token file")
def inject_token_missing(world: World, node: str = "rke-cp01") -> None:
    """Remove the node's token file, without which a reset does not start."""
    host = require_host(world, node)
    host.files.remove(f"{host.data_dir}/server/token")


@fault("encryption", "secrets-encrypt reports this status, stage and hash on the node")
def inject_encryption_status(
    world: World,
    *,
    node: str = "rke-cp01",
    enabled: bool = True,
    stage: str = "start",
    key: str = "aescbckey",
    hash_matches: bool = True,
) -> None:
    """Set the node's encryption status.

    Each server has its own status, and only the hashes of annotated nodes are compared.
    """
    host = require_host(world, node)
    host.encryption = replace(host.encryption, enabled=enabled, stage=stage, key=key)
    if not hash_matches and world.objects.get("Node", "", host.name):
        hashed = f"{stage}-{world.seed.derive_hex('other encryption', host.name, digits=64)}"
        annotations = {"rke2.io/encryption-config-hash": hashed}
        world.objects.merge("Node", "", host.name, {"metadata": {"annotations": annotations}})


@fault(
    "encryption-not-annotated",
    "the node has no encryption hash annotation, so it is silently skipped",
)
def inject_encryption_not_annotated(world: World, node: str = "rke-cp03") -> None:
    """Remove the node's hash annotation. RKE2 still prints `All hashes match`."""
    name = require_host(world, node).name
    if world.objects.get("Node", "", name):
        annotations = {"rke2.io/encryption-config-hash": None}
        world.objects.merge("Node", "", name, {"metadata": {"annotations": annotations}})


@fault("frozen-drill", "a colleague's restore drill has left all servers stopped and sealed")
def inject_frozen_drill(world: World) -> None:
    """Leave the files of a drill that died after its reset, for commands that only read them."""
    guard = f"[Unit]\nAssertPathExistsGlob=!{_SEAL_DIR}/sealed-*\n"
    guard += f"AssertPathExistsGlob=!{_SEAL_DIR}/reset-*\n"
    for host in world.control_planes:
        run_rke2_killall(world, host)
        files = host.files
        files.add_file(
            "/etc/systemd/system/rke2-server.service.d/90-rke2-acceptance.conf", guard.encode()
        )
        database = f"{host.data_dir}/server/db"
        if host is world.first_control_plane:
            files.add_file(f"{_SEAL_DIR}/reset-{_FROZEN_RUN}", b"")
            files.add_file(f"{database}/reset-flag", b"")
            output = f"/var/lib/rancher/rke2-acceptance/reset-{_FROZEN_RUN}.err"
            files.add_file(output, b'{"level":"info","msg":"restored snapshot"}\n')
        elif files.exists(database):
            files.add_file(f"{_SEAL_DIR}/sealed-{_FROZEN_RUN}", b"")
            files.move(database, f"{database}.sealed-{_FROZEN_RUN}")
