"""`restore before --keep-data`: makes the snapshot from the database of a surviving server.

Everything after that is an ordinary restore. `survivors.py` has the rules that this adds to it.
A `--cluster-reset` without a snapshot is never used, because it rewrites the only copy in place,
leaves a flag that blocks a second try, and keeps the cluster's id.
The last writes of a server that has crashed may be only in its write-ahead log, which is not read.
"""

import os
import posixpath
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from datetime import datetime
from pathlib import Path
from typing import BinaryIO, Final

from rke2_acceptance.cluster.queries.findings import Finding, Fix, Hint, Level
from rke2_acceptance.cluster.queries.secrets import without_traceback
from rke2_acceptance.common.findings.causes import Cause
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import sanitize
from rke2_acceptance.components.backup.contents import describe_contents
from rke2_acceptance.components.backup.download import prepare_download, verify_on_server
from rke2_acceptance.components.backup.errors import SnapshotError
from rke2_acceptance.components.backup.image import open_database
from rke2_acceptance.components.backup.keyspace import Keyspace
from rke2_acceptance.components.backup.member_database import write_snapshot
from rke2_acceptance.components.backup.verify import Aspect
from rke2_acceptance.components.etcd.snapshot_files import SnapshotFiles
from rke2_acceptance.operations.restore import conditions, survivors
from rke2_acceptance.operations.restore.attempt import prepare_directory
from rke2_acceptance.operations.restore.positions import describe_read_error, read_positions
from rke2_acceptance.operations.restore.private_files import remove_stale_parts
from rke2_acceptance.operations.restore.sources import compute_sha256, list_numbered_paths
lazy from rke2_acceptance.components.backup.contents import Contents
lazy from rke2_acceptance.components.backup.image import Download
lazy from rke2_acceptance.components.backup.saved_token import SavedToken
lazy from rke2_acceptance.operations.restore.context import RestoreContext

_USE_SNAPSHOT: Final = Hint(
    "to restore a snapshot instead, replace --keep-data with --snapshot=FILE"
)
_MAX_NAME_LENGTH: Final = 200


def obtain_copy(ctx: RestoreContext) -> Path:
    """Make a snapshot of the newest database on the workstation, and return its path, or raise."""
    remove_stale_parts(ctx)
    if path := _find_copy_of_open_restore(ctx):
        return path
    ctx.require(survivors.check_quorum_is_lost(ctx.observation))
    if ctx.observation.unreachable or ctx.observation.answering:
        observed = "no database is copied until every server has answered or is off"
        raise InconclusiveError(Finding(observed, details=["any of them may have newer data"]))
    ctx.run.observation = read_positions(ctx.cluster, ctx.run.client, ctx.observation)
    server = _choose_server(ctx)
    ctx.attempt.server = server
    findings = survivors.check_member_is_voter(ctx.observation, server)
    ctx.require(_add_alternatives(ctx, finding) for finding in findings)
    return _copy_database(ctx, server)


def require_copy_is_newest(ctx: RestoreContext, token: SavedToken) -> None:
    """Record what the verified copy was compared with. Raise if anything else may be newer."""
    if ctx.attempt.keeps_data:
        # This is a takeover, which keeps the comparison with which the restore began.
        return
    findings = [*_check_other_databases(ctx), *_check_snapshots(ctx, token)]
    if "newer-data" in ctx.attempt.accepted:
        ctx.show("note", (f"Accepted: {finding.headline}." for finding in findings))
    else:
        acceptance = conditions.format_acceptance_hint("newer-data")
        ctx.require(
            finding.copy_with(hint=Hint("\n".join(filter(None, [finding.hint, acceptance]))))
            for finding in findings
        )
    indexes = dict.fromkeys(ctx.observation.unreadable_databases, survivors.UNREADABLE_INDEX)
    for name, position in ctx.observation.positions.items():
        indexes[name] = position.index
    ctx.attempt.database_indexes = indexes
    ctx.facts["consistent_index"] = indexes


