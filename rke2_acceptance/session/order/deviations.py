"""Where a phase may run before an earlier one, and how the log says so."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.gates import Phase
from rke2_acceptance.session.order.prerequisites import describe_skipped_phases

if TYPE_CHECKING:
    from rke2_acceptance.session.run_state import RunState


def describe_order_deviation(run: RunState, phase: Phase) -> str:
    """Return the deviation to log if a phase runs before an earlier one, or an empty string."""
    if may_skip_phase_w(run, phase):
        return "phase F runs before W: the worker drills have not run yet"
    return describe_skipped_phases(phase, run.cluster, run.effective_verdicts)


def may_skip_phase_w(run: RunState, phase: Phase) -> bool:
    """Return whether this is phase F on an adopted cluster whose worker drills have not run.

    There, checking Ceph does not wait for a drain or a reboot, and depends on phase D2 instead.
    """
    return phase is Phase.F and run.gate_statuses.is_adopted and "W-1" not in run.effective_verdicts
