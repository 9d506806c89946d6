"""Phase W, worker lifecycle: the drills (runbook, "Phase W")."""

# `make docs` generates the comment above each test from
# rke2_acceptance/procedures/runbook/tables/phase_w.py. Phase W also waits for phase D2.

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.api import gate, run_drill
from rke2_acceptance.components.workers.drain_drill import WorkerDrain
from rke2_acceptance.components.workers.reboot_drill import WorkerReboot

if TYPE_CHECKING:
    from rke2_acceptance.api import AvailabilityMonitor, DrillContext

    from ..helpers import Record


# Claim: a drained worker is emptied, its pods come back elsewhere, and it is uncordoned.
# Drill: evicts the pods of a worker. It needs --authorize. A failure can be accepted.
@gate("W-1")
def test_a_drained_worker_is_emptied_and_takes_pods_again(
    drill_context: DrillContext, watch: AvailabilityMonitor, record: Record
) -> None:
    """Runbook W-1: drain rke-platform01; eligible pods are rescheduled; uncordon it: Ready.

    STOP: drain hangs on un-evictable pods, node not Schedulable after uncordon.
    """
    drain = WorkerDrain(drill_context, record)
    run_drill(drain, watch)
    drain.check_after_recovery()


# Claim: a rebooted worker becomes and stays Ready, with its label and its Cilium agent.
# Drill: reboots a worker. It needs --authorize.
# After: W-1. A failure can be accepted.
@gate("W-2")
def test_a_rebooted_worker_comes_back_ready_and_stays_so(
    drill_context: DrillContext, watch: AvailabilityMonitor, record: Record
) -> None:
    """Runbook W-2: reboot rke-platform02; Ready, label, Cilium agent; no residue after ~5 min.

    STOP: node not Ready after 10 min, label lost, Cilium agent not Running+Ready.
    """
    run_drill(WorkerReboot(drill_context, record), watch)
