"""The state that the restore gates of one run share. It is never loaded from a log."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from rke2_acceptance.components.restore.snapshot.take import Snapshot


@dataclass(frozen=True, slots=True)
class RestoreBaseline:
    """A node's clock, in epoch seconds, and its server's restart count when the restore began."""

    clock: int
    restarts: int


@dataclass
class RestoreState:
    """The results that earlier gates of this run pass on to later ones.

    Attributes:
        quorum_verified_at: The monotonic time at which the last passing check of quorum and API
            began, or None before P1.
        snapshot: The snapshot that P2 saved and copied, or None before P2.
    """

    quorum_verified_at: float | None = None
    snapshot: Snapshot | None = None
