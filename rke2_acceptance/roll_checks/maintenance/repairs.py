"""The health findings that each kind of maintenance repairs.

They do not block `before`, and they must be gone at `after`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rke2_acceptance.health.rolls import REPORTED_BY_PEER
from rke2_acceptance.queries.context import node_cause
from rke2_acceptance.queries.findings import Urgency
from rke2_acceptance.rolls.events import RollKind

if TYPE_CHECKING:
    from rke2_acceptance.queries.findings import Finding
    from rke2_acceptance.rolls.state import Roll

# Every start of RKE2 renews the certificates that expire within 120 days.
_RENEWED_AT_START: Final = frozenset({"H1.expiry", "H2.expiry"})
_REPAIRED_ON_NODE: Final = {
    RollKind.RESTART: _RENEWED_AT_START,
    RollKind.REBOOT: _RENEWED_AT_START,
    RollKind.CERTIFICATES: _RENEWED_AT_START,
}
_REPAIRED_IN_CLUSTER: Final = {
    # A copied kubeconfig is renewed by copying it again after the rotation.
    RollKind.CERTIFICATES: {"H4.expiry"},
    # The gate `before.encryption` rejects the problems that a rotation does not repair.
    RollKind.ENCRYPTION_KEY: {"H29.encryption", "H29.plaintext"},
}


def is_repaired(finding: Finding, roll: Roll) -> bool:
    """Return whether the roll is expected to repair the health finding."""
    if roll.kind is RollKind.REPLACE:
        return any(_is_caused_by_node(finding, name) for name in roll.nodes)
    return finding.code in _REPAIRED_IN_CLUSTER.get(roll.kind, ()) or (
        finding.where in roll.nodes and finding.code in _REPAIRED_ON_NODE.get(roll.kind, ())
    )


def _is_caused_by_node(finding: Finding, name: str) -> bool:
    """Return whether that node, and no other, is behind the finding.

    A problem of the whole cluster, such as lost quorum, is never put down to one node.
    """
    if finding.urgency is Urgency.CLUSTER_DOWN:
        return False
    if finding.where == name:
        return True
    suspects = {cause for cause in finding.symptom_of if cause.startswith(node_cause(""))}
    if finding.code in REPORTED_BY_PEER:
        suspects.discard(node_cause(finding.where))
    return suspects == {node_cause(name)}
