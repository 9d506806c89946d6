"""Excuses the findings that a roll's skipped nodes explain, and names those that are behind."""

from collections.abc import Collection, Iterator
from datetime import datetime
from typing import Final

from rke2_acceptance.cluster.queries.context import node_cause
from rke2_acceptance.cluster.queries.findings import Finding, Fix, Level, Urgency
from rke2_acceptance.common.findings.catalog import has_policy
from rke2_acceptance.common.findings.catalog.policy import Policy
from rke2_acceptance.common.messages.text import format_first_names, sanitize
from rke2_acceptance.operations.diagnosis.causes import (
    etcd_member_cause,
    full_disk_cause,
    list_blamed_nodes,
)
from rke2_acceptance.operations.health.rolls import excuse, is_excusing
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Limits
lazy from rke2_acceptance.cluster.queries.kube.nodes import NodeList, RegisteredNode
lazy from rke2_acceptance.procedures.rolls.state import Roll

_MAX_NAMES: Final = 5
_MAX_TEXT_LENGTH: Final = 253
_NODE_CAUSES: Final = (node_cause, etcd_member_cause, full_disk_cause)


def excuse_skipped(finding: Finding, skipped: Collection[str], roll: Roll | None = None) -> Finding:
    """Return the finding as a warning if only skipped nodes are behind it.

    A problem of the whole cluster, such as lost quorum, is never put down to them.
    """
    if not skipped or finding.urgency is Urgency.CLUSTER_DOWN:
        return finding
    if has_policy(finding.code, Policy.REPORTS_SKIPPED_NODE):
        return finding
    suspects = _list_suspects(finding)
    if finding.where in skipped:
        suspects = {finding.where}
    if suspects.isdisjoint(skipped):
        return finding
    if not suspects.issubset(skipped):
        # What is left may be explained by a reserved node.
        excused = {kind(name) for kind in _NODE_CAUSES for name in skipped}
        causes = tuple(cause for cause in finding.symptom_of if cause not in excused)
        others = tuple(name for name in finding.suspects if name not in skipped)
        return finding.copy_with(symptom_of=causes, suspects=others)
    names = format_first_names(sorted(suspects), _MAX_NAMES)
    # A roll does not honour waivers, but this finding needs none.
    finding = finding.copy_with(waived=False)
    if roll is None:
        return finding.copy_with(level=Level.WARN, subjects=())
    return excuse(finding, roll, f"it skips {names}")


def list_excused_nodes(roll: Roll | None, limits: Limits, now: datetime) -> list[str]:
    """Return the skipped nodes that a health run excuses. A forgotten roll excuses none."""
    return list(roll.skipped) if roll and is_excusing(roll, roll.kind, limits, now) else []


def _list_suspects(finding: Finding) -> set[str]:
    """Return the nodes, and the claims as `claim NAME`, that the finding is put down to."""
    causes = {finding.cause, *finding.symptom_of}
    suspects = list_blamed_nodes(finding, *_NODE_CAUSES)
    return suspects | {cause for cause in causes if cause.startswith("claim ")}


def list_nodes_left_behind(roll: Roll, cluster: Cluster, nodes: NodeList) -> dict[str, str]:
    """Return the skipped nodes that still exist and do not run the target, with their reasons."""
    listed = {node.name for node in cluster.nodes}
    behind = {}
    for name, reason in roll.skipped.items():
        node = nodes.find_node(name)
        is_behind = not _runs_target(node, roll.target) if node else name in listed
        if is_behind:
            behind[name] = reason
    return behind


def _runs_target(node: RegisteredNode, target: str | None) -> bool:
    """Return whether the node is Ready with the target."""
    if target is None or not node.is_ready:
        return False
    return node.match_version([target]) == target


def check_nodes_left_behind(roll: Roll, cluster: Cluster, nodes: NodeList) -> Iterator[Finding]:
    """Warn about each node that an upgrade, or maintenance that is still open, has skipped."""
    if roll.target is None and not roll.is_open:
        return
    fix = f"Upgrade it to {roll.target}" if roll.target else "Give it the same maintenance"
    for name, reason in list_nodes_left_behind(roll, cluster, nodes).items():
        yield Finding(
            f"{name} was skipped in the {roll.kind} roll {roll.id}",
            code="H15.skipped",
            where=name,
            level=Level.WARN,
            urgency=Urgency.AT_RISK,
            details=(sanitize(reason, _MAX_TEXT_LENGTH),),
            fix=(
                Fix(
                    f"{fix} when it is available. Only if it is gone for good, "
                    "remove it from the cluster and the inventory."
                ),
            ),
        )
