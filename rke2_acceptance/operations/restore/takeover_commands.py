"""Prints the whole commands that take a restore over, or lead out of a stop after its reset."""

import os
import shlex
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from msgspec import structs

from rke2_acceptance.cluster.inventory.edits import format_node_renaming, format_server_addition
from rke2_acceptance.operations.restore import members, overwrite
from rke2_acceptance.operations.restore.attempt import prepare_directory
from rke2_acceptance.operations.restore.conditions import check_off_servers_are_minority
from rke2_acceptance.operations.restore.snapshot import create_finder
from rke2_acceptance.operations.restore.sources import list_numbered_paths
lazy from rke2_acceptance.operations.restore.context import RestoreContext
lazy from rke2_acceptance.operations.restore.sources import SnapshotSource

# A second restore of the same snapshot needs these acceptances again.
_LASTING_RISKS: Final = frozenset(
    {"snapshot", "copy", "identity", "inventory", "version", "startup", "volumes", "unstaged"}
)


@dataclass
class _BeforeCommand:
    """A command line of `before`, with the downloads that it needs and its placeholders."""

    options: list[str] = field(default_factory=list)
    downloads: list[str] = field(default_factory=list)
    placeholders: list[str] = field(default_factory=lambda: ["NAME with your name"])

    def format(self, ctx: RestoreContext, purpose: str) -> list[str]:
        """Return the lines to print."""
        arguments = [ctx.run.format_command("before"), *self.options, "--authorize=NAME"]
        heading = f"{purpose}, replace {', and '.join(self.placeholders)}:"
        return [heading, *self.downloads, " ".join(arguments)]


def show_takeover(ctx: RestoreContext) -> None:
    """Show who has begun the restore, the downloads that `before` needs, and that command."""
    attempt = ctx.attempt
    who = f" ({attempt.began_by})" if attempt.began_by else ""
    ctx.conclude(f"A colleague{who} has begun the restore {attempt.id}, and it is still open.")
    command = _build_command(ctx, keeps_data=attempt.keeps_data)
    lines = command.format(ctx, "to take it over, which repeats no step")
    ctx.show("next", [*lines, ctx.run.format_command("next")])


def show_exits(ctx: RestoreContext) -> None:
    """Show the commands that add unknown members to the inventory, or resolve an overwrite."""
    attempt = ctx.attempt
    observation = ctx.observation
    for member in members.list_strangers(attempt, observation):
        name = members.get_node_name(member)
        path = ctx.cluster.source.absolute()
        line = ""
        if member.node in attempt.destroyed:
            line = format_node_renaming(path, member.node, name)
        elif member.address and not member.node:
            line = format_server_addition(path, name, member.address)
        if name and line and not ctx.cluster.discovered:
            ctx.show("next", [f"to add {name} to the inventory, on this workstation:", line])
    is_abandoned = observation.list_marked(attempt.id, "cancelled")
    if not members.is_overwritten(attempt, observation) or (
        is_abandoned and ctx.request.step != "abandon"
    ):
        return
    purpose = "1. to restore again, which loses what the old servers have written"
    lines = _build_second_restore(ctx).format(ctx, purpose)
    if obstacle := next(overwrite.check_cluster_can_be_kept(attempt, observation), None):
        lines.append(f"2. keeping the old servers' data is not offered: {obstacle.headline}")
    else:
        lines.append(
            "2. to keep the cluster that runs, which loses every write since the reset, repeat "
            "this until no restore is open:"
        )
        lines.append(ctx.run.format_command("abandon"))
    ctx.show("options", lines)


def _build_second_restore(ctx: RestoreContext) -> _BeforeCommand:
    """Return the command that restores the same snapshot again, with all that it has to state."""
    attempt = ctx.attempt
    observation = ctx.observation
    command = _build_command(ctx, keeps_data=False)
    command.placeholders.append("REASON with your own reason")
    if attempt.save_directory not in {"", str(Path(attempt.snapshot_file).parent)}:
        command.options.append(shlex.quote(f"--save-to={attempt.save_directory}"))
    silent = attempt.off.keys() - observation.answering.keys()
    names = [node.name for node in ctx.cluster.nodes if node.name in silent]
    statements = [("--replace", attempt.id)]
    statements += [
        ("--destroyed" if name in attempt.destroyed else "--off", name) for name in names
    ]
    # The API servers can disagree, so neither P1 nor the list of losses can be relied on.
    risks = ["quorum", "loss", *sorted(_LASTING_RISKS & attempt.accepted.keys())]
    off = {name: attempt.off[name] for name in names}
    if any(check_off_servers_are_minority(ctx.cluster, structs.replace(attempt, off=off))):
        risks += ["off-majority", "reused-ids"]
    statements += [("--accept", risk) for risk in risks]
    command.options += [f'{option}="{name}: REASON"' for option, name in statements]
    return command


def _build_command(ctx: RestoreContext, *, keeps_data: bool) -> _BeforeCommand:
    """Return the options that name the restore's data, its server and its token."""
    attempt = ctx.attempt
    format_download = ctx.run.formatter.format_download
    command = _BeforeCommand()
    if keeps_data:
        options = ["--keep-data"]
    elif os.path.isfile(attempt.snapshot_file):  # noqa: PTH113 it never raises
        options = [f"--snapshot={attempt.snapshot_file}"]
    elif source := _locate_snapshot(ctx):
        options = [f"--snapshot={source.path}"]
        if remote := source.remote:
            command.downloads.append(format_download(remote.host, remote.path, source.path))
    else:
        options = ["--snapshot=FILE"]
        name = attempt.snapshot_name or "the snapshot"
        command.placeholders.append(f"FILE with your copy of {name}")
    options.append(f"--server={attempt.server}")
    if attempt.version:
        options += ["--rollback", f"--to={attempt.version}"]
    if attempt.artifact_directory:
        options.append(f"--artifacts={attempt.artifact_directory}")
    if os.path.isfile(attempt.token_file):  # noqa: PTH113 it never raises
        options.append(f"--token-file={attempt.token_file}")
    elif remote_path := _locate_token(ctx):
        path = _choose_token_path(ctx)
        command.downloads.append(format_download(attempt.server, remote_path, path))
        options.append(f"--token-file={path}")
    else:
        options.append("--token-file=PATH")
        command.placeholders.append("PATH with the file of the snapshot's token")
    command.options = list(map(shlex.quote, options))
    return command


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
    prepare_directory(ctx.run.download_directory)
    paths = list_numbered_paths(ctx.run.download_directory / "server-token")
    return next(path for path in paths if not os.path.lexists(path))
