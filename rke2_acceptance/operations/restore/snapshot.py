"""The checks of `restore before` that are about the snapshot. They fill in the attempt."""

import os
import posixpath
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.cluster.queries.findings import Finding, Fix, Hint, Level, require_no_findings
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import (
    format_age,
    format_first_names,
    quote_argument,
    sanitize,
)
from rke2_acceptance.common.messages.times import format_minute
from rke2_acceptance.components.backup.bootstrap import SERVER_CA_PATH
from rke2_acceptance.components.backup.contents import split_key
from rke2_acceptance.components.backup.losses import find_losses
from rke2_acceptance.components.backup.saved_token import read_saved_token
from rke2_acceptance.components.backup.verify import verify_snapshot
from rke2_acceptance.components.etcd.snapshot_files import SnapshotFiles
from rke2_acceptance.components.restore_drill.workloads_before_restore import is_cni_name
from rke2_acceptance.operations.restore import keep_data
from rke2_acceptance.operations.restore.attempt import prepare_directory
from rke2_acceptance.operations.restore.lost_pods import describe_lost_pods
from rke2_acceptance.operations.restore.rolls import find_latest_upgrade
from rke2_acceptance.operations.restore.sources import SnapshotFinder, SnapshotSource
from rke2_acceptance.operations.restore.survivors import list_servers_with_quorum, list_survivors
from rke2_acceptance.operations.roll_checks.snapshots import get_copy_location
from rke2_acceptance.records.applylog.state.valid_records import get_line_identity
lazy from rke2_acceptance.components.backup.saved_token import SavedToken
lazy from rke2_acceptance.operations.restore.context import RestoreContext


def check_snapshot_restorable(ctx: RestoreContext) -> Iterator[Finding]:
    """Verify the snapshot with the token, and yield the findings that nobody can accept."""
    assert ctx.request.token_file is not None
    if ctx.request.keeps_data:
        token = read_saved_token(ctx.request.token_file)
        findings = _check_file(ctx, keep_data.obtain_copy(ctx), token)
        ctx.require(keep_data.describe_defect(ctx, finding) for finding in findings)
        keep_data.require_copy_is_newest(ctx, token)
        return
    name = ctx.request.snapshot or _get_roll_snapshot(ctx)
    source = create_finder(ctx).locate(name, ctx.run.roll_digest)
    if source is None or source.remote:
        yield _describe_missing_file(ctx, name, source)
        return
    yield from _check_file(ctx, source.path, read_saved_token(ctx.request.token_file))


def _check_file(ctx: RestoreContext, path: Path, token: SavedToken) -> Iterator[Finding]:
    """Verify a file on the workstation, and make it the attempt's snapshot."""
    verification = verify_snapshot(path, token, ctx.run.progress)
    ctx.run.verification = verification
    if verification.digest is None or verification.contents is None:
        yield from verification.findings
        return
    yield from (finding for finding in verification.findings if finding.level is not Level.UNKNOWN)
    if ctx.run.roll_digest not in {"", verification.digest.stored_sha256}:
        yield Finding(f"{path} is not the file that the roll has verified")
    _describe_in_attempt(ctx, path.absolute(), token)
    _leave_out_unapplied_phases(ctx)
    taken_at = ctx.contents.taken_at
    date = f"{format_minute(taken_at)}, {format_age(ctx.now - taken_at)} ago" if taken_at else ""
    ctx.show("file", [f"{path.name}, taken {date or 'at an unknown time'}"])


def _leave_out_unapplied_phases(ctx: RestoreContext) -> None:
    """Record which agents the snapshot lacks, and whether its cluster had a CNI yet."""
    attempt = ctx.attempt
    contents = ctx.contents
    attempt.agents_without_node = tuple(
        node.name for node in ctx.cluster.workers if node.name not in contents.nodes
    )
    ctx.run.observation = ctx.observation.without_unjoined_agents(attempt)
    if names := ctx.observation.unjoined_agents:
        agents = format_first_names(names, 8)
        ctx.show("note", [f"These agents have never joined, and are left alone: {agents}."])
    # A CNI also has a ServiceAccount with its name, which remains if its DaemonSet was deleted.
    has_cni = any(
        resource in {"daemonsets", "serviceaccounts"} and is_cni_name(name.rpartition("/")[2])
        for resource, name in map(split_key, contents.keys)
    )
    attempt.is_before_cni = ctx.cluster.has(Part.RUNBOOK_SITE) and not has_cni
    if attempt.is_before_cni:
        ctx.run.client.extend(ctx.without_unapplied_kubeconfig(ctx.cluster))


