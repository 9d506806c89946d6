"""Advice about a host that was rebuilt, and no longer has the machine ID in the inventory."""

from rke2_acceptance.cluster.inventory.edits import format_machine_id_removal
from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.cluster.queries.findings import Finding, Fix
from rke2_acceptance.common.findings.repairs import Effect
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster


def advise_on_rebuilt_host(cluster: Cluster, name: str, finding: Finding) -> Finding:
    """Return the finding with the inventory's correction, if another machine has answered."""
    if finding.code != FindingCode.OTHER_MACHINE or cluster.discovered:
        return finding
    command = format_machine_id_removal(cluster.source.absolute(), name)
    advice = f"if you are sure that this host is the new {name}, remove its machine_id:"
    return finding.copy_with(hint=Fix(f"{advice}\n{command}", Effect.HARMLESS))
