"""Queries etcd's snapshots: their objects in the API, their files, and the off-node copies."""

from __future__ import annotations

import posixpath
import re
import shlex
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any, Final

from msgspec import field

from rke2_acceptance.components.restore.snapshot.files import TRAILER_BYTES
from rke2_acceptance.queries import fields
from rke2_acceptance.queries.host.files import is_file_missing
from rke2_acceptance.queries.json_models import JsonModel, convert_json
from rke2_acceptance.queries.kube import kubectl, objects
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.requests import HostCommand
from rke2_acceptance.queries.results import require_executed, require_success
from rke2_acceptance.transport.adaptation import DATA_DIR, lookup_path

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Node
    from rke2_acceptance.queries.requests import CommandResult, Result

_PREFIX: Final = "etcd.rke2.cattle.io/snapshot-"
_STAT: Final = 'stat -c "%F %s %Y %n"'
_FACTORS: Final = {"": 1, "k": 10**3, "M": 10**6, "G": 10**9, "Ki": 2**10, "Mi": 2**20, "Gi": 2**30}


class _Metadata(JsonModel, frozen=True):
    labels: dict[str, Any] = field(default_factory=dict)
    annotations: dict[str, Any] = field(default_factory=dict)
    creation_timestamp: Any = None


class _Spec(JsonModel, frozen=True):
    snapshot_name: str = ""
    node_name: str = ""
    location: str | None = None


class _Status(JsonModel, frozen=True):
    size: Any = None
    ready_to_use: Any = None
    creation_time: Any = None
    error: dict[str, Any] | None = None


class Snapshot(JsonModel, frozen=True):
    """An ETCDSnapshotFile object."""

    metadata: _Metadata
    spec: _Spec = _Spec()
    status: _Status = _Status()

    @property
    def created(self) -> datetime:
        """Return when the snapshot was taken."""
        created = self.status.creation_time or self.metadata.creation_timestamp
        return fields.require_time(created, "creationTime")

    @property
    def in_s3(self) -> bool:
        """Return whether it is stored in S3 and not on a server."""
        # The label has the name of the server otherwise, and a server can be named `s3` too.
        is_labelled = self.metadata.labels.get(f"{_PREFIX}storage-node") == "s3"
        return is_labelled and not (self.spec.location or "").startswith("file://")

    @property
    def path(self) -> str:
        """Return the path of its file on the server."""
        return (self.spec.location or "").removeprefix("file://")

    @property
    def size(self) -> int:
        """Return its size in bytes. The API has a quantity, such as `5`, `"5"` or `"5Mi"`."""
        match = re.fullmatch(r"(\d+)([kMG]|[KMG]i|)", str(self.status.size))
        return int(match[1]) * _FACTORS[match[2]] if match else 0

    @property
    def token_hash(self) -> str:
        """Return the hash of the server token needed to restore it, if RKE2 recorded one."""
        return str(self.metadata.annotations.get(f"{_PREFIX}token-hash") or "")

    @property
    def defect(self) -> str:
        """Return why it cannot be restored according to the API, or an empty string."""
        if self.status.error:
            return f"failed: {self.status.error.get('message') or 'RKE2 gives no reason'}"
        if not self.size:
            return "has 0 bytes"
        return "" if self.status.ready_to_use is True else "is not ready to use"


@dataclass(frozen=True, slots=True)
class File:
    """A regular file."""

    size: int
    modified: datetime


class Snapshots(Observer):
    """The snapshots of etcd."""

    @query
    def api_snapshots(self) -> Query[list[Snapshot]]:
        """Return the snapshots that the API lists, oldest first."""
        result = yield objects.build_list_request(
            self.cluster, "/apis/k3s.cattle.io/v1/etcdsnapshotfiles"
        )
        snapshots = [
            convert_json(item, Snapshot)
            for item in objects.parse_response(result, kubectl.parse_list_items)
        ]
        return sorted(snapshots, key=lambda snapshot: snapshot.created)

    @query
    def files(self, node: Node) -> Query[dict[str, File]]:
        """Return the files in a server's default and configured snapshot directories, by path."""
        script = f'{_STAT} "$1"/server/db/snapshots/* "${{2:-/nonexistent}}"/*'
        configured = lookup_path(node, "etcd-snapshot-dir")
        command = f"sudo -n sh -c '{script}' sh {DATA_DIR} {configured}"
        return _parse_files(require_executed((yield self.command_on(node.name, command))))

    @query
    def copies(self) -> Query[dict[str, File]]:
        """Return the files in the bastion's snapshot directory, by path."""
        directory = self.cluster.operations.get("snapshots", "~/rke2-snapshots")
        command = f"stat -c '%F %s %Y %n' {directory}/*"
        return _parse_files(
            require_executed((yield self.command_on(self.cluster.admin_host, command)))
        )

    @query
    def hash_files(self, paths: dict[str, str]) -> Query[dict[str, Result]]:
        """Return the size, digest and last bytes of one file on each host, at idle priority."""
        return dict((yield {host: self._hash_file(host, path) for host, path in paths.items()}))

    def _hash_file(self, host: str, path: str) -> HostCommand:
        """Return the command that prints a snapshot file's size, SHA-256 and trailer."""
        file = shlex.quote(f"/{path.lstrip('/')}")
        script = (
            f'stat -c "%F %s %Y" {file} && test -f {file} && head -c -{TRAILER_BYTES} '
            f"{file} | sha256sum"
            f" && tail -c {TRAILER_BYTES} {file} | od -An -tx1"
        )
        command = f"sudo -n ionice -c 3 nice -n 19 sh -c {shlex.quote(script)}"
        return HostCommand(host, command, self.cluster.limits.snapshot_save)


def _parse_files(output: CommandResult) -> dict[str, File]:
    """Return the regular files in the output of `stat`, by path."""
    # The pattern of an empty directory is passed on as it is, and `stat` does not find it.
    if not is_file_missing(replace(output, stdout=b"")):
        require_success(output)
    rows = re.findall(r"(?m)^regular (?:empty )?file (\d+) (\d{1,11}) (.+)", output.text)
    return {
        posixpath.normpath(path): File(int(size), datetime.fromtimestamp(int(modified), UTC))
        for size, modified, path in rows
    }
