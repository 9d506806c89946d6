"""Snapshot files, and `rke2 etcd-snapshot save|ls|delete` (captures: k3s-snapshot.out).

A snapshot has etcd's real format. It contains the cluster's objects and RKE2's bootstrap data.
"""

import hashlib
import io
import json
import zipfile
from contextlib import suppress
from datetime import UTC, datetime

from rke2_acceptance.common.workstation.yaml_loader import load_yaml
from rke2_acceptance.lab.api.objects import (
    KubeObject,
    ObjectStore,
    format_micro_timestamp,
    format_timestamp,
)
from rke2_acceptance.lab.components.etcd import database, stored_objects
from rke2_acceptance.lab.components.etcd.etcd import EtcdCluster
from rke2_acceptance.lab.components.nodes import passwd
from rke2_acceptance.lab.model import journal
from rke2_acceptance.lab.model.filesystem import FileError, FileType
from rke2_acceptance.lab.model.injected_faults import SnapshotSaveOutcome
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.tools.call import Invocation, UsageError, format_table, parse_arguments

_PAGE_BYTES = 512
_MIN_DATABASE_PAGES = 159
_CHECKSUM_BYTES = 32

# The subcommand accepts these keys. All other keys in config.yaml are only for the server.
_ACCEPTED_CONFIG_KEYS = ("data-dir", "debug", "node-name", "etcd-snapshot-dir")
_SUPERVISOR_ADDRESS = "127.0.0.1:9345"


class SnapshotError(Exception):
    """A snapshot cannot be restored. The message is the one that etcd prints."""


def build_snapshot(world: World, cluster: EtcdCluster) -> bytes:
    """Return the content of a snapshot of the cluster's current objects.

    Its size modulo 512 is 32, and the last 32 bytes are the SHA-256 digest of the rest.
    """
    return build_snapshot_of(world, world.get_cluster_store(cluster).list_all())


def build_snapshot_of(
    world: World, objects: list[KubeObject], state: dict[bytes, database.Entries] | None = None
) -> bytes:
    """Return the content of a snapshot with these objects, and these buckets of etcd's state."""
    files = stored_objects.list_bootstrap_files(world.pki) | {"PasswdFile": passwd.render(world)}
    plaintext = stored_objects.format_bootstrap_data(files, world.seed.created_at)
    bootstrap = stored_objects.encrypt_bootstrap_data(plaintext, world.seed.join_secret)
    records = [database.build_record(2, *bootstrap)]
    for item in objects:
        key = stored_objects.get_etcd_key(item)
        value = stored_objects.encode_object(item)
        records.append(database.build_record(stored_objects.get_revision(item), key, value))
    # The version of an etcd cluster is that of its oldest member.
    version = min(host.rke2.etcd for host in world.control_planes)
    buckets = database.build_buckets(records, version) | (state or {})
    return database.write_snapshot(buckets, _MIN_DATABASE_PAGES)


def _compress(name: str, content: bytes) -> bytes:
    """Return a ZIP archive whose only member is the snapshot."""
    buffer = io.BytesIO()
    with zipfile.ZipFile(buffer, "w", zipfile.ZIP_DEFLATED) as archive:
        archive.writestr(name.removesuffix(".zip"), content)
    return buffer.getvalue()


def load_snapshot(path: str, content: bytes) -> ObjectStore:
    """Return the objects in a snapshot, or raise SnapshotError if it is corrupt.

    The errors are those of etcd (captures: k3s-reset.out).
    """
    if len(content) < _CHECKSUM_BYTES:
        raise SnapshotError(f"seek {path}: invalid argument")
    if len(content) % _PAGE_BYTES != _CHECKSUM_BYTES:
        raise SnapshotError("snapshot missing hash but --skip-hash-check=false")
    body, trailer = content[:-_CHECKSUM_BYTES], content[-_CHECKSUM_BYTES:]
    expected, actual = (
        " ".join(map(str, digest)) for digest in (trailer, hashlib.sha256(body).digest())
    )
    if actual != expected:
        raise SnapshotError(f"expected sha256 [{expected}], got [{actual}]")
    store = ObjectStore()
    for item in filter(None, map(stored_objects.decode_object, database.read_values(body))):
        if item["kind"] == "Lease" and item["metadata"].get("namespace") == "kube-node-lease":
            # The lab's kubelets renew only a Lease that has this initial value.
            created_at = datetime.fromisoformat(item["metadata"]["creationTimestamp"])
            item["spec"]["renewTime"] = format_micro_timestamp(created_at)
        # A restore keeps the revision of each object.
        store.version = stored_objects.get_revision(item) - 1
        store.put(item)
    return store


