"""Parts of findings that the gates of phase 0 share."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.queries.findings import Finding
from rke2_acceptance.queries.results import excerpt

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rke2_acceptance.inventory.cluster import Cluster

_MAX_DETAIL_LINES = 5


def truncate_detail_lines(lines: Sequence[str]) -> list[str]:
    """What a host listed, as the rows of a finding."""
    rest = len(lines) - _MAX_DETAIL_LINES
    return [*map(excerpt, lines[:_MAX_DETAIL_LINES]), *([f"and {rest} more"] if rest > 0 else [])]


def build_missing_setting_finding(cluster: Cluster, description: str, keys: str) -> Finding:
    """Why nothing can be asked, and which keys mend that."""
    return Finding(
        f"the inventory does not say {description}", hint=f"add {keys} to {cluster.source}"
    )
