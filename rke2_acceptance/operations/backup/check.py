"""Verifies a snapshot against a cluster: whether it is this cluster's, and what it lacks."""

import re
from collections.abc import Generator, Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import BinaryIO, Final

import msgspec

from rke2_acceptance.cluster.queries.findings import Finding, Fix, Level, split_into_findings
from rke2_acceptance.cluster.queries.query import or_unknown, run_query
from rke2_acceptance.cluster.queries.results import Unknown, excerpt, value_or_unknown
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.backup.bootstrap import SERVER_CA_PATH
from rke2_acceptance.components.backup.download import build_download_request, verify_on_server
from rke2_acceptance.components.backup.losses import EtcdKeys, find_losses
from rke2_acceptance.components.backup.verify import Aspect, verify_snapshot
from rke2_acceptance.components.etcd.snapshot_files import SnapshotFiles
from rke2_acceptance.components.nodes.identity import Identity
from rke2_acceptance.components.nodes.installation import Installation
from rke2_acceptance.drills.placeholders import make_placeholder
from rke2_acceptance.operations.backup.summary import (
    summarize_aspect,
    summarize_losses,
    summarize_verification,
)
from rke2_acceptance.records.applylog.backup import SNAPSHOT_FACT
from rke2_acceptance.records.applylog.health.results import RESULTS, serialize_finding
lazy from rke2_acceptance.cluster.queries.context import Context
lazy from rke2_acceptance.cluster.queries.query import Query
lazy from rke2_acceptance.components.backup.image import Progress
lazy from rke2_acceptance.components.backup.saved_token import SavedToken
lazy from rke2_acceptance.components.backup.verify import Verification
lazy from rke2_acceptance.components.etcd.snapshot_files import StoredFile
lazy from rke2_acceptance.drills.sandbox.dry_run import DryRunSandbox

_IDENTITY: Final = "backup.identity"
_LOSSES: Final = "backup.losses"
_NEWEST: Final = "backup.newest"
# A snapshot that is still being written ends in `.part`.
_SNAPSHOT_PATH: Final = re.compile(r"/.*-(?P<taken>\d{10})(?P<suffix>\.zip)?")


@dataclass(frozen=True, slots=True)
class BackupRequest:
    """What the operator wants verified. Without a source, it is the servers' newest snapshot."""

    source: Path | BinaryIO | None
    token: SavedToken
    progress: Progress


def require_restorable_backup(ctx: Context, request: BackupRequest) -> None:
    """Verify the snapshot, record the result, and raise unless it could restore this cluster."""
    findings: list[Finding] = []
    try:
        findings.extend(_check_backup(ctx, request))
    except InconclusiveError as error:
        observed = "the snapshot could not be fetched from a server"
        findings.append(_explain_unknown(observed, Aspect.FILE.value, str(error)))
    ctx.facts[RESULTS] = list(map(serialize_finding, findings))
    ctx.require(findings)


def _check_backup(ctx: Context, request: BackupRequest) -> Iterator[Finding]:
    """Yield all findings, and record the summary."""
    if request.source is not None:
        name = str(request.source) if isinstance(request.source, Path) else "standard input"
        verification = verify_snapshot(request.source, request.token, request.progress)
    elif newest := (yield from _find_newest(ctx)):
        host, path = newest
        name = f"{host}:{path}"
        verification = verify_on_server(ctx, host, path, request.token, request.progress)
    else:
        return
    summary = summarize_verification(name, verification)
    identity: list[Finding] | None = None
    losses: list[Finding] | None = None
    if verification.contents:
        identity = list(check_identity(ctx, verification))
        if all(finding.level is Level.WARN for finding in identity):
            try:
                summary.losses = summarize_losses(find_losses(ctx, verification.contents))
                losses = []
            except InconclusiveError as error:
                observed = "what a restore would lose is not known, because etcd cannot be listed"
                losses = [_explain_unknown(observed, _LOSSES, str(error))]
    summary.aspects += [
        summarize_aspect(_IDENTITY, "The snapshot is of this cluster", identity),
        summarize_aspect(_LOSSES, "It is known what a restore would lose", losses),
    ]
    ctx.facts[SNAPSHOT_FACT] = msgspec.to_builtins(summary)
    yield from (*verification.findings, *(identity or ()), *(losses or ()))


def _explain_unknown(observed: str, code: str, reason: str) -> Finding:
    """Return a finding that says what is not known, with the reason's details and advice."""
    cause = split_into_findings(reason)[0]
    details = [cause.headline, *cause.details]
    return Finding(observed, code=code, level=Level.UNKNOWN, details=details, hint=cause.hint)


