"""Verifies a snapshot that is on a server, by streaming it to the workstation."""

import shlex
from collections.abc import Callable
from typing import cast

from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.cluster.queries.results import require_success
from rke2_acceptance.components.backup.verify import ignore_progress, verify_snapshot
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.context import Context
lazy from rke2_acceptance.cluster.queries.prefetch import BatchClient
lazy from rke2_acceptance.components.backup.image import Download, Progress
lazy from rke2_acceptance.components.backup.saved_token import SavedToken
lazy from rke2_acceptance.components.backup.verify import Verification


def build_download_request(cluster: Cluster, host: str, path: str) -> HostCommand:
    """Return the command that prints the snapshot at an absolute path."""
    command = f"sudo -n cat {shlex.quote(path)}"
    return HostCommand(host, command, cluster.limits.snapshot_copy, secret=True)


def verify_on_server(
    ctx: Context, host: str, path: str, token: SavedToken, progress: Progress = ignore_progress
) -> Verification:
    """Download and verify a snapshot. A speculative run of a check ends here.

    Raises:
        InconclusiveError: The download failed, which says nothing about the snapshot.
    """
    client = cast("BatchClient", ctx.client)
    return verify_snapshot(prepare_download(ctx.cluster, client, host, path), token, progress)


def prepare_download(cluster: Cluster, client: BatchClient, host: str, path: str) -> Download:
    """Return a function that streams a host's file, and raises `InconclusiveError` if it fails."""

    def download(on_data: Callable[[bytes], None]) -> None:
        require_success(client.download(build_download_request(cluster, host, path), on_data))

    return download
