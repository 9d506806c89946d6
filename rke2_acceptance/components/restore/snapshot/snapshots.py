"""etcd snapshots as `rke2 etcd-snapshot` tells of them (facts, section Snapshots).

The tool's answer is on stderr, among one warning for each value of config.yaml that the subcommand
does not know. It can fail without an error: rc 0 and no `saved.` line.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from pathlib import PurePosixPath
from typing import TYPE_CHECKING, Final

from rke2_acceptance.components.restore.snapshot.files import COMPRESSED_MESSAGE
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries import fields
from rke2_acceptance.queries.commands import RKE2
from rke2_acceptance.queries.findings import Finding, Findings
from rke2_acceptance.queries.json_models import JsonModel, convert_json
from rke2_acceptance.queries.kube import kubectl as kube
from rke2_acceptance.queries.log_lines import LogLevel, parse_log_line
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.requests import HostCommand
from rke2_acceptance.queries.results import (
    ParseError,
    excerpt,
    parse_stdout,
    require_executed,
    require_success,
    stderr_reason,
)

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping

    from rke2_acceptance.components.restore.snapshot.markers import Marker
    from rke2_acceptance.inventory.cluster import Cluster, Node
    from rke2_acceptance.queries.requests import CommandResult, Request, Result

RKE2_DATA_DIR: Final = "/var/lib/rancher/rke2"

_SAVED_MESSAGE = re.compile(r"Snapshot (?P<name>\S+) saved\.")
# Whether a snapshot was written is not known after these: nobody was asked, or nobody waited.
_INCONCLUSIVE_ERRORS = ("Client.Timeout exceeded", "permission denied", "not authorized")
_LIST_COMMAND = f"sudo -n {RKE2} etcd-snapshot ls"
_FILE_SCHEME = "file://"
_QUANTITY = re.compile(r"(?P<number>\d{1,18})(?P<unit>[kMGTPE]|[KMGTPE]i)?")
_BYTES_PER_UNIT: dict[str | None, int] = {
    None: 1,
    **{unit: 1000 ** (power + 1) for power, unit in enumerate("kMGTPE")},
    **{f"{unit}i": 1024 ** (power + 1) for power, unit in enumerate("KMGTPE")},
}


@dataclass(frozen=True, slots=True)
class SnapshotName:
    """A snapshot's name read apart: `<base>-<node>-<seconds on that node's clock>[.zip]`."""

    name: str
    base: str
    node: str
    timestamp: int
    compressed: bool


@dataclass(frozen=True, slots=True)
class SaveResult:
    """One `build_save_command` under a `base` name: the `names` it says it saved, what it `error_message` of a failure."""

    node: str
    base: str
    rc: int
    names: tuple[str, ...]
    error_message: str

    @property
    def snapshot(self) -> SnapshotName | None:
        """The one snapshot of this run, if its name is the one that was asked for."""
        read = [
            saved
            for name in self.names
            if (saved := parse_snapshot_name(name, self.base, self.node))
        ]
        return read[0] if len(self.names) == len(read) == 1 else None


@dataclass(frozen=True, slots=True)
class ListedSnapshot:
    """One snapshot of a list; its location is `file:///…`, `s3://…`, or empty if it failed."""

    name: str
    node: str
    location: str
    size: int
    ready: bool
    error: str = ""

    @property
    def path(self) -> str | None:
        """Where the file is on its node; None if it is not a local file."""
        return (
            self.location.removeprefix(_FILE_SCHEME)
            if self.location.startswith(_FILE_SCHEME)
            else None
        )


class _Spec(JsonModel, frozen=True):
    snapshot_name: str
    node_name: str
    location: str = ""


class _Error(JsonModel, frozen=True):
    message: str = ""


class _Status(JsonModel, frozen=True):
    size: str = "0"
    ready_to_use: bool = False
    error: _Error = _Error()


class _LegacyEntry(JsonModel, frozen=True):
    name: str
    nodename: str
    location: str = ""
    size: int = 0
    status: str = "successful"


def parse_snapshot_name(name: str, base: str, node: str) -> SnapshotName | None:
    """The parts of a snapshot's name; None if it is another one's."""
    match = re.fullmatch(
        rf"{re.escape(base)}-{re.escape(node)}-(?P<seconds>\d{{1,12}})(?P<zip>\.zip)?", name
    )
    return match and SnapshotName(name, base, node, int(match["seconds"]), match["zip"] is not None)


def parse_save_output(output: CommandResult, node: str, base: str) -> SaveResult:
    """The answer to `etcd-snapshot save`, whatever its rc."""
    lines = [parse_log_line(line) for line in output.stderr_text.splitlines()]
    names = tuple(
        match["name"]
        for line in lines
        if line.level is LogLevel.INFO and (match := _SAVED_MESSAGE.fullmatch(line.message))
    )
    fatal = [line.message for line in lines if line.level is LogLevel.FATAL]
    said = fatal[-1] if fatal else stderr_reason(output) if output.rc else ""
    # With etcd-s3 each name is told twice: saved here, and saved there.
    return SaveResult(node, base, output.rc, tuple(dict.fromkeys(names)), said)


def parse_snapshot_list(text: str) -> tuple[ListedSnapshot, ...]:
    """`etcd-snapshot ls -o json`: a list of objects, or the flat list of older releases."""
    answer = fields.parse_json(text)
    if isinstance(answer, list):
        return tuple(map(_parse_legacy_entry, answer))
    return tuple(_parse_snapshot_object(item) for item in kube.parse_list_items(text))


