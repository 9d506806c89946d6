"""`rke2 etcd-snapshot save|ls|delete` (captures: k3s-snapshot.out)."""

import json
from contextlib import suppress
from datetime import UTC, datetime

import yaml

from rke2_acceptance.lab.api.builders import format_timestamp
from rke2_acceptance.lab.api.objects import KubeObject
from rke2_acceptance.lab.components.etcd.databases import SNAPSHOTS_DIR
from rke2_acceptance.lab.components.program_helpers import format_table
from rke2_acceptance.lab.components.restore import snapshots
from rke2_acceptance.lab.model import journal
from rke2_acceptance.lab.model.filesystem import FileError, FileType
from rke2_acceptance.lab.model.injected_faults import SnapshotSaveOutcome
from rke2_acceptance.lab.model.layout import SSH_USER, SSH_USER_HOME
from rke2_acceptance.lab.tools.call import Invocation, UsageError, parse_arguments

# The subcommand's own keys; everything else in config.yaml is for the server alone.
_ACCEPTED_CONFIG_KEYS = ("data-dir", "debug", "node-name", "etcd-snapshot-dir")
_SUPERVISOR_ADDRESS = "127.0.0.1:9345"


async def run_etcd_snapshot(call: Invocation, arguments: list[str]) -> int:
    """`save [--name NAME]`, `ls [-o json]`, `delete NAMES…`; warnings of config.yaml come first."""
    with suppress(FileError):
        config = yaml.safe_load(call.files.read("/etc/rancher/rke2/config.yaml", call.user)) or {}
        for key in (key for key in config if key not in _ACCEPTED_CONFIG_KEYS):
            # Once per value, and the newline is literal.
            for _ in config[key] if isinstance(config[key], list) else [key]:
                text = f"Unknown flag --{key} found in config.yaml, skipping\\n"
                journal.print_logrus_line(call, "warning", text)
    refuse = "Incorrect Usage: flag provided but not defined: {flag}"
    options = parse_arguments(
        arguments, value_flags=("--name", "-o|--output"), name="rke2", error_template=refuse
    )
    verb, *names = options.positional or [""]
    known = ("delete",) if names else ("save", "ls", "list", "l")
    if verb not in known or options.get("-o") not in (None, "json"):
        raise UsageError("rke2: the lab knows `save`, `ls [-o json]` and `delete NAMES` only", 3)
    if "supervisor" not in call.host.processes:
        why = (
            f'Get "https://{_SUPERVISOR_ADDRESS}/cacerts": dial tcp {_SUPERVISOR_ADDRESS}: '
            f"connect: connection refused"
        )
        return journal.fail_with_fatal_log(call, f"failed to get CA certs: {why}")
    if verb == "save":
        return _save_snapshot(call, options.get("--name") or "on-demand")
    for name in names:
        if name in call.files.list_directory(SNAPSHOTS_DIR):
            call.files.remove(f"{SNAPSHOTS_DIR}/{name}")
            journal.print_logrus_line(call, "info", f"Snapshot {name} deleted.")
        else:
            journal.print_logrus_line(call, "warning", f"Snapshot {name} not found.")
    if not names:
        _print_snapshot_list(call, as_json="-o" in options)
    return 0