def _find_newest(ctx: Context) -> Generator[Finding, None, tuple[str, str] | None]:
    """Return the server and the path of the newest snapshot, and yield what is wrong.

    It lists the directories instead of asking RKE2, which may be down.
    """
    servers = ctx.cluster.etcd_nodes
    if not servers:
        raise InconclusiveError("the cluster has no embedded etcd, so RKE2 takes no snapshots")

    def list_files() -> Query[dict[str, dict[str, StoredFile] | Unknown]]:
        on_server = ctx.query(SnapshotFiles).on_server
        return dict((yield {node.name: or_unknown(on_server.subquery(node)) for node in servers}))

    snapshots = []
    unreadable = {}
    for host, files in run_query(ctx.client, list_files()).items():
        if isinstance(files, Unknown):
            unreadable[host] = files.reason
        else:
            snapshots += [(host, match) for match in map(_SNAPSHOT_PATH.fullmatch, files) if match]
    for host, reason in unreadable.items():
        observed = f"the snapshots on {host} cannot be listed, and it may have a newer one"
        level = Level.WARN if snapshots else Level.UNKNOWN
        yield Finding(_explain_unknown(observed, _NEWEST, reason), where=host, level=level)
    if snapshots:
        # While RKE2 compresses a snapshot, only the file without the suffix is complete.
        host, path = max(snapshots, key=lambda row: (row[1]["taken"], not row[1]["suffix"]))
        return host, path[0]
    if not unreadable:
        save = ctx.query(Installation).format_command(servers[0], "etcd-snapshot save")
        yield Finding("no server has a snapshot", code=_NEWEST, hint=Fix(save))
    return None


def check_identity(ctx: Context, verification: Verification) -> Iterator[Finding]:
    """Yield a finding unless the snapshot is of this cluster. Without the API, the CA decides."""
    saved_uid = verification.contents.kube_system_uid if verification.contents else ""
    saved_authority = verification.bootstrap_files.get(SERVER_CA_PATH)
    undecided = "whether the snapshot is of this cluster is not known"
    try:
        authorities, uid = _read_identity(ctx)
    except InconclusiveError as error:
        yield _explain_unknown(undecided, _IDENTITY, str(error))
        return
    has_other_authority = saved_authority is not None and saved_authority.sha256 not in authorities
    use_another = Fix("Do not restore it here. Find a snapshot of this cluster.")
    if uid and uid != saved_uid:
        detail = f"its namespace kube-system has the UID {excerpt(saved_uid)}, expected `{uid}`"
        observed = "the snapshot is of another cluster"
        if saved_authority and not has_other_authority:
            observed += (
                " with the same CA, or this cluster has since started with an empty database"
            )
            use_another = Fix("Find out which of the two has happened before you restore it.")
        yield Finding(observed, code=_IDENTITY, details=[detail], hint=use_another)
    elif uid and has_other_authority:
        observed = "the cluster's CA has changed since the snapshot, and a restore would undo that"
        yield Finding(observed, code=_IDENTITY, level=Level.WARN, hint=Fix("Take a new snapshot."))
    elif has_other_authority:
        observed = "the snapshot is of another cluster, or from before a rotation of the CA"
        yield Finding(observed, code=_IDENTITY, details=["no server has its CA"], hint=use_another)
    elif not uid and saved_authority is None:
        yield _explain_unknown(undecided, _IDENTITY, "neither the API nor its CA can be read")


def _read_identity(ctx: Context) -> tuple[set[str], str]:
    """Return the digests of the servers' CAs, and the UID of kube-system or "" without an API."""
    identity = ctx.query(Identity)
    authorities = set()
    reasons = []
    for node in ctx.cluster.control_planes:
        cluster_id = value_or_unknown(partial(identity.cluster_id, node))
        if isinstance(cluster_id, str):
            authority, _, uid = cluster_id.partition(":")
            return {authority}, uid
        try:
            authorities.add(identity.authority_digest(node))
        except InconclusiveError as error:
            reasons.append(error)
    if not authorities:
        raise reasons[0]
    return authorities, ""


def plan_backup_verification(sandbox: DryRunSandbox) -> None:
    """Record the command's requests for `--plan`."""
    cluster = sandbox.cluster
    planner = sandbox.planner
    if not cluster.etcd_nodes:
        return
    first = cluster.etcd_nodes[0]
    with planner.only_if("no file is named; the server with the newest snapshot sends it"):
        for node in cluster.etcd_nodes:
            SnapshotFiles(cluster, planner).on_server(node)
        path = f"/{make_placeholder('snapshot')}"
        planner.send([build_download_request(cluster, first.name, path)])
    planner.add_note("if a server does not answer, the next one is asked")
    EtcdKeys(cluster, planner).on_member(first)
