"""Where the session keeps its state on pytest's config."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from rke2_acceptance.asking.findings import Finding
from rke2_acceptance.inventory.verdicts import Undecided

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.session.interrupts import Interruptions
    from rke2_acceptance.session.run import Run

CLUSTER: pytest.StashKey[Cluster] = pytest.StashKey()
SOURCE: pytest.StashKey[str] = pytest.StashKey()
SELECTED: pytest.StashKey[list[pytest.Item]] = pytest.StashKey()
INTERRUPTIONS: pytest.StashKey[Interruptions] = pytest.StashKey()
RUN: pytest.StashKey[Run] = pytest.StashKey()
COMMAND_FAILED: pytest.StashKey[bool] = pytest.StashKey()
REPORT_TROUBLE: pytest.StashKey[list[str]] = pytest.StashKey()
TAKEN: pytest.StashKey[bool] = pytest.StashKey()


def current_run(config: pytest.Config) -> Run:
    """The run that asks the cluster; there is none if no test was seen to need one."""
    if RUN not in config.stash:
        look = "take the fixture as an argument of the test"
        raise Undecided(Finding("no cluster is being asked", look=look))
    return config.stash[RUN]