def describe_loss(ctx: RestoreContext) -> str:
    """Return from when on writes are lost."""
    return (
        f"The last Lease renewal in the database of {ctx.attempt.server} was at "
        f"{_format_time(ctx.contents.taken_at)}. Later writes are lost, so use a snapshot "
        "instead if you have a newer one."
    )


def _find_copy_of_open_restore(ctx: RestoreContext) -> Path | None:
    """Return the snapshot of the restore that is being taken over, if it is here or on its server.

    Until its upload, the server's database has not been touched, and can be copied again.
    """
    attempt = ctx.attempt
    holders = ctx.observation.list_marked(ctx.run.taken_over_id, "record")
    if not (holders and attempt.keeps_data):
        return None
    record = holders[0].record
    attempt.server = ctx.request.server or record.server
    stored = ctx.run.workspace.load()
    if stored and compute_sha256(Path(stored.snapshot_file)) == record.digest:
        return Path(stored.snapshot_file)
    state = ctx.observation.nodes.get(record.server)
    if state is None or f"restore-{record.id}/snapshot" not in state.files:
        return None
    remote = f"{state.paths.data_dir}/server/restore-{record.id}/snapshot"
    with _create_private_file(ctx) as (file, draft):

        def append(chunk: bytes) -> None:
            file.write(chunk)

        prepare_download(ctx.cluster, ctx.run.client, record.server, remote)(append)
        file.flush()
        if compute_sha256(draft) != record.digest:
            return None
        return _store_copy(file, draft, record.server, record.digest)


def _choose_server(ctx: RestoreContext) -> str:
    """Return the named server, or else the one with the newest database, or raise."""
    observation = ctx.observation
    requested = ctx.request.server or ctx.attempt.server
    if requested in observation.positions:
        return requested
    if requested or not observation.positions:
        names = [requested] if requested else [state.name for state in observation.servers]
        findings = [
            _describe_unreadable(ctx, name) for name in names if ctx.cluster.node(name).runs_etcd
        ]
        ctx.require(findings or [Finding("no etcd server has answered", hint=_USE_SNAPSHOT)])

    def rank(name: str) -> tuple[bool, bool]:
        is_refused = any(survivors.check_member_is_voter(observation, name))
        return is_refused, name != ctx.cluster.admin_host

    ranked = {name: observation.positions[name] for name in sorted(observation.positions, key=rank)}
    candidates = survivors.list_newest_per_cluster(ranked)
    return candidates[0] if len(candidates) == 1 else _choose_among_clusters(ctx, candidates)


def _describe_unreadable(ctx: RestoreContext, name: str) -> Finding:
    """Return the finding about a server whose database is missing or cannot be read."""
    reason = ctx.observation.unreadable_databases.get(name)
    state = ctx.observation.nodes.get(name)
    is_reset = state and state.is_held and ctx.observation.list_marked(state.record.id, "reset")
    if state and is_reset and f"db/etcd-before-{state.record.id}/member/wal" in state.files:
        hint = (
            "if its reset has restored nothing, run `rke2-acceptance restore abandon`, "
            "which brings that database back, and then this command without --replace"
        )
        stored = ctx.run.workspace.load()
        if stored and stored.keeps_data and stored.id == state.record.id:
            hint += f"\n{survivors.format_copy_hint(stored)}"
        observed = f"the restore {state.record.id} has set its database aside"
        return Finding(observed, where=name, details=[reason] if reason else [], hint=Hint(hint))
    observed = f"its database cannot be read: {reason}" if reason else "it has no database"
    return _add_alternatives(ctx, Finding(observed, where=name), name)


