"""Parts of findings that the gates of phase 0 share."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.asking.answers import excerpt
from rke2_acceptance.asking.findings import Finding

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rke2_acceptance.inventory.cluster import Cluster

_SHOWN = 5


def first_few(lines: Sequence[str]) -> list[str]:
    """What a host listed, as the rows of a finding."""
    rest = len(lines) - _SHOWN
    return [*map(excerpt, lines[:_SHOWN]), *([f"and {rest} more"] if rest > 0 else [])]


def not_in_inventory(cluster: Cluster, what: str, keys: str) -> Finding:
    """Why nothing can be asked, and which keys mend that."""
    return Finding(f"the inventory does not say {what}", look=f"add {keys} to {cluster.source}")