def _save_snapshot(call: Invocation, name_prefix: str) -> int:
    world, host, trouble = call.world, call.host, call.world.faults.save_outcome
    if refusal := _get_save_error(call):
        text = "etcd-snapshot error ID 10767"
        journal.write_rke2_journal_entry(world, host, "error", f"{text}: {refusal}")
        return journal.fail_with_fatal_log(
            call, f"see server log for details: Internal error occurred: {text}"
        )
    cluster = world.get_etcd_cluster(host)
    assert cluster is not None
    if trouble is SnapshotSaveOutcome.LEARNER or cluster.list_members_on(host.name)[0].learner:
        journal.print_logrus_line(
            call, "warning", "Unable to take snapshot: not supported for learner"
        )
        return 0
    name_prefix = "etcd-snapshot" if trouble is SnapshotSaveOutcome.OTHER_NAME else name_prefix
    ending = ".zip" if trouble is SnapshotSaveOutcome.COMPRESSED else ""
    name = f"{name_prefix}-{host.name}-{int(world.now(host).timestamp())}{ending}"
    path = f"{SNAPSHOTS_DIR}/{name}"
    content = (
        b"" if trouble is SnapshotSaveOutcome.EMPTY else snapshots.build_snapshot(world, cluster)
    )
    if "/" in name or trouble is SnapshotSaveOutcome.SILENT or host.free_disk_bytes < len(content):
        why = "no such file or directory" if "/" in name else "no space left on device"
        text = f"Failed to take etcd snapshot: could not write snapshot: write {path}.part: {why}"
        journal.write_rke2_journal_entry(world, host, "error", text)
        return 0
    host.files.add_file(path, content, 0o600)
    for other in world.faults.snapshot_name_clash_hosts:
        # An earlier run's copy that only its content tells from this one.
        world.hosts[other].files.add_directory(f"{SSH_USER_HOME}/rke2-snapshots", 0o700, SSH_USER)
        world.hosts[other].files.add_file(
            f"{SSH_USER_HOME}/rke2-snapshots/{name}", content[::-1], 0o600, SSH_USER
        )
    journal.write_rke2_journal_entry(world, host, "info", f"Saving etcd snapshot to {path}")
    if trouble is SnapshotSaveOutcome.TIMEOUT:
        why = "context deadline exceeded (Client.Timeout exceeded while awaiting headers)"
        return journal.fail_with_fatal_log(
            call, f'Post "https://{_SUPERVISOR_ADDRESS}/db/snapshot": {why}'
        )
    if trouble is not SnapshotSaveOutcome.NO_LINE:
        journal.print_logrus_line(call, "info", f"Snapshot {name} saved.")
    return 0


def _get_save_error(call: Invocation) -> str:
    """What the server side logs when it does not even begin."""
    if not call.shell.exists(SNAPSHOTS_DIR):
        return f"failed to get etcd-snapshot-dir: stat {SNAPSHOTS_DIR}: no such file or directory"
    if call.files.get_entry(SNAPSHOTS_DIR).kind is not FileType.DIRECTORY:
        return f"failed to get etcd-snapshot-dir: {SNAPSHOTS_DIR} is not a directory"
    if not call.world.is_etcd_available(call.host):
        return "failed to get etcd status: context deadline exceeded"
    busy = call.world.faults.save_outcome is SnapshotSaveOutcome.IN_PROGRESS
    return "snapshot save already in progress" if busy else ""


def _print_snapshot_list(call: Invocation, *, as_json: bool) -> None:
    """Every file, oldest first; half-written ones too."""
    born = call.world.seed.created_at.timestamp()
    files = {
        name: call.files.get_entry(f"{SNAPSHOTS_DIR}/{name}")
        for name in call.files.list_directory(SNAPSHOTS_DIR)
    }
    rows = [("Name", "Location", "Size", "Created")]
    for seconds, name in sorted((entry.modified or born, name) for name, entry in files.items()):
        created = format_timestamp(datetime.fromtimestamp(seconds, UTC))
        rows.append((name, f"file://{SNAPSHOTS_DIR}/{name}", str(files[name].length), created))
    if as_json:
        items = [_build_snapshot_file_object(call.host.name, *row) for row in rows[1:]]
        document = {"kind": "List", "apiVersion": "v1", "metadata": {}, "items": items}
        call.print_lines(json.dumps(document, indent=4))
    else:
        call.print_lines(*format_table(rows))


def _build_snapshot_file_object(
    host: str, name: str, location: str, size: str, created: str
) -> KubeObject:
    labels = {"etcd.rke2.cattle.io/snapshot-storage-node": host}
    return {
        "kind": "ETCDSnapshotFile",
        "apiVersion": "k3s.cattle.io/v1",
        "metadata": {"name": f"local-{name}", "labels": labels},
        "spec": {"snapshotName": name, "nodeName": host, "location": location},
        "status": {"size": size, "creationTime": created, "readyToUse": True},
    }
