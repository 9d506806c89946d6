"""Reports a failure that would otherwise disappear because its part has left the inventory."""

from collections.abc import Iterable
from typing import Final

from rke2_acceptance.cluster.queries.findings import Finding, Fix, Level, Urgency
lazy from rke2_acceptance.records.applylog.health.history import CheckHistory

_KIND: Final = "left-out"


def list_open_failures(history: CheckHistory) -> list[Finding]:
    """Return the failures that no run has cleared, and whose removal was not yet reported."""
    return [
        finding
        for finding in history.findings.values()
        if finding.level is Level.FAIL and not finding.code.endswith(f".{_KIND}")
    ]


def describe_removal(check: str, subject: str, reason: str, failures: Iterable[Finding]) -> Finding:
    """Return the failure that the first run without the part reports in place of the others."""
    return Finding(
        f"this failed in an earlier run and is no longer checked, because {reason}",
        code=f"{check}.{_KIND}",
        where=subject,
        urgency=Urgency.AT_RISK,
        details=tuple(f"earlier: {failure.headline}" for failure in failures),
        fix=(
            Fix("If the cluster should have this part, repair it, and list it in any inventory."),
            Fix("If it was removed on purpose, run the checks again. This is reported only once."),
        ),
        cause=reason,
    )
