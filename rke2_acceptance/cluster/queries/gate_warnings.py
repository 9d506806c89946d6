"""Records what a gate has noticed, but has no reason to stop for.

Each call replaces the warnings of an earlier one, so a gate records all of them together.
"""

from collections.abc import Callable, Sequence

from rke2_acceptance.cluster.queries.context import WARNINGS
from rke2_acceptance.cluster.queries.findings import Findings, Level, get_level, require_no_findings


def record_warnings(record: Callable[[str, object], None], warnings: Sequence[str]) -> None:
    """Record a gate's warnings, if it has any. They do not change its verdict."""
    if warnings:
        record(WARNINGS, list(warnings))


def require_only_warnings(record: Callable[[str, object], None], findings: Findings) -> None:
    """Record the warnings among the findings, and fail if there are any others."""
    record_warnings(record, [item for item in findings if get_level(item) is Level.WARN])
    require_no_findings(findings)
