"""Faults of snapshots and of the restore: each shows only when it is tried."""

from dataclasses import replace

from rke2_acceptance.lab.components.fault_helpers import require_choice
from rke2_acceptance.lab.faults.registry import FaultError, fault, require_host
from rke2_acceptance.lab.model.injected_faults import (
    ClusterResetOutcome,
    RejoinOutcome,
    RepeatedLogLine,
    SnapshotSaveOutcome,
)
from rke2_acceptance.lab.model.provision import RKE2_DATA_DIR
from rke2_acceptance.lab.model.world import World


@fault("snapshot-save", f"what becomes of a save: {', '.join(SnapshotSaveOutcome)}")
def inject_snapshot_save_failure(world: World, how: str) -> None:
    """Rc 0 alone proves nothing (facts/real-run 17)."""
    world.faults.save_outcome = SnapshotSaveOutcome(
        require_choice("how", how, list(SnapshotSaveOutcome))
    )


@fault("snapshot-copy-damaged", "a byte of what is copied to the host gets lost")
def inject_snapshot_copy_damaged(world: World, host: str = "wetopi-ops01") -> None:
    """The copy has the size of the original, and another digest."""
    world.faults.corrupt_copy_hosts.add(require_host(world, host).name)


@fault("snapshot-name-taken", "an older copy on the host has the next snapshot's name and size")
def inject_snapshot_name_taken(world: World, host: str = "wetopi-ops01") -> None:
    """Two saves within one second get one name."""
    world.faults.snapshot_name_clash_hosts.add(require_host(world, host).name)


@fault("disk-full", "so many bytes are free on the host")
def inject_disk_full(world: World, host: str, bytes: int = 4096) -> None:  # noqa: A002
    """A save fails silently, a copy has no room."""
    require_host(world, host).free_disk_bytes = bytes


@fault("cluster-reset", f"what becomes of a cluster-reset: {', '.join(ClusterResetOutcome)}")
def inject_cluster_reset_failure(world: World, how: str) -> None:
    """The rows of facts/real-run, Restore, and commands.md 4.2."""
    world.faults.reset_outcome = ClusterResetOutcome(
        require_choice("how", how, list(ClusterResetOutcome))
    )


@fault("peer-rejoins", f"how the node comes up without its database: {', '.join(RejoinOutcome)}")
def inject_peer_rejoin_failure(world: World, how: str, node: str = "rke-cp02") -> None:
    """A third voter that never is one."""
    world.faults.rejoin_outcomes[require_host(world, node).name] = RejoinOutcome(
        require_choice("how", how, list(RejoinOutcome))
    )


@fault("stray-pod", "the node's container runtime runs a pod that the API does not know")
def inject_stray_pod(
    world: World, node: str = "rke-cp02", name: str = "made-after-the-snapshot"
) -> None:
    """It was made after the snapshot (kubernetes#131115)."""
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
    """`times: 0` is for ever."""
    if unit not in ("rke2-server", "etcd"):
        raise FaultError(f"`unit` is rke2-server or etcd, not `{unit}`")
    lines = world.faults.repeated_log_lines.setdefault(require_host(world, node).name, [])
    lines.append(RepeatedLogLine(text, times, every, unit))


@fault("token-differs", "the node's token file holds another secret than the controller's")
def inject_token_differs(world: World, node: str = "rke-cp01") -> None:
    """A reset would end in `encrypted with different token`."""
    files = require_host(world, node).files
    files.add_file(
        f"{RKE2_DATA_DIR}/server/token", f"K10{'0' * 64}::server:{'1' * 32}\n".encode(), 0o600
    )


@fault("token-missing", "the node has no token file")
def inject_token_missing(world: World, node: str = "rke-cp01") -> None:
    """A reset would not begin."""
    require_host(world, node).files.remove(f"{RKE2_DATA_DIR}/server/token")


@fault("encryption", "what secrets-encrypt says on the node of status, stage and hash")
def inject_encryption_status(
    world: World,
    *,
    node: str = "rke-cp01",
    enabled: bool = True,
    stage: str = "start",
    key: str = "aescbckey",
    hash_matches: bool = True,
) -> None:
    """Each server has its own view; only annotated nodes are compared."""
    host = require_host(world, node)
    host.encryption = replace(host.encryption, enabled=enabled, stage=stage, key=key)
    if not hash_matches and world.objects.get("Node", "", host.name):
        hashed = f"{stage}-{world.seed.derive_hex('other encryption', host.name, digits=64)}"
        annotations = {"rke2.io/encryption-config-hash": hashed}
        world.objects.merge("Node", "", host.name, {"metadata": {"annotations": annotations}})


@fault("encryption-not-annotated", "the node has no encryption hash: it is skipped in silence")
def inject_encryption_not_annotated(world: World, node: str = "rke-cp03") -> None:
    """`All hashes match` is printed nevertheless (facts/real-run 24)."""
    name = require_host(world, node).name
    if world.objects.get("Node", "", name):
        annotations = {"rke2.io/encryption-config-hash": None}
        world.objects.merge("Node", "", name, {"metadata": {"annotations": annotations}})
