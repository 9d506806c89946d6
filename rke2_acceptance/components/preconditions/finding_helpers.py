"""Helpers for building findings, shared by the gates of phase 0."""

import re
from collections.abc import Sequence

from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.cluster.queries.findings import Finding, Fix
from rke2_acceptance.cluster.queries.results import excerpt
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import format_omitted
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.requests import CommandResult

_MAX_DETAIL_LINES = 5
# This matches only Python's words and a name, because Ansible's other errors may quote a secret.
_IMPORT_ERROR = re.compile(
    r"(?m)^(?:ModuleNotFoundError: No module named|ImportError: cannot import name) '[\w.]+'"
)


def truncate_detail_lines(lines: Sequence[str]) -> list[str]:
    """Return the first few lines as details of a finding, followed by a count of the rest."""
    omitted = len(lines) - _MAX_DETAIL_LINES
    return [
        *map(excerpt, lines[:_MAX_DETAIL_LINES]),
        *([f"and {format_omitted(omitted)}"] if omitted > 0 else []),
    ]


def build_missing_setting_finding(cluster: Cluster, description: str, keys: str) -> Finding:
    """Build a finding that says which setting the inventory lacks and which keys to add."""
    return Finding(
        f"the inventory does not say {description}", hint=Fix(f"add {keys} to {cluster.source}")
    )


def require_ansible_started(result: CommandResult) -> None:
    """Raise `InconclusiveError` if one of Ansible's commands could not import its own modules."""
    match = _IMPORT_ERROR.search(result.stderr_text)
    if not (result.rc and match):
        return
    host = result.request.host
    repair = f"Recreate Ansible's virtual environment on {host}, and reinstall its requirements."
    raise InconclusiveError(
        Finding(
            f"Python reported {excerpt(match[0])}",
            where=host,
            code=FindingCode.PROGRAM_ERROR,
            cause=f"Ansible cannot start on {host}",
            hint=Fix(repair, Effect.HARMLESS),
        )
    )