def _choose_among_clusters(ctx: RestoreContext, names: list[str]) -> str:
    """Return the server whose cluster ran last, or raise unless all hold one Kubernetes cluster.

    A server that has founded an empty cluster has the latest Leases, but another UID.
    """
    contents = {name: _read_contents(ctx, name) for name in names}
    times = {name: item.taken_at for name, item in contents.items() if item and item.taken_at}
    uids = {item.kube_system_uid for item in contents.values() if item}
    is_comparable = len(uids) == 1 and len(set(times.values())) == len(names)
    if not is_comparable:
        finding = Finding(
            f"the databases on {', '.join(names)} belong to different etcd clusters",
            details=[f"{name}: {_describe_contents(item)}" for name, item in contents.items()],
            hint=Fix("name the server whose data you want to keep with --server=NODE"),
        )
        ctx.require([finding.copy_with(shows=Cause.ETCD_SPLIT)])
    return max(times, key=times.__getitem__)


@without_traceback
def _read_contents(ctx: RestoreContext, name: str) -> Contents | None:
    """Download a server's database and return what it holds, or None if it cannot be read."""
    with suppress(SnapshotError, InconclusiveError, OSError), ExitStack() as stack:
        image = open_database(_prepare_download(ctx, name), stack)
        return describe_contents(Keyspace(image, ctx.run.progress))
    return None


def _describe_contents(contents: Contents | None) -> str:
    """Return what lets an operator tell two databases apart."""
    if contents is None:
        return "it cannot be read"
    return (
        f"{sum(contents.objects.values()):,} objects, kube-system {contents.kube_system_uid}, "
        f"last Lease renewal at {_format_time(contents.taken_at)}"
    )


def _format_time(moment: datetime | None) -> str:
    """Return a time to the second, since seconds decide what is lost."""
    return f"{moment:%Y-%m-%d %H:%M:%S}Z" if moment else "an unknown time"


def _prepare_download(ctx: RestoreContext, name: str) -> Download:
    """Return the function that streams a server's database."""
    path = survivors.find_database(ctx.observation.nodes[name], ctx.observation)
    return prepare_download(ctx.cluster, ctx.run.client, name, path)


def _copy_database(ctx: RestoreContext, server: str) -> Path:
    """Make a snapshot of the server's database on the workstation, and return its path."""
    position = ctx.observation.positions[server]
    with _create_private_file(ctx) as (file, draft):
        try:
            download = _prepare_download(ctx, server)
            digest = write_snapshot(download, position.meta, file, ctx.run.progress)
        except SnapshotError as error:
            observed = f"its database cannot be copied: {describe_read_error(error)}"
            ctx.require([_add_alternatives(ctx, Finding(observed, where=server))])
        later = read_positions(ctx.cluster, ctx.run.client, ctx.observation, only=server)
        if later.positions.get(server) != position:
            finding = Finding(
                "its database changed while it was copied",
                where=server,
                details=["etcd may have regained its quorum, or may have just been restarted"],
                hint=Hint("run this command again"),
            )
            raise InconclusiveError(finding)
        return _store_copy(file, draft, server, digest)


@contextmanager
def _create_private_file(ctx: RestoreContext) -> Iterator[tuple[BinaryIO, Path]]:
    """Yield a file in the directory for copies. It is removed, so that no part of one remains."""
    directory = ctx.request.save_directory or ctx.run.download_directory
    prepare_directory(directory)
    try:
        if directory == ctx.run.workspace.path:
            directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        descriptor, name = tempfile.mkstemp(f".{os.getpid()}.part", "kept-data-", directory)
        try:
            with os.fdopen(descriptor, "wb") as file:
                yield file, Path(name)
        finally:
            Path(name).unlink(missing_ok=True)
    except OSError as error:
        hint = Fix("name a directory that you can write to and that has room with --save-to=DIR")
        observed = f"the database cannot be copied to {directory}: {error.strerror}"
        raise InconclusiveError(Finding(observed, hint=hint)) from None


