"""H5 and H6: there is a recent snapshot that can be restored, and a copy of one elsewhere."""

import posixpath
import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from typing import Final

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.cluster.queries.context import Measurement, node_cause
from rke2_acceptance.cluster.queries.findings import Finding, Fix, Level, Urgency
from rke2_acceptance.cluster.queries.kube.lists import get_nodes
from rke2_acceptance.cluster.queries.results import (
    Unknown,
    require_known,
)
from rke2_acceptance.cluster.queries.subjects import Kind, Subject
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.backup.token_hash import check_saved_token
from rke2_acceptance.components.etcd.snapshot_files import (
    PAGE_BYTES,
    TRAILER_BYTES,
    SnapshotFile,
    SnapshotFiles,
    check_snapshot_intact,
    is_complete_archive,
)
from rke2_acceptance.components.etcd.snapshot_schedule import find_longest_interval
from rke2_acceptance.components.etcd.snapshots import Snapshots
from rke2_acceptance.components.etcd.uploads import list_failed_uploads, list_own_uploads
from rke2_acceptance.components.nodes.installation import Installation
from rke2_acceptance.operations.diagnosis import causes
from rke2_acceptance.operations.diagnosis.causes import API_CAUSE
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.components.etcd.snapshots import ListedSnapshot
lazy from rke2_acceptance.operations.health.context import HealthContext

_DEFAULT_SCHEDULE: Final = "0 */12 * * *"
_HOUR: Final = timedelta(hours=1)
_VERIFIED_FILES_KEY: Final = "sound"
"""The key in H5's facts that lists the verified files, so that each is hashed only once."""
_COPY_NAME: Final = re.compile(r"(?P<name>.*-(?P<taken>\d{10}))(?P<extensions>(?:\.\w+){0,2})")


def _has_copy_directory(cluster: Cluster) -> bool:
    """Return whether the admin host is meant to have copies. The runbook has a default place."""
    return "snapshots" in cluster.operations or cluster.has(Part.RUNBOOK_SITE)


def check_snapshots(ctx: HealthContext) -> Iterator[Finding]:
    """Yield a finding for each server whose newest snapshot is overdue, failed, gone or corrupt."""
    return ctx.isolate("snapshots", _check_servers(ctx), symptom_of=(API_CAUSE,))


def check_snapshot_copies(ctx: HealthContext) -> Iterator[Finding]:
    """Yield a finding unless a recent snapshot has an off-node copy and the tokens agree."""
    return ctx.isolate("snapshots", _check_copies(ctx), symptom_of=(API_CAUSE,))


def _check_servers(ctx: HealthContext) -> Iterator[Finding]:
    """Yield the findings about each server's local snapshots, and verify new files."""
    local = [snapshot for snapshot in ctx.query(Snapshots).via_api() if not snapshot.in_s3]
    ctx.facts[_VERIFIED_FILES_KEY] = []
    to_hash: dict[str, str] = {}

    def check_server(ctx: HealthContext, node: Node) -> Iterator[Finding]:
        node_snapshots = [snapshot for snapshot in local if snapshot.node == node.name]
        yield from _check_newest(ctx, node, node_snapshots[-1] if node_snapshots else None)
        if ctx.cluster.is_api_only or not node_snapshots or node_snapshots[-1].defect:
            return
        files = ctx.query(SnapshotFiles).on_server(node)
        path = posixpath.normpath(node_snapshots[-1].path or "")
        file = files.get(path)
        key = file and f"{node.name}:{path}:{file.size}:{file.modified.timestamp():.0f}"
        if key in ctx.previous_facts.get(_VERIFIED_FILES_KEY, ()):
            ctx.facts[_VERIFIED_FILES_KEY].append(key)
        else:
            to_hash[node.name] = path
        directories = set(map(posixpath.dirname, files))
        for older in node_snapshots[:-1]:
            gone = posixpath.dirname(older.path or "") in directories and older.path not in files
            if problem := older.defect or ("is listed, but its file is gone" if gone else ""):
                message = f"the older snapshot {older.name} {problem}"
                yield _build_finding(ctx, "H5.older", node.name, message, Level.WARN)

    yield from ctx.for_each_node(ctx.cluster.etcd_nodes, check_server)
    for host, file in ctx.query(SnapshotFiles).details_at_idle_priority(to_hash).items():
        findings = _check_file(ctx, host, to_hash[host], file)
        yield from ctx.isolate(host, findings, symptom_of=(node_cause(host),))


