"""Records the state of a restore in the log, for its report and for `restore status --json`."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from rke2_acceptance.restore.actions import Decision
    from rke2_acceptance.restore.context import RestoreContext


def record_summary(ctx: RestoreContext, decision: Decision | None = None) -> None:
    """Add the attempt, the nodes' progress and the decision to the facts of the gate."""
