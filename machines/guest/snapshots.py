"""The fake `rke2 etcd-snapshot`: the command, and the server side that uses the real etcd."""

from __future__ import annotations

import datetime
import json
import re
import sys
import threading
import time
from typing import TYPE_CHECKING, Any, Final

import yaml

from . import client, etcd, journal
from .config import list_unknown_flags
from .paths import CONFIG, SNAPSHOTS

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from .api import Json

SNAPSHOT_URL_PATH: Final = "/db/snapshot"
_UNKNOWN_COMMAND_EXIT_CODE: Final = 3
_HEADINGS: Final = ("Name", "Location", "Size", "Created")
_TIMESTAMP_SUFFIX_PATTERN = re.compile(r"-(\d+)(?:\.zip)?$")
_save_lock = threading.Lock()


def handle_save_request(node: str, request: Json) -> Json:
    """Save a snapshot named `<name>-<node>-<unix seconds>` and return the response.

    If saving fails, `saved` is empty. The real server behaves the same way, and its client then
    prints nothing and exits with status 0.

    Raises:
        RuntimeError: Another save is in progress, or etcd has no quorum.
    """
    if not _save_lock.acquire(blocking=False):
        raise RuntimeError("snapshot save already in progress")
    try:
        _wait_for_quorum()
        name = f"{request['name']}-{node}-{round(time.time())}"
        path = SNAPSHOTS / name
        journal.info(f"Saving etcd snapshot to {path}")
        try:
            SNAPSHOTS.mkdir(mode=0o700, parents=True, exist_ok=True)
            etcd.save_snapshot(path)
            path.chmod(0o600)
        except (etcd.EtcdError, OSError) as error:
            journal.error(f"Failed to take etcd snapshot: {error}")
            return {"saved": []}
        return {"saved": [name]}
    finally:
        _save_lock.release()


def _wait_for_quorum() -> None:
    """Wait until etcd reports itself healthy, and raise `RuntimeError` on timeout."""
    deadline = time.monotonic() + client.REQUEST_TIMEOUT_SECONDS
    while True:
        try:
            etcd.run_etcdctl_json("endpoint", "health")
        except etcd.EtcdError as error:
            if time.monotonic() > deadline:
                raise RuntimeError(f"failed to check etcd status for snapshot: {error}") from None
            time.sleep(1)
        else:
            return


def list_snapshots(node: str) -> list[Json]:
    """Return every file in the snapshot directory, oldest first, even empty or partial ones."""
    rows = [
        {
            "name": path.name,
            "node": node,
            "location": f"file://{path}",
            "size": path.stat().st_size,
            "created": int(match[1])
            if (match := _TIMESTAMP_SUFFIX_PATTERN.search(path.name))
            else int(path.stat().st_mtime),
        }
        for path in (sorted(SNAPSHOTS.iterdir()) if SNAPSHOTS.is_dir() else [])
        if path.is_file()
    ]
    return sorted(rows, key=lambda row: int(str(row["created"])))


def run_etcd_snapshot(arguments: Sequence[str]) -> int:
    """Emulate `rke2 etcd-snapshot save` and `ls`, and return the exit status."""
    verb, rest = (arguments[0], arguments[1:]) if arguments else ("", [])
    if verb not in {"save", "ls", "list", "l"}:
        sys.stderr.write(f"No help topic for '{verb}'\n")
        return _UNKNOWN_COMMAND_EXIT_CODE
    for flag in list_unknown_flags(CONFIG):
        journal.warning(f"Unknown flag --{flag} found in config.yaml, skipping\n")
    try:
        if verb == "save":
            _request_save(_parse_options(rest, {"--name": "on-demand"})["--name"])
        else:
            _print_snapshot_list(_parse_options(rest, {"-o": "table"})["-o"])
    except client.FatalError as error:
        return client.report_fatal_error(error)
    return 0


def _request_save(name: str) -> None:
    """Ask the local RKE2 server to save an etcd snapshot, and log the snapshot's name."""
    for saved in client.call_local_supervisor("POST", SNAPSHOT_URL_PATH, {"name": name})["saved"]:
        journal.info(f"Snapshot {saved} saved.")


def _print_snapshot_list(output_format: str) -> None:
    """Print the local RKE2 server's etcd snapshots as a table, JSON or YAML."""
    if output_format not in {"table", "json", "yaml"}:
        raise client.FatalError(f"invalid output format: {output_format}")
    rows = client.call_local_supervisor("GET", SNAPSHOT_URL_PATH)
    if output_format == "table":
        sys.stdout.write(_format_table(rows))
    elif output_format == "json":
        sys.stdout.write(json.dumps(_build_snapshot_file_list(rows), indent=4) + "\n")
    else:
        sys.stdout.write(yaml.safe_dump(_build_snapshot_file_list(rows)))


def _parse_options(arguments: Sequence[str], defaults: dict[str, str]) -> dict[str, str]:
    """Return the defaults overridden by the flags, or raise `FatalError` for a bad flag."""
    # The stand-in has only one data directory, so that flag is accepted and ignored.
    options = {"--data-dir": "", **defaults}
    remaining = list(arguments)
    while remaining:
        name, equals, value = remaining.pop(0).partition("=")
        if name not in options:
            raise client.FatalError(f"flag provided but not defined: {name}")
        if not equals and not remaining:
            raise client.FatalError(f"flag needs an argument: {name}")
        options[name] = value if equals else remaining.pop(0)
    return options


def _build_snapshot_file_list(rows: Iterable[Any]) -> Json:
    """Return the snapshots as a Kubernetes List of ETCDSnapshotFile objects."""
    return {
        "kind": "List",
        "apiVersion": "v1",
        "metadata": {},
        "items": [
            {
                "kind": "ETCDSnapshotFile",
                "apiVersion": "k3s.cattle.io/v1",
                "metadata": {
                    "name": f"local-{row['name']}",
                    "labels": {"etcd.rke2.cattle.io/snapshot-storage-node": row["node"]},
                },
                "spec": {
                    "snapshotName": row["name"],
                    "nodeName": row["node"],
                    "location": row["location"],
                },
                "status": {
                    "size": str(row["size"]),
                    "creationTime": _format_timestamp(row["created"]),
                    "readyToUse": True,
                },
            }
            for row in rows
        ],
    }


def _format_table(rows: Iterable[Any]) -> str:
    """Return a text table with the name, location, size and creation time of each snapshot."""
    cells = [_HEADINGS] + [
        (row["name"], row["location"], str(row["size"]), _format_timestamp(row["created"]))
        for row in rows
    ]
    widths = [max(len(line[column]) for line in cells) for column in range(len(_HEADINGS) - 1)]
    return "".join(
        " ".join([*map(str.ljust, line[:-1], widths), line[-1]]) + "\n" for line in cells
    )


def _format_timestamp(seconds: int) -> str:
    """Return a Unix time as an RFC 3339 timestamp in UTC."""
    moment = datetime.datetime.fromtimestamp(seconds, datetime.UTC)
    return moment.strftime("%Y-%m-%dT%H:%M:%SZ")
