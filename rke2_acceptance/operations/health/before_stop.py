"""Selects the failures of health that must be repaired before a card may stop a node."""

from collections.abc import Iterable
from contextlib import suppress
from typing import Final

from rke2_acceptance.cluster.queries.finding_catalog import list_repair_steps
from rke2_acceptance.cluster.queries.findings import Level, Urgency
from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.secrets.encryption import (
    STABLE_ROTATION_STAGES,
    Encryption,
    EncryptionStatus,
)
from rke2_acceptance.operations.health.checks.system import System
lazy from rke2_acceptance.cluster.queries.findings import Finding
lazy from rke2_acceptance.operations.health.context import HealthContext

_DANGEROUS_SKEW_SECONDS: Final = 3600
"""From this offset on, a new connection may fail over the dates of a certificate."""


def select_failures(ctx: HealthContext, findings: Iterable[Finding]) -> list[Finding]:
    """Return those of a check's findings that come before a stop."""
    selected = []
    for finding in findings:
        with suppress(InconclusiveError, ParseError):
            if finding.level is Level.FAIL and (failure := _explain_failure(ctx, finding)):
                selected.append(failure)
    return selected


def _explain_failure(ctx: HealthContext, finding: Finding) -> Finding | None:
    """Return the failure as a card names it, or None if a stop need not wait for its repair."""
    if finding.code == "H29.encryption":
        # Once a rotation has finished, the servers differ until each of them has restarted.
        status = ctx.query(Encryption).cluster_status().statuses.get(finding.where)
        if not isinstance(status, EncryptionStatus) or status.stage in STABLE_ROTATION_STAGES:
            return None
        observed = f"a rotation of the encryption key is unfinished ({status})"
        return finding.copy_with(observed=observed, expected="") if status.enabled else None
    if finding.code == "H12.skew":
        skew = ctx.query(System).skew(ctx.cluster.node(finding.where))
        return finding if skew.exceeds(_DANGEROUS_SKEW_SECONDS) else None
    # The rules for stops never withhold a harmless repair, so two cards cannot wait for each other.
    is_harmless = all(step.effects == {Effect.HARMLESS} for step in list_repair_steps(finding))
    return finding if is_harmless and finding.urgency <= Urgency.NODE_DOWN else None
