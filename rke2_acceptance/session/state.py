"""Where the session keeps its state on pytest's config."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.session.interrupts import SignalHandler
    from rke2_acceptance.session.run import Run

CLUSTER: pytest.StashKey[Cluster] = pytest.StashKey()
INVENTORY_SOURCE: pytest.StashKey[str] = pytest.StashKey()
SELECTED_ITEMS: pytest.StashKey[list[pytest.Item]] = pytest.StashKey()
SIGNAL_HANDLER: pytest.StashKey[SignalHandler] = pytest.StashKey()
RUN: pytest.StashKey[Run] = pytest.StashKey()
COMMAND_FAILED: pytest.StashKey[bool] = pytest.StashKey()
REPORT_ERRORS: pytest.StashKey[list[str]] = pytest.StashKey()
SUITE_ACTIVE: pytest.StashKey[bool] = pytest.StashKey()


def require_current_run(config: pytest.Config) -> Run:
    """The run that asks the cluster; there is none if no test was seen to need one."""
    if RUN not in config.stash:
        look = "take the fixture as an argument of the test"
        raise InconclusiveError(Finding("no cluster is being asked", hint=look))
    return config.stash[RUN]
