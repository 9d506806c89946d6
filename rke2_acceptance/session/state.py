"""Where the session keeps its state on pytest's config: typed keys, nothing else."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.session.interrupts import Interruptions
    from rke2_acceptance.session.run import Run

CLUSTER: pytest.StashKey[Cluster] = pytest.StashKey()
SOURCE: pytest.StashKey[str] = pytest.StashKey()
SELECTED: pytest.StashKey[list[pytest.Item]] = pytest.StashKey()
INTERRUPTIONS: pytest.StashKey[Interruptions] = pytest.StashKey()
RUN: pytest.StashKey[Run] = pytest.StashKey()
PING_FAILED: pytest.StashKey[bool] = pytest.StashKey()