def _check_newest(
    ctx: HealthContext, node: Node, newest: ListedSnapshot | None
) -> Iterator[Finding]:
    """Yield a finding if the server's newest snapshot failed, is overdue or does not exist."""
    subjects = [Subject(Kind.SNAPSHOTS, node.name)]
    if newest and newest.defect:
        message = f"the newest snapshot, {newest.name}, {newest.defect}"
        yield Finding(_build_finding(ctx, "H5.failed", node.name, message), subjects=subjects)
    disabled = ctx.query(Installation).setting(node, "etcd-disable-snapshots")
    if disabled.lower() in {"true", "yes", "1"}:
        message = "scheduled snapshots are turned off by etcd-disable-snapshots"
        yield Finding(
            message, code="H5.disabled", where=node.name, level=Level.WARN, urgency=Urgency.AT_RISK
        )
    elif newest is None and _awaits_first_snapshot(ctx, node):
        message = f"{node.name} is new, and its first scheduled snapshot is not due yet"
        fix = (Fix(ctx.query(Installation).format_command(node, "etcd-snapshot save")),)
        yield Finding(
            message,
            code="H5.overdue",
            where=node.name,
            level=Level.WARN,
            urgency=Urgency.AT_RISK,
            fix=fix,
        )
    elif newest is None:
        yield Finding(
            _build_finding(ctx, "H5.overdue", node.name, f"{node.name} has no snapshot"),
            subjects=subjects,
        )
    else:
        age = (ctx.now - newest.created) / _HOUR
        limit = _get_max_age(ctx, node) / _HOUR
        ctx.record(Measurement("snapshot_age", age, "hours", node.name, maximum=limit))
        if age > limit:
            message = f"the newest snapshot is {age:.0f} hours old; its schedule allows {limit:.3g}"
            yield Finding(_build_finding(ctx, "H5.overdue", node.name, message), subjects=subjects)


def _awaits_first_snapshot(ctx: HealthContext, node: Node) -> bool:
    """Return whether the server joined too recently for its schedule to have come round."""
    if not (registered := get_nodes(ctx).get(node.name)):
        return False
    return ctx.now - registered.metadata.exists_since < _get_max_age(ctx, node)


def _check_file(
    ctx: HealthContext, host: str, path: str, result: SnapshotFile | Unknown | None
) -> Iterator[Finding]:
    """Yield a finding if the snapshot file is missing or corrupt, or record it as verified."""
    if (file := require_known(result)) is None:
        yield _build_finding(
            ctx, "H5.missing", host, f"the newest snapshot is listed, but {path} is gone"
        )
    elif _is_intact(ctx, file):
        ctx.facts[_VERIFIED_FILES_KEY].append(f"{host}:{path}:{file.size}:{file.modified}")
    else:
        yield _build_finding(
            ctx, "H5.corrupt", host, f"the newest snapshot, {path}, is truncated or corrupt"
        )


def _is_intact(ctx: HealthContext, file: SnapshotFile) -> bool:
    """Return whether a snapshot matches its trailer. An archive is unpacked on its server."""
    if is_complete_archive(file):
        return ctx.query(SnapshotFiles).is_archive_intact(file.host, file.path)
    return not check_snapshot_intact(file, file.host, file.path)


def _build_finding(
    ctx: HealthContext, code: str, host: str, message: str, level: Level = Level.FAIL
) -> Finding:
    """Return a finding about the snapshots of a server."""
    return Finding(
        message,
        code=code,
        where=host,
        level=level,
        urgency=Urgency.AT_RISK,
        diagnose=(f"on {host}: sudo journalctl -u rke2-server -g snapshot -n 20",),
        fix=(
            Fix("Take a snapshot now. If that fails, the command shows the error."),
            Fix(
                ctx.query(Installation).format_command(ctx.cluster.node(host), "etcd-snapshot save")
            ),
        ),
        cause=f"snapshots {host}",
        symptom_of=(
            node_cause(host),
            causes.full_disk_cause(host),
            causes.read_only_disk_cause(host),
            causes.ETCD_NOSPACE_CAUSE,
        ),
    )