async def run_etcd_snapshot(call: Invocation, arguments: list[str]) -> int:
    """Simulate `save [--name NAME]`, `ls [-o json]` and `delete NAMES…`.

    Like the real command, it first warns about the keys in config.yaml that it does not know.
    """
    with suppress(FileError):
        config = load_yaml(call.files.read("/etc/rancher/rke2/config.yaml", call.user)) or {}
        for key in (key for key in config if key not in _ACCEPTED_CONFIG_KEYS):
            # The real command warns once per value, and prints a literal backslash and n.
            for _ in config[key] if isinstance(config[key], list) else [key]:
                text = f"Unknown flag --{key} found in config.yaml, skipping\\n"
                journal.print_logrus_line(call, "warning", text)
    error_template = "Incorrect Usage: flag provided but not defined: {flag}"
    options = parse_arguments(
        arguments, value_flags=("--name", "-o|--output"), name="rke2", error_template=error_template
    )
    verb, *names = options.positional or [""]
    supported_verbs = ("delete",) if names else ("save", "ls", "list", "l")
    if verb not in supported_verbs or options.get("-o") not in (None, "json"):
        raise UsageError("rke2: the lab supports only `save`, `ls [-o json]` and `delete NAMES`", 3)
    if "supervisor" not in call.host.processes:
        reason = (
            f'Get "https://{_SUPERVISOR_ADDRESS}/cacerts": dial tcp {_SUPERVISOR_ADDRESS}: '
            f"connect: connection refused"
        )
        return journal.fail_with_fatal_log(call, f"failed to get CA certs: {reason}")
    if call.host.rke2.is_preparing:
        return journal.fail_with_fatal_log(call, "failed to get CA certs: starting")
    if verb == "save":
        return save_snapshot(call, options.get("--name") or "on-demand", call.world.now(call.host))
    for name in names:
        if name in call.files.list_directory(call.host.snapshots_dir):
            call.files.remove(f"{call.host.snapshots_dir}/{name}")
            call.world.get_host_store(call.host).delete("ETCDSnapshotFile", "", f"local-{name}")
            journal.print_logrus_line(call, "info", f"Snapshot {name} deleted.")
        else:
            journal.print_logrus_line(call, "warning", f"Snapshot {name} not found.")
    if not names:
        _print_snapshot_list(call, as_json="-o" in options)
    return 0


def save_snapshot(call: Invocation, name_prefix: str, now: datetime) -> int:
    """Save a snapshot, or fail as the injected fault requires, and return the exit status."""
    world, host, outcome = call.world, call.host, call.world.faults.save_outcome
    if error := _get_save_error(call):
        text = "etcd-snapshot error ID 10767"
        journal.write_rke2_journal_entry(world, host, "error", f"{text}: {error}")
        return journal.fail_with_fatal_log(
            call, f"see server log for details: Internal error occurred: {text}"
        )
    cluster = world.get_etcd_cluster(host)
    assert cluster is not None
    if outcome is SnapshotSaveOutcome.LEARNER or cluster.list_members_on(host.name)[0].learner:
        journal.print_logrus_line(
            call, "warning", "Unable to take snapshot: not supported for learner"
        )
        return 0
    name_prefix = "etcd-snapshot" if outcome is SnapshotSaveOutcome.OTHER_NAME else name_prefix
    suffix = ".zip" if outcome is SnapshotSaveOutcome.COMPRESSED else ""
    name = f"{name_prefix}-{host.name}-{int(now.timestamp())}{suffix}"
    path = f"{call.host.snapshots_dir}/{name}"
    content = b"" if outcome is SnapshotSaveOutcome.EMPTY else build_snapshot(world, cluster)
    if outcome is SnapshotSaveOutcome.DAMAGED_DATABASE:
        # etcd hashes whatever it has read. Only the two meta pages stay intact.
        body = content[:8192].ljust(len(content) - 32, b"\0")
        content = body + hashlib.sha256(body).digest()
    if outcome is SnapshotSaveOutcome.COMPRESSED:
        content = _compress(name, content)
    if "/" in name or outcome is SnapshotSaveOutcome.SILENT or host.free_disk_bytes < len(content):
        reason = "no such file or directory" if "/" in name else "no space left on device"
        text = (
            f"Failed to take etcd snapshot: could not write snapshot: write {path}.part: {reason}"
        )
        journal.write_rke2_journal_entry(world, host, "error", text)
        return 0
    host.files.add_file(path, content, 0o600)
    row = name, f"file://{path}", str(len(content)), format_timestamp(now)
    world.get_cluster_store(cluster).put(_build_snapshot_file_object(call, *row))
    for other in world.faults.snapshot_name_clash_hosts:
        # This copy from an earlier run differs from the new snapshot only in its content.
        files, machine = world.hosts[other].files, world.hosts[other].machine
        files.add_directory(f"{machine.home}/rke2-snapshots", 0o700, machine.user)
        files.add_file(f"{machine.home}/rke2-snapshots/{name}", content[::-1], 0o600, machine.user)
    journal.write_rke2_journal_entry(world, host, "info", f"Saving etcd snapshot to {path}")
    if outcome is SnapshotSaveOutcome.TIMEOUT:
        reason = "context deadline exceeded (Client.Timeout exceeded while awaiting headers)"
        return journal.fail_with_fatal_log(
            call, f'Post "https://{_SUPERVISOR_ADDRESS}/db/snapshot": {reason}'
        )
    if outcome is not SnapshotSaveOutcome.NO_LINE:
        journal.print_logrus_line(call, "info", f"Snapshot {name} saved.")
    return 0


