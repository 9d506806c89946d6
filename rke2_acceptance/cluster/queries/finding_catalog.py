"""Gives a finding without repair steps of its own those of its entry in the catalogue."""

from rke2_acceptance.cluster.queries.findings import Finding, Fix
from rke2_acceptance.common.findings.catalog import find_entry, load_catalog
from rke2_acceptance.common.findings.repairs import Effect


def get_repair(code: str) -> Fix:
    """Return the repair of a health finding, for a gate that has found the same fault."""
    entry = load_catalog()[code]
    return Fix(entry.repair, *entry.effects, edits=entry.edits)


def list_repair_steps(finding: Finding) -> tuple[Fix, ...]:
    """Return the finding's own repair steps, or else the repair for its code if it needs one.

    A step that declares no effects has those of its code's repair, but is never harmless.
    """
    entry = find_entry(finding.code)
    if entry is None:
        return finding.fix
    if not (finding.fix or finding.waived or finding.excused_by):
        return (Fix(entry.repair, *entry.effects, edits=entry.edits),)
    effects = entry.effects - {Effect.HARMLESS}
    return tuple(
        step
        if step.effects or step.requires
        else Fix(step, *effects, edits=step.edits or entry.edits)
        for step in finding.fix
    )


def list_further_steps(finding: Finding) -> tuple[str, ...]:
    """Return how to look for the cause of a finding that is only an effect and has no repair."""
    entry = find_entry(finding.code)
    if entry is None or not entry.diagnose or finding.fix or finding.waived or finding.excused_by:
        return ()
    return (entry.diagnose,)


def list_shown_repair_steps(finding: Finding) -> tuple[Fix, ...]:
    """Return the finding's repair steps, or none if they would only guess at its cause."""
    return () if list_further_steps(finding) else list_repair_steps(finding)