def _get_max_age(ctx: HealthContext, node: Node) -> timedelta:
    """Return how old a server's newest snapshot may be, according to its schedule."""
    schedule = ctx.query(Installation).setting(
        node, "etcd-snapshot-schedule-cron", _DEFAULT_SCHEDULE
    )
    return find_longest_interval(schedule) + timedelta(seconds=ctx.limits.snapshot_grace)


def _is_admin_host_a_server(cluster: Cluster) -> bool:
    """Return whether a copy on the admin host would be lost together with the servers."""
    return any(node.name == cluster.admin_host for node in cluster.control_planes)


def _build_no_copy_warning(ctx: HealthContext) -> Finding:
    """Return the warning for a cluster that has no place for copies, and none in the default."""
    host = ctx.cluster.admin_host
    steps = ["Set `etcd-s3` in RKE2's configuration on the servers."]
    if not _is_admin_host_a_server(ctx.cluster):
        steps.append(
            f"Or copy the snapshots to {host} regularly, and name that directory as "
            "`operations.snapshots` in the inventory."
        )
    return Finding(
        "no copy outside the servers is known, so losing them may lose the cluster",
        code="H6.no-copy",
        where="snapshots",
        level=Level.WARN,
        urgency=Urgency.AT_RISK,
        fix=(Fix(" ".join(steps)),),
    )


def _measure_copies(
    ctx: HealthContext, snapshots: Sequence[ListedSnapshot], interval: timedelta, limit: timedelta
) -> tuple[list[timedelta], list[str]]:
    """Return the ages of the admin host's complete copies, and a remark on each recent file."""
    ages = []
    rejected = []
    sizes = {snapshot.name: snapshot.size for snapshot in snapshots}
    for path, file in ctx.query(SnapshotFiles).on_admin_host().items():
        match = _COPY_NAME.fullmatch(name := posixpath.basename(path))
        if not match or name.endswith(".part"):
            continue
        taken = datetime.fromtimestamp(int(match["taken"]), UTC)
        written = min(file.modified, ctx.now)
        is_complete = file.size > PAGE_BYTES and (
            match["extensions"] or file.size % PAGE_BYTES == TRAILER_BYTES
        )
        if is_complete and file.size == (sizes.get(name) or file.size):
            # Copying an old snapshot again does not make it recent.
            ages.append(ctx.now - (written if written - taken <= interval else taken))
            problem = f"holds a snapshot of {taken:%Y-%m-%d %H:%M} UTC"
        else:
            problem = f"is truncated: it has {file.size} bytes"
        if ctx.now - written <= limit:
            rejected.append(f"{name} was written recently, but {problem}")
    return ages, rejected


