"""Checks that the nodes have room for the images of the new version."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.components.etcd.reclaim import format_size
from rke2_acceptance.components.etcd.snapshot_files import parse_available_bytes
from rke2_acceptance.queries.findings import Diagnose, Finding, combine_findings
from rke2_acceptance.queries.host.files import is_file_missing
from rke2_acceptance.queries.query import or_unknown
from rke2_acceptance.queries.requests import HostCommand
from rke2_acceptance.queries.results import Unknown, parse_stdout, require_executed, require_success
from rke2_acceptance.rolls.state import NodeStatus
from rke2_acceptance.transport.adaptation import DATA_DIR

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.queries.findings import Findings
    from rke2_acceptance.queries.query import Query
    from rke2_acceptance.roll_checks.context import RollContext


def check_disk_space(roll: RollContext) -> Query[Findings]:
    """Return a finding for each node that has not started yet and has too little free space."""
    names, needed = roll.state.list_nodes(NodeStatus.PENDING), roll.limits.roll_disk_free_bytes
    results = yield {name: or_unknown(_read_free_bytes(roll.cluster, name)) for name in names}
    findings = (
        Finding(
            f"only {format_size(free)} are free for RKE2's files and images",
            where=name,
            expected=f"expected at least {format_size(needed)} (limits.roll_disk_free_bytes)",
            hint=Diagnose(f"on {name}: df -h"),
        )
        for name, free in results.items()
        if not isinstance(free, Unknown) and free < needed
    )
    # One dead agent must not keep a whole cluster on its old version, so it can be accepted too.
    unknown = (
        Finding(free.reason, where=name)
        for name, free in results.items()
        if isinstance(free, Unknown)
    )
    return combine_findings(roll.drop_accepted(findings), roll.drop_accepted(unknown))


def _read_free_bytes(cluster: Cluster, name: str) -> Query[int]:
    """Return the free space of the data directory or of containerd's, whichever has less."""
    commands = (
        f"sudo -n df -B1 --output=avail {path}"
        for path in (DATA_DIR, f"{DATA_DIR}/agent/containerd")
    )
    data, images = yield [
        HostCommand(name, command, cluster.limits.command) for command in commands
    ]
    # A node with its own container runtime has no containerd directory.
    results = [data] if is_file_missing(require_executed(images)) else [data, images]
    return min(parse_stdout(require_success(result), parse_available_bytes) for result in results)