def _get_save_error(call: Invocation) -> str:
    """Return the error that the server logs if a save cannot start, or an empty string."""
    directory = call.host.snapshots_dir
    if not call.host.machine.has_etcd:
        return "etcd datastore disabled"
    if not call.shell.exists(directory):
        return f"failed to get etcd-snapshot-dir: stat {directory}: no such file or directory"
    if call.files.get_entry(directory).kind is not FileType.DIRECTORY:
        return f"failed to get etcd-snapshot-dir: {directory} is not a directory"
    if not call.world.is_etcd_available(call.host):
        return "failed to get etcd status: context deadline exceeded"
    busy = call.world.faults.save_outcome is SnapshotSaveOutcome.IN_PROGRESS
    return "snapshot save already in progress" if busy else ""


def _print_snapshot_list(call: Invocation, *, as_json: bool) -> None:
    """Print every file in the snapshot directory, including partial ones, oldest first."""
    directory = call.host.snapshots_dir
    default_time = call.world.seed.created_at.timestamp()
    files = {
        name: call.files.get_entry(f"{directory}/{name}")
        for name in call.files.list_directory(call.host.snapshots_dir)
    }
    rows = [("Name", "Location", "Size", "Created")]
    for seconds, name in sorted(
        (entry.modified or default_time, name) for name, entry in files.items()
    ):
        created = format_timestamp(datetime.fromtimestamp(seconds, UTC))
        rows.append((name, f"file://{directory}/{name}", str(files[name].length), created))
    if as_json:
        items = [_build_snapshot_file_object(call, *row) for row in rows[1:]]
        document = {"kind": "List", "apiVersion": "v1", "metadata": {}, "items": items}
        call.print_lines(json.dumps(document, indent=4))
    else:
        call.print_lines(*format_table(rows))


def _build_snapshot_file_object(
    call: Invocation, name: str, location: str, size: str, created: str
) -> KubeObject:
    """Build the ETCDSnapshotFile object that describes a snapshot stored on the host."""
    host, uid = call.host.name, call.world.seed.derive_uuid("ETCDSnapshotFile", f"local-{name}")
    labels = {"etcd.rke2.cattle.io/snapshot-storage-node": host}
    token_hash = stored_objects.hash_token(call.world.seed.join_secret)
    annotations = {"etcd.rke2.cattle.io/snapshot-token-hash": token_hash}
    return {
        "kind": "ETCDSnapshotFile",
        "apiVersion": "k3s.cattle.io/v1",
        "metadata": {
            "name": f"local-{name}",
            "uid": uid,
            "labels": labels,
            "annotations": annotations,
        },
        "spec": {"snapshotName": name, "nodeName": host, "location": location},
        "status": {"size": size, "creationTime": created, "readyToUse": True},
    }
