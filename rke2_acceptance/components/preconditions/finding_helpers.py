"""Helpers for building findings, shared by the gates of phase 0."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.cluster.queries.findings import Finding, Fix
from rke2_acceptance.cluster.queries.results import excerpt
from rke2_acceptance.common.messages.text import format_omitted

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rke2_acceptance.cluster.inventory.cluster import Cluster

_MAX_DETAIL_LINES = 5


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
