"""`rke2 etcd-snapshot save|ls|delete` (captures: k3s-snapshot.out)."""

import json
from contextlib import suppress
from datetime import UTC, datetime

import yaml

from rke2_acceptance.lab.api.kinds import stamp
from rke2_acceptance.lab.api.objects import Object
from rke2_acceptance.lab.model import journal
from rke2_acceptance.lab.model.filesystem import FileError, Kind
from rke2_acceptance.lab.model.layout import HOME, USER
from rke2_acceptance.lab.model.trouble import Save
from rke2_acceptance.lab.subjects.etcd.databases import SNAPSHOTS
from rke2_acceptance.lab.subjects.imitation import aligned
from rke2_acceptance.lab.subjects.restore import snapshots
from rke2_acceptance.lab.tools.call import Call, UsageError, split

# The subcommand's own keys; everything else in config.yaml is for the server alone.
_OWN_KEYS = ("data-dir", "debug", "node-name", "etcd-snapshot-dir")
_SERVER = "127.0.0.1:9345"


async def etcd_snapshot(call: Call, words: list[str]) -> int:
    """`save [--name NAME]`, `ls [-o json]`, `delete NAMES…`; warnings of config.yaml come first."""
    with suppress(FileError):
        config = yaml.safe_load(call.files.read("/etc/rancher/rke2/config.yaml", call.user)) or {}
        for key in (key for key in config if key not in _OWN_KEYS):
            # Once per value, and the newline is literal.
            for _ in config[key] if isinstance(config[key], list) else [key]:
                text = f"Unknown flag --{key} found in config.yaml, skipping\\n"
                journal.complain(call, "warning", text)
    refuse = "Incorrect Usage: flag provided but not defined: {flag}"
    options = split(words, valued=("--name", "-o|--output"), name="rke2", refuse=refuse)
    verb, *names = options.rest or [""]
    known = ("delete",) if names else ("save", "ls", "list", "l")
    if verb not in known or options.get("-o") not in (None, "json"):
        raise UsageError("rke2: the lab knows `save`, `ls [-o json]` and `delete NAMES` only", 3)
    if "supervisor" not in call.host.processes:
        why = f'Get "https://{_SERVER}/cacerts": dial tcp {_SERVER}: connect: connection refused'
        return journal.fatal(call, f"failed to get CA certs: {why}")
    if verb == "save":
        return _save(call, options.get("--name") or "on-demand")
    for name in names:
        if name in call.files.children(SNAPSHOTS):
            call.files.remove(f"{SNAPSHOTS}/{name}")
            journal.complain(call, "info", f"Snapshot {name} deleted.")
        else:
            journal.complain(call, "warning", f"Snapshot {name} not found.")
    if not names:
        _list(call, as_json="-o" in options)
    return 0


def _save(call: Call, base: str) -> int:
    world, host, trouble = call.world, call.host, call.world.trouble.save
    if refusal := _refusal(call):
        text = "etcd-snapshot error ID 10767"
        journal.logrus(world, host, "error", f"{text}: {refusal}")
        return journal.fatal(call, f"see server log for details: Internal error occurred: {text}")
    cluster = world.cluster_of(host)
    assert cluster is not None
    if trouble is Save.LEARNER or cluster.on(host.name)[0].learner:
        journal.complain(call, "warning", "Unable to take snapshot: not supported for learner")
        return 0
    base = "etcd-snapshot" if trouble is Save.OTHER_NAME else base
    ending = ".zip" if trouble is Save.COMPRESSED else ""
    name = f"{base}-{host.name}-{int(world.now(host).timestamp())}{ending}"
    path = f"{SNAPSHOTS}/{name}"
    content = b"" if trouble is Save.EMPTY else snapshots.capture(world, cluster)
    if "/" in name or trouble is Save.SILENT or host.free < len(content):
        why = "no such file or directory" if "/" in name else "no space left on device"
        text = f"Failed to take etcd snapshot: could not write snapshot: write {path}.part: {why}"
        journal.logrus(world, host, "error", text)
        return 0
    host.files.file(path, content, 0o600)
    for other in world.trouble.namesakes:
        # An earlier run's copy that only its content tells from this one.
        world.hosts[other].files.folder(f"{HOME}/rke2-snapshots", 0o700, USER)
        world.hosts[other].files.file(f"{HOME}/rke2-snapshots/{name}", content[::-1], 0o600, USER)
    journal.logrus(world, host, "info", f"Saving etcd snapshot to {path}")
    if trouble is Save.TIMEOUT:
        why = "context deadline exceeded (Client.Timeout exceeded while awaiting headers)"
        return journal.fatal(call, f'Post "https://{_SERVER}/db/snapshot": {why}')
    if trouble is not Save.NO_LINE:
        journal.complain(call, "info", f"Snapshot {name} saved.")
    return 0


def _refusal(call: Call) -> str:
    """What the server side logs when it does not even begin."""
    if not call.shell.exists(SNAPSHOTS):
        return f"failed to get etcd-snapshot-dir: stat {SNAPSHOTS}: no such file or directory"
    if call.files.entry(SNAPSHOTS).kind is not Kind.FOLDER:
        return f"failed to get etcd-snapshot-dir: {SNAPSHOTS} is not a directory"
    if not call.world.etcd_serves(call.host):
        return "failed to get etcd status: context deadline exceeded"
    busy = call.world.trouble.save is Save.IN_PROGRESS
    return "snapshot save already in progress" if busy else ""


def _list(call: Call, *, as_json: bool) -> None:
    """Every file, oldest first; half-written ones too."""
    born = call.world.seed.born.timestamp()
    files = {
        name: call.files.entry(f"{SNAPSHOTS}/{name}") for name in call.files.children(SNAPSHOTS)
    }
    rows = [("Name", "Location", "Size", "Created")]
    for seconds, name in sorted((entry.modified or born, name) for name, entry in files.items()):
        created = stamp(datetime.fromtimestamp(seconds, UTC))
        rows.append((name, f"file://{SNAPSHOTS}/{name}", str(files[name].length), created))
    if as_json:
        items = [_item(call.host.name, *row) for row in rows[1:]]
        document = {"kind": "List", "apiVersion": "v1", "metadata": {}, "items": items}
        call.say(json.dumps(document, indent=4))
    else:
        call.say(*aligned(rows))


def _item(host: str, name: str, location: str, size: str, created: str) -> Object:
    labels = {"etcd.rke2.cattle.io/snapshot-storage-node": host}
    return {
        "kind": "ETCDSnapshotFile",
        "apiVersion": "k3s.cattle.io/v1",
        "metadata": {"name": f"local-{name}", "labels": labels},
        "spec": {"snapshotName": name, "nodeName": host, "location": location},
        "status": {"size": size, "creationTime": created, "readyToUse": True},
    }