def _describe_in_attempt(ctx: RestoreContext, path: Path, token: SavedToken) -> None:
    """Put what the later steps need to know about the snapshot and the token into the attempt."""
    attempt = ctx.attempt
    verification = ctx.run.verification
    assert verification.digest is not None
    attempt.snapshot_file = str(path)
    directory = ctx.request.save_directory or ctx.run.download_directory
    prepare_directory(directory)
    attempt.save_directory = str(directory)
    attempt.digest = verification.digest.sha256
    attempt.is_archive = bool(verification.digest.archive_sha256)
    attempt.uid = ctx.contents.kube_system_uid
    attempt.bootstrap_digests = {
        name: file.sha256 for name, file in verification.bootstrap_files.items()
    }
    attempt.password_hash = token.short_hash
    # Verification warns if the token names another CA, which is then not one to join with.
    is_confirmed = not any(finding.level is Level.WARN for finding in verification.findings)
    authority = attempt.bootstrap_digests.get(SERVER_CA_PATH, "")
    attempt.authorities = (authority, token.authority) if is_confirmed else (authority,)
    if ctx.request.token_file and ctx.request.token_file.is_file():
        attempt.token_file = str(ctx.request.token_file.resolve())
    hashes = {
        used.password[: len(token.short_hash)]
        for state in ctx.observation.servers
        for used in (state.settings.token, state.settings.stored_token)
        if used
    }
    attempt.outdated_hashes = tuple(sorted(hashes - {token.short_hash}))
    ctx.facts["snapshot"] = {"file": str(path), "sha256": attempt.digest}


def _get_roll_snapshot(ctx: RestoreContext) -> str:
    """Return the path of the snapshot that was verified before the latest upgrade."""
    roll = find_latest_upgrade(ctx)
    saved = roll.facts.get("snapshot", {}) if roll else {}
    if not saved:
        hint = Fix("name a snapshot from before the upgrade with --snapshot=FILE")
        require_no_findings((Finding("no upgrade with a verified snapshot is known", hint=hint),))
    ctx.run.roll_digest = str(saved["sha256"])
    copy = get_copy_location(saved)
    return copy.path if copy and not (copy.host or copy.is_in_s3) else str(saved["path"])


def _describe_missing_file(
    ctx: RestoreContext, name: str, source: SnapshotSource | None
) -> Finding:
    """Return the finding for a snapshot that is not here, and show how to get or choose one."""
    if source and (file := source.remote):
        command = ctx.run.formatter.format_download(file.host, file.path, source.path)
        ctx.show("fix", [f"copy it to {source.path}:", command])
        shown = sanitize(posixpath.basename(name), 200)
        return Finding(f"{shown} is on {file.host}, but must have a copy on this workstation")
    ctx.show("note", create_finder(ctx).describe_available())
    return Finding(
        f"{quote_argument(name)} is neither a file on this workstation nor a snapshot on a host",
        hint=Fix("correct --snapshot, or download the file from your backups and give its path"),
    )


def create_finder(ctx: RestoreContext) -> SnapshotFinder:
    """Return the finder for the hosts that take part in the restore."""
    return SnapshotFinder(
        ctx.query(SnapshotFiles),
        ctx.observation.servers,
        ctx.run.download_directory,
        is_admin_host_off=ctx.cluster.admin_host in ctx.attempt.off,
    )


def check_workstation_keeps_copies(ctx: RestoreContext) -> Iterator[Finding]:
    """Yield a finding if the snapshot and the saved state would not be off all servers."""
    directory = ctx.attempt.save_directory
    if not (Path(directory).is_dir() and os.access(directory, os.W_OK)):
        hint = Fix("name a directory that you can write to with --save-to=DIR")
        yield Finding(f"the present state cannot be saved in {directory}", hint=hint)
    with suppress(OSError):
        machine = f"{Path('/etc/machine-id').read_text('utf-8').strip()} {os.uname().nodename}"
        for state in ctx.observation.servers:
            if state.machine == machine:
                hint = Fix("run the restore from a machine that is not a server of this cluster")
                yield Finding(f"the only verified copy is on the server {state.name}", hint=hint)


