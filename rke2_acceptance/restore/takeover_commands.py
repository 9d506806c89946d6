"""Prints every command with which an operator takes over the restore that a colleague has begun."""

from __future__ import annotations

import os
import shlex
from typing import TYPE_CHECKING

from rke2_acceptance.restore.snapshot import create_finder
from rke2_acceptance.restore.sources import list_numbered_paths

if TYPE_CHECKING:
    from pathlib import Path

    from rke2_acceptance.restore.context import RestoreContext
    from rke2_acceptance.restore.sources import SnapshotSource


def show_takeover(ctx: RestoreContext) -> None:
    """Show who has begun the restore, the downloads that `before` needs, and that command."""
    attempt = ctx.attempt
    who = f" ({attempt.began_by})" if attempt.began_by else ""
    ctx.conclude(f"A colleague{who} has begun the restore {attempt.id}, and it is still open.")
    format_download = ctx.run.formatter.format_download
    downloads = []
    placeholders = ["NAME with your name"]
    if attempt.keeps_data:
        options = ["--keep-data"]
    elif source := _locate_snapshot(ctx):
        options = [f"--snapshot={source.path}"]
        if source.remote:
            downloads.append(format_download(source.remote.host, source.remote.path, source.path))
    else:
        options = ["--snapshot=FILE"]
        placeholders.append(f"FILE with your copy of {attempt.snapshot_name or 'the snapshot'}")
    options.append(f"--server={attempt.server}")
    if attempt.version:
        options += ["--rollback", f"--to={attempt.version}"]
    if remote_path := _locate_token(ctx):
        path = _choose_token_path(ctx)
        downloads.append(format_download(attempt.server, remote_path, path))
        options.append(f"--token-file={path}")
    else:
        options.append("--token-file=PATH")
        placeholders.append("PATH with the file of the snapshot's token")
    ctx.show(
        "next",
        [
            f"to take it over, which repeats no step, replace {', and '.join(placeholders)}:",
            *downloads,
            f"{ctx.run.format_command('before')} {shlex.join([*options, '--authorize=NAME'])}",
            ctx.run.format_command("next"),
        ],
    )


def _locate_snapshot(ctx: RestoreContext) -> SnapshotSource | None:
    """Return the restore's snapshot, which is the uploaded copy or else the original on a host."""
    attempt = ctx.attempt
    names = [attempt.snapshot_name] if attempt.snapshot_name else []
    if server := ctx.observation.nodes.get(attempt.server):
        names.insert(0, f"{server.paths.data_dir}/server/restore-{attempt.id}/snapshot")
    finder = create_finder(ctx)
    return next(filter(None, (finder.locate(name, attempt.digest) for name in names)), None)


def _locate_token(ctx: RestoreContext) -> str:
    """Return the file on the restored server that has the snapshot's token, or ""."""
    server = ctx.observation.nodes.get(ctx.attempt.server)
    if server is None:
        return ""
    if server.record.id == ctx.attempt.id and "token-set" in server.markers:
        return f"{server.settings.config_file}.token-{ctx.attempt.id}"
    token = server.settings.stored_token
    if token is None or token.password.startswith(ctx.attempt.outdated_hashes):
        return ""
    return f"{server.paths.data_dir}/server/token"


def _choose_token_path(ctx: RestoreContext) -> Path:
    """Return a path on the workstation at which the token replaces no file."""
    paths = list_numbered_paths(ctx.run.download_directory / "server-token")
    return next(path for path in paths if not os.path.lexists(path))