def _check_copies(ctx: HealthContext) -> Iterator[Finding]:
    """Yield a finding unless S3 or the admin host has a complete copy of a recent snapshot."""
    uploaders = [Subject(Kind.SNAPSHOTS, node.name) for node in ctx.cluster.etcd_nodes]
    listed = ctx.query(Snapshots).via_api()
    has_records = any(snapshot.in_s3 for snapshot in listed)
    uploads = list_own_uploads(listed, _list_uploading_servers(ctx)) if has_records else []
    local = [snapshot for snapshot in listed if not snapshot.in_s3]
    snapshots = sorted([*local, *uploads], key=lambda snapshot: snapshot.created)
    host = ctx.cluster.admin_host
    usable = [snapshot for snapshot in snapshots if not snapshot.defect]
    yield from _check_tokens(ctx, usable)
    # Without a hash in the records, the saved token can only be compared with the servers'.
    if not ctx.cluster.is_api_only or (usable and usable[-1].token_hash):
        yield from ctx.isolate("snapshots", check_saved_token(ctx, usable))
    for upload in list_failed_uploads(uploads):
        message = f"the newest upload, {upload.name}, {upload.defect}"
        diagnose = ("kubectl get etcdsnapshotfiles -o wide",)
        yield Finding(
            message,
            code="H6.upload",
            where="s3",
            urgency=Urgency.AT_RISK,
            diagnose=diagnose,
            subjects=uploaders,
        )
    has_directory = _has_copy_directory(ctx.cluster)
    is_configured = has_directory or bool(uploads) or _uses_s3(ctx)
    if not is_configured and _is_admin_host_a_server(ctx.cluster):
        yield _build_no_copy_warning(ctx)
        return
    interval = _get_cluster_max_age(ctx)
    limit = max(timedelta(seconds=ctx.limits.snapshot_copy_age), interval)
    ages = [ctx.now - upload.created for upload in uploads if not upload.defect]
    rejected: list[str] = []
    if (has_directory or not is_configured) and min(ages, default=timedelta.max) > limit:
        if ctx.cluster.is_api_only:
            # The copies on the admin host decide, and they cannot be read.
            return
        copy_ages, rejected = _measure_copies(ctx, snapshots, interval, limit)
        ages += copy_ages
    if not is_configured and min(ages, default=timedelta.max) > limit:
        yield _build_no_copy_warning(ctx)
        return
    if ages:
        ctx.record(Measurement("copy_age", min(ages) / _HOUR, "hours", maximum=limit / _HOUR))
    if min(ages, default=timedelta.max) > limit:
        places = "here or in S3" if has_directory else "in S3"
        fix = (
            Fix("Copy the newest snapshot off its server regularly, or set `etcd-s3`.")
            if has_directory
            else Fix("Check the `etcd-s3` settings, and the servers' journals for failed uploads.")
        )
        yield Finding(
            f"there is no copy of a snapshot from the last {limit / _HOUR:.0f} hours {places}",
            code="H6.no-copy",
            where=host if has_directory else "s3",
            urgency=Urgency.AT_RISK,
            details=tuple(rejected),
            fix=(fix,),
            symptom_of=("H6.upload s3",),
            subjects=() if has_directory else uploaders,
        )


def _list_uploading_servers(ctx: HealthContext) -> list[str]:
    """Return the servers whose records in S3 count. Those remain after S3 has been turned off."""
    nodes = get_nodes(ctx)
    names = [node.name for node in ctx.cluster.etcd_nodes]
    return [
        name
        for name in names
        if name not in nodes or not nodes[name].has_settings or nodes[name].has_flag("etcd-s3")
    ]


def _uses_s3(ctx: HealthContext) -> bool:
    """Return whether a server is set to upload its snapshots, and has had time to do so."""
    nodes = get_nodes(ctx)
    return any(
        node.name in nodes
        and nodes[node.name].has_flag("etcd-s3")
        and not _awaits_first_snapshot(ctx, node)
        for node in ctx.cluster.etcd_nodes
    )


def _get_cluster_max_age(ctx: HealthContext) -> timedelta:
    """Return the age that the schedule of the first reachable server allows."""
    *others, last = ctx.cluster.etcd_nodes
    for node in others:
        with suppress(InconclusiveError):
            return _get_max_age(ctx, node)
    return _get_max_age(ctx, last)


def _check_tokens(ctx: HealthContext, snapshots: Sequence[ListedSnapshot]) -> Iterator[Finding]:
    """Yield a finding if the snapshots were not all made with the same server token."""
    hashed = [snapshot for snapshot in snapshots if snapshot.token_hash]
    outdated = [
        snapshot.name for snapshot in hashed if snapshot.token_hash != hashed[-1].token_hash
    ]
    servers = {node.name for node in ctx.cluster.etcd_nodes}
    newest = {snapshot.node: snapshot.token_hash for snapshot in hashed if snapshot.node in servers}
    if len(set(newest.values())) > 1:
        message = "the servers' newest snapshots were made with different tokens"
        level = Level.FAIL
    elif outdated:
        message = "older snapshots need an earlier token than the newest ones"
        level = Level.WARN
    else:
        return
    fix = Fix(
        "Keep the earlier token until those snapshots are gone, and take new ones on each server."
    )
    yield Finding(
        message,
        code="H6.token",
        where="snapshots",
        level=level,
        urgency=Urgency.AT_RISK,
        details=outdated,
        fix=(fix,),
    )