def _store_copy(file: BinaryIO, draft: Path, server: str, digest: str) -> Path:
    """Give a complete copy its name. No file with another content is replaced."""
    file.flush()
    os.fsync(file.fileno())
    paths = list_numbered_paths(draft.with_name(f"kept-data-{server}-{digest[:8]}.db"))
    path = next(
        path for path in paths if not os.path.lexists(path) or compute_sha256(path) == digest
    )
    return draft.replace(path)


def _add_alternatives(ctx: RestoreContext, finding: Finding, server: str = "") -> Finding:
    """Return a finding about a database that cannot be kept, with what else can be restored."""
    hints = [
        f"to keep the data of {name}, use --server={name}"
        for name in ctx.observation.positions
        if name != (server or ctx.attempt.server)
    ]
    return finding.copy_with(
        hint=Fix("\n".join(filter(None, [finding.hint, *hints, _USE_SNAPSHOT])))
    )


def describe_defect(ctx: RestoreContext, finding: Finding) -> Finding:
    """Return a finding of the verification. If it is about the data, it then names the server."""
    if finding.code not in {Aspect.DATABASE, Aspect.ALARMS} or finding.level is not Level.FAIL:
        return finding
    described = Finding(
        "its database cannot be restored",
        where=ctx.attempt.server,
        details=[finding.headline, *finding.details],
        code=finding.code,
    )
    return _add_alternatives(ctx, described)


def _check_other_databases(ctx: RestoreContext) -> Iterator[Finding]:
    """Yield a finding for each server whose database is newer, or cannot be shown to be older."""
    server = ctx.attempt.server
    positions = ctx.observation.positions
    chosen = positions[server]
    for name, reason in ctx.observation.unreadable_databases.items():
        yield Finding(f"its database may be newer, and cannot be read: {reason}", where=name)
    for name in survivors.list_newest_per_cluster(positions):
        hint = Hint(f"to keep that data, use --server={name}")
        if not positions[name].is_same_cluster(chosen):
            other = _read_contents(ctx, name)
            if other is None or not _is_later(ctx.contents.taken_at, other.taken_at):
                yield Finding(
                    "its database is from another etcd cluster, which may have run later",
                    where=name,
                    details=[_describe_contents(other)],
                    hint=hint,
                )
        elif positions[name].index > chosen.index:
            yield Finding(
                f"its database is newer than that of {server}",
                where=name,
                details=[
                    f"its consistent_index is {positions[name].index}, and not {chosen.index}"
                ],
                hint=hint,
            )


def _is_later(moment: datetime | None, other: datetime | None) -> bool:
    """Return whether both times are known, and the first is the later one."""
    return moment is not None and other is not None and moment > other


def _check_snapshots(ctx: RestoreContext, token: SavedToken) -> Iterator[Finding]:
    """Yield a finding for each server that has a restorable snapshot with later data.

    A file's date proves nothing, because a member without quorum can save its old data.
    """
    for state in ctx.observation.servers:
        try:
            files = ctx.query(SnapshotFiles).on_server(state.node)
            later = [
                path
                for path, file in files.items()
                if file.size and not path.endswith(".part")
                if _is_later(file.modified, ctx.contents.taken_at)
            ]
            if not later:
                continue
            path = max(later, key=lambda path: files[path].modified)
            saved = verify_on_server(ctx, state.name, path, token, ctx.run.progress).contents
        except InconclusiveError:
            ctx.warn(f"the snapshots on {state.name} could not be checked for newer data")
            continue
        is_same_cluster = saved is not None and saved.kube_system_uid == ctx.attempt.uid
        if saved and is_same_cluster and _is_later(saved.taken_at, ctx.contents.taken_at):
            name = sanitize(posixpath.basename(path), _MAX_NAME_LENGTH)
            yield Finding(
                f"its snapshot {name} is newer than the database of {ctx.attempt.server}",
                where=state.name,
                details=[
                    f"the snapshot's last Lease renewal was at {_format_time(saved.taken_at)}"
                ],
                hint=Hint("to restore it, replace --keep-data with --snapshot and its name"),
            )