def _parse_snapshot_object(item: fields.JsonObject) -> ListedSnapshot:
    spec, status = (
        convert_json(item.get("spec"), _Spec),
        convert_json(item.get("status", {}), _Status),
    )
    size, ready, error = parse_byte_quantity(status.size), status.ready_to_use, status.error.message
    return ListedSnapshot(spec.snapshot_name, spec.node_name, spec.location, size, ready, error)


def _parse_legacy_entry(item: fields.JsonObject) -> ListedSnapshot:
    row = convert_json(item, _LegacyEntry)
    ready = row.status == "successful"
    error = "" if ready else convert_json(item.get("message", row.status), str)
    return ListedSnapshot(row.name, row.nodename, row.location, row.size, ready, error)


def parse_byte_quantity(value: object) -> int:
    """A Kubernetes quantity of bytes: `651296`, `4608Ki`, `4M`."""
    match = _QUANTITY.fullmatch(convert_json(value, str))
    if match is None:
        raise ParseError("size is no quantity of bytes")
    return int(match["number"]) * _BYTES_PER_UNIT[match["unit"]]


def get_snapshot_base_name(cluster: Cluster) -> str:
    """What the runbook calls the snapshot before the add-ons."""
    return cluster.names.get("etcd_snapshot", "pre-addons-fase6")


def build_save_command(cluster: Cluster) -> HostCommand:
    """The command that saves a snapshot on the first control plane; read it with `get_save_result`."""
    return HostCommand(
        cluster.first_control_plane.name,
        f"sudo -n {RKE2} etcd-snapshot save --name {get_snapshot_base_name(cluster)}",
        cluster.limits.snapshot_save,
    )


def get_save_result(cluster: Cluster, results: Mapping[Request, Result]) -> SaveResult:
    """Read the answer to `build_save_command`.

    Raises:
        InconclusiveError: it was not run, or not answered: a snapshot may have been saved all the same.
    """
    request = build_save_command(cluster)
    return parse_save_output(
        require_executed(results[request]), request.host, get_snapshot_base_name(cluster)
    )


def is_normalized_subpath(path: str, directory: str) -> bool:
    """Whether a path is absolute, plain, and below that folder."""
    parts = PurePosixPath(path)
    return (
        parts.is_absolute()
        and ".." not in parts.parts
        and str(parts) == path
        and PurePosixPath(directory) in parts.parents
    )


class Snapshots(Observer):
    """The snapshots of control planes."""

    @query
    def on_node(self, node: Node) -> Query[tuple[ListedSnapshot, ...]]:
        """The snapshots that the supervisor on that node lists; it needs no quorum."""
        answer = yield self.command_on(node.name, f"{_LIST_COMMAND} -o json")
        return parse_stdout(require_success(answer), parse_snapshot_list)


def check_snapshot_saved(result: SaveResult) -> Findings:
    """The save ended well and names exactly one snapshot, the one that was asked for."""
    host, rows = result.node, [excerpt(result.error_message)]
    seen = f"`etcd-snapshot save` ended with rc {result.rc}"
    look = f"on {host}: sudo df {RKE2_DATA_DIR}; sudo journalctl -u rke2-server -n 50"
    if result.rc == 0:
        if (snapshot := result.snapshot) is not None:
            look = "turn `etcd-snapshot-compress` off, and save another one"
            zipped = Finding(
                f"the snapshot {COMPRESSED_MESSAGE}", where=host, details=[snapshot.name], hint=look
            )
            return (zipped,) if snapshot.compressed else ()
        saved = f"it saved {excerpt(', '.join(result.names))}"
        rows = [
            f"{saved}, must be one {result.base}-{host}-<seconds>",
            "is the disk full, or read-only?",
        ]
    elif any(text in result.error_message for text in _INCONCLUSIVE_ERRORS):
        seen = "whether the snapshot was saved is not known"
        raise InconclusiveError(
            Finding(seen, where=host, details=rows, hint=f"on {host}: {_LIST_COMMAND}")
        )
    return (Finding(seen, where=host, details=rows, hint=look),)


def check_snapshot_listed(entries: Iterable[ListedSnapshot], snapshot: SnapshotName) -> Findings:
    """The list has that snapshot once as a local file with content, below RKE2's data folder.

    What the list says of readiness is no proof: it says it of empty and half-written files, too.
    """
    host, local = (
        snapshot.node,
        [e for e in entries if e.name == snapshot.name and e.path is not None],
    )
    found = [f"has {len(local)} local files in the list, must have 1"]
    return tuple(
        Finding(
            f"the snapshot {why}",
            where=host,
            details=[snapshot.name],
            hint=f"on {host}: {_LIST_COMMAND}",
        )
        for why in (_check_list_entry(local[0], snapshot) if len(local) == 1 else found)
    )


def _check_list_entry(entry: ListedSnapshot, snapshot: SnapshotName) -> Iterator[str]:
    if entry.node != snapshot.node:
        yield f"is listed for node {excerpt(entry.node)}"
    if entry.size == 0:
        yield "has 0 bytes: an empty file is listed like a good one"
    if entry.error or not entry.ready:
        yield (
            f"is not ready to use: {excerpt(entry.error)}" if entry.error else "is not ready to use"
        )
    if not is_normalized_subpath(entry.path or "", RKE2_DATA_DIR):
        yield f"is at {excerpt(entry.location)}, must be a plain path below {RKE2_DATA_DIR}"


def check_taken_after_marker(snapshot: SnapshotName, marker: Marker) -> Findings:
    """The snapshot is not older than marker 1; both times are of the same node's clock."""
    early = int(marker.created.timestamp()) - snapshot.timestamp
    seen = f"{snapshot.name} is {early} s older than the marker that it must hold"
    return (Finding(seen, where=snapshot.node, hint="save another one"),) if early > 0 else ()
