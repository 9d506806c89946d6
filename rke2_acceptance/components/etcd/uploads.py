"""Tells this cluster's uploads from the other snapshots that RKE2 lists in S3.

RKE2 creates a record for every file in the bucket's folder, whichever cluster put it there.
"""

import re
from collections.abc import Collection, Sequence
from dataclasses import replace
from typing import Final

lazy from rke2_acceptance.components.etcd.snapshots import ListedSnapshot

_UNNAMED_SERVERS: Final = frozenset({"", "s3"})
"""What a record has as its node if the file has no metadata, or RKE2 could not reach the bucket."""


def list_own_uploads(
    snapshots: Sequence[ListedSnapshot], servers: Collection[str]
) -> list[ListedSnapshot]:
    """Return the uploads of these servers, whether they succeeded or failed, in the same order."""
    local = [snapshot for snapshot in snapshots if not snapshot.in_s3 and not snapshot.defect]
    tokens = {snapshot.token_hash for snapshot in local if snapshot.token_hash}
    sizes = {snapshot.name: snapshot.size for snapshot in local}
    uploads = []
    for upload in (snapshot for snapshot in snapshots if snapshot.in_s3):
        server = _find_server(upload, servers)
        if upload.defect:
            # A failed upload leaves no file that another cluster could list.
            is_own = server in servers or (not server and bool(servers))
        else:
            # Clusters that were built from one template can have servers with the same names.
            has_own_token = not tokens or upload.token_hash in {"", *tokens}
            has_own_size = sizes.get(upload.name, upload.size) == upload.size
            is_own = server in servers and has_own_token and has_own_size
        if is_own:
            uploads.append(replace(upload, node=server))
    return uploads


def list_failed_uploads(uploads: Sequence[ListedSnapshot]) -> list[ListedSnapshot]:
    """Return each server's newest upload if it failed. The uploads must be sorted by age."""
    newest = {upload.node: upload for upload in uploads if upload.node or upload is uploads[-1]}
    return [upload for upload in newest.values() if upload.defect]


def _find_server(upload: ListedSnapshot, servers: Collection[str]) -> str:
    """Return the server that made the upload, or an empty string if that is not known."""
    if upload.node not in _UNNAMED_SERVERS:
        return upload.node
    stem = re.sub(r"-\d+(\.zip)?$", "", upload.name)
    return max((name for name in servers if stem.endswith(f"-{name}")), key=len, default="")
