"""With `before --token-file`, downloads the roll's snapshot and verifies it in full."""

from pathlib import Path
from typing import cast

import msgspec

from rke2_acceptance.cluster.queries.findings import Finding, Fix
from rke2_acceptance.cluster.queries.query import DryRunClient
from rke2_acceptance.components.backup.download import build_download_request, verify_on_server
from rke2_acceptance.components.backup.saved_token import read_saved_token
from rke2_acceptance.drills.placeholders import make_placeholder
from rke2_acceptance.operations.backup.check import check_identity
from rke2_acceptance.operations.backup.summary import summarize_verification
from rke2_acceptance.records.applylog.backup import SNAPSHOT_FACT
lazy from rke2_acceptance.cluster.queries.prefetch import BatchClient
lazy from rke2_acceptance.operations.roll_checks.context import RollContext


def require_restorable_snapshot(roll: RollContext) -> None:
    """Raise unless the operator's token can restore the snapshot that this gate has just chosen."""
    if isinstance(roll.client, DryRunClient):
        host = roll.cluster.etcd_nodes[0].name
        path = f"/{make_placeholder('snapshot')}"
        roll.client.send([build_download_request(roll.cluster, host, path)])
        return
    # This ends a speculative run, which would use up a token that comes from a pipe.
    cast("BatchClient", roll.client).prefetch([])
    token = read_saved_token(Path(roll.options["token_file"]))
    snapshot = roll.facts["snapshot"]
    verification = verify_on_server(roll, snapshot["node"], snapshot["path"], token)
    summary = summarize_verification(f"{snapshot['node']}:{snapshot['path']}", verification)
    roll.facts[SNAPSHOT_FACT] = msgspec.to_builtins(summary)
    findings = verification.findings
    if verification.contents:
        findings += check_identity(roll, verification)
    if verification.digest and verification.digest.stored_sha256 != snapshot["sha256"]:
        hint = Fix("find out what writes to it, and take a new snapshot")
        findings.append(Finding("the snapshot changed while it was verified", hint=hint))
    roll.require([Finding(finding, where=snapshot["node"]) for finding in findings])
    roll.note(f"{snapshot['name']} was downloaded and verified in full, and your token opens it.")
