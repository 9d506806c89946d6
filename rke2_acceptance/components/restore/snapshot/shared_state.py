"""What one gate of a run leaves to the next ones: measured in this run, never loaded."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from rke2_acceptance.components.restore.snapshot.take import Snapshot


@dataclass(frozen=True, slots=True)
class RestoreBaseline:
    """One node when the restore began: seconds since 1970 on its clock, restarts of its unit."""

    clock: int
    restarts: int


@dataclass
class RestoreState:
    """The run's own findings.

    Attributes:
        quorum_verified_at: monotonic time at which quorum and API were last asked for and seen to hold, by P1
            or since; None before.
        snapshot: what P2 saved and copied; None before.
    """

    quorum_verified_at: float | None = None
    snapshot: Snapshot | None = None
