"""Checks that the snapshot which `before` has verified, and its copy, last as long as the roll."""

from pathlib import Path

from rke2_acceptance.cluster.queries.findings import Finding, Findings, Fix, Level
from rke2_acceptance.cluster.queries.query import DryRunClient, or_unknown
from rke2_acceptance.cluster.queries.results import require_known
from rke2_acceptance.common.messages.text import sanitize
from rke2_acceptance.components.etcd.snapshot_files import SnapshotFiles
from rke2_acceptance.components.etcd.snapshots import Snapshots
from rke2_acceptance.drills.placeholders import make_placeholder
from rke2_acceptance.operations.roll_checks.disruption import may_be_broken
from rke2_acceptance.operations.roll_checks.snapshots import (
    Location,
    get_copy_location,
    read_local_file,
)
lazy from rke2_acceptance.cluster.queries.query import Query
lazy from rke2_acceptance.components.etcd.snapshot_files import SnapshotFile
lazy from rke2_acceptance.operations.roll_checks.context import RollContext


def check_snapshot_kept(roll: RollContext) -> Query[Findings]:
    """Return a finding for the roll's snapshot and for its copy, if it is gone or has changed."""
    if isinstance(roll.client, DryRunClient):
        details = roll.query(SnapshotFiles).file_details
        hosts = {roll.cluster.etcd_nodes[0].name, roll.cluster.admin_host}
        yield [details.subquery(host, f"/{make_placeholder('snapshot')}") for host in sorted(hosts)]
        return ()
    saved = roll.state.facts.get("snapshot")
    # Nothing may prevent the repair of a node, which may even be the one with the snapshot.
    if not saved or may_be_broken(roll):
        return ()
    original = Location(saved["node"], saved["path"])
    copy = get_copy_location(saved)
    results = yield [
        or_unknown(_check_location(roll, "the roll's snapshot", original, copy)),
        *(
            [or_unknown(_check_location(roll, "the snapshot's copy", copy, original))]
            if copy
            else []
        ),
    ]
    locations = zip(filter(None, (original, copy)), results, strict=True)
    if unchanged := " and ".join(str(place) for place, result in locations if result == ()):
        observed = f"The snapshot with the SHA-256 {saved['sha256']} is still at {unchanged}."
        roll.record_observed(observed, "next.rollback")
    return roll.combine_results(results)


def _check_location(
    roll: RollContext, subject: str, location: Location, other: Location | None
) -> Query[Findings]:
    """Return a finding unless the file at this location is the verified one."""
    saved = roll.state.facts["snapshot"]
    host, path = location
    hosts = {roll.cluster.admin_host, *(node.name for node in roll.cluster.nodes)}
    if location.is_in_s3:
        listed = yield roll.query(Snapshots).via_api.subquery()
        is_listed = any(item.location == path and not item.defect for item in listed)
        problem = "" if is_listed else "is no longer listed"
    elif host in hosts or (host is None and Path(path).parent.is_dir()):
        file: SnapshotFile | None
        if host is None:
            file = require_known(read_local_file(Path(path)))
        else:
            file = yield roll.query(SnapshotFiles).file_details.subquery(host, path)
        problem = _compare(file, saved["sha256"])
    else:
        # It is on a skipped node, or on the workstation of a colleague.
        observed = sanitize(f"{subject} cannot be checked from here: it is {location}", 600)
        return (Finding(observed, level=Level.WARN),)
    if not problem:
        return ()
    finding = Finding(
        f"{subject} {problem}",
        where="snapshot" if host == saved["node"] else "copy",
        details=[sanitize(f"expected {location} with the SHA-256 {saved['sha256']}", 700)],
        hint=Fix(
            sanitize(f"put it back from {other or 'a backup'}", 600)
            + "; a snapshot that is taken after a node has changed cannot undo that change"
        ),
    )
    return (finding,)


def _compare(file: SnapshotFile | None, sha256: str) -> str:
    """Return how the file differs from the one with this digest, or "" if it does not."""
    if file is None:
        return "no longer exists"
    return "" if file.sha256 == sha256 else "has changed"