def check_copies_match(ctx: RestoreContext) -> Iterator[Finding]:
    """Yield a finding for each host whose file of the same name has another digest (P3)."""
    digest = ctx.run.verification.digest
    assert digest is not None
    name = Path(ctx.attempt.snapshot_file).name
    ctx.facts["sha256"] = {"workstation": digest.stored_sha256}
    for file in create_finder(ctx).find_on_hosts(name):
        ctx.facts["sha256"][file.host] = file.sha256
        if file.sha256 != digest.stored_sha256:
            yield Finding(
                f"{file.path} differs from the verified copy on this workstation",
                where=file.host,
                hint=Hint(
                    "make sure that the copy is the snapshot that you mean; only it is restored"
                ),
            )


def check_snapshot_of_this_cluster(ctx: RestoreContext) -> Iterator[Finding]:
    """Yield a finding if the servers or the log show an identity, and none is the snapshot's."""
    known = _list_known_identifiers(ctx)
    ca_digest = ctx.attempt.bootstrap_digests.get(SERVER_CA_PATH)
    if not ctx.attempt.uid:
        observed = "the snapshot has no identity, so a restored cluster could not be recognized"
        yield Finding(observed, level=Level.UNKNOWN)
    elif known and ca_digest and known.isdisjoint({ca_digest, ctx.attempt.uid}):
        yield Finding(
            "the snapshot belongs to another cluster",
            details=["neither its CA nor its UID is on a server or in this cluster's log"],
            hint=Fix("check the inventory and the file"),
        )


def check_servers_of_this_cluster(ctx: RestoreContext) -> Iterator[Finding]:
    """Yield a finding for each server that runs another cluster now, or if nothing is known."""
    uid = ctx.attempt.uid
    ca_digest = ctx.attempt.bootstrap_digests.get(SERVER_CA_PATH)
    if _list_known_identifiers(ctx).isdisjoint({ca_digest, uid}):
        observed = "neither a server nor the log shows whether this is the snapshot's cluster"
        yield Finding(observed, level=Level.UNKNOWN)
    for state in ctx.observation.servers:
        has_other_ca = (
            ca_digest and state.bootstrap_digests.get(SERVER_CA_PATH, ca_digest) != ca_digest
        )
        if state.uid != uid and (state.uid or has_other_ca):
            yield Finding(
                f"has another {'UID of kube-system' if state.uid else 'CA'} than the snapshot",
                where=state.name,
                hint=Hint(
                    "make sure that it is a server of this cluster, whose data may be replaced"
                ),
            )


def _list_known_identifiers(ctx: RestoreContext) -> set[str]:
    """Return the digests of CAs and the UIDs that the servers have or that the log has seen."""
    log = ctx.run.read_log()
    identities = filter(None, [log.current.identity, *map(get_line_identity, log.lines)])
    known = {part for identity in identities for part in identity.split(":")}
    for state in ctx.observation.servers:
        known |= {state.uid, state.bootstrap_digests.get(SERVER_CA_PATH, "")}
    return known - {""}


def check_losses_known(ctx: RestoreContext) -> Iterator[Finding]:
    """Show what the restore will lose, or yield an UNKNOWN finding if that cannot be listed."""
    if ctx.run.settled and ctx.observation.list_marked(ctx.run.taken_over_id, "reset"):
        # A comparison with the restored API would show only what has happened since the reset.
        ctx.show(
            "loss", ["The reset has begun. The first `before` of this restore showed the loss."]
        )
        yield Finding("the loss can no longer be listed after the reset", level=Level.UNKNOWN)
        return
    ctx.show("pods", describe_lost_pods(ctx))
    if ctx.observation.find_api_server(ctx.attempt.uid):
        with suppress(InconclusiveError):
            losses = find_losses(ctx, ctx.contents)
            removed = set(losses.deleted.get("nodes", ())) - set(losses.created.get("nodes", ()))
            ctx.attempt.removed_nodes = tuple(sorted(removed))
            ctx.show("loss", losses.describe())
            return
    volumes = "A restore does not roll back the contents of volumes."
    if ctx.attempt.keeps_data:
        ctx.show("loss", [keep_data.describe_loss(ctx)])
    else:
        ctx.show("loss", ["Everything that was written to the API since the snapshot.", volumes])
    survivors = [state.name for state in list_survivors(ctx.observation)]
    # In a late takeover, that database may be the restored one.
    can_keep_data = survivors and not list_servers_with_quorum(ctx.observation)
    if can_keep_data and not (ctx.run.settled or ctx.attempt.keeps_data):
        alternative = (
            f"The database on {', '.join(survivors)} may be newer than the snapshot. "
            "To keep its data, replace --snapshot with --keep-data."
        )
        ctx.show("note", [alternative])
    observed = "what the restore would lose cannot be listed, because no API server lists it"
    yield Finding(observed, level=Level.UNKNOWN)
