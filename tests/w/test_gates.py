"""Phase W, worker lifecycle: the drills (runbook, "Phase W").

The phase waits for phase D2. Its gates run from top to bottom.
"""

from typing import TYPE_CHECKING

import pytest

from rke2_acceptance.api import gate, run_drill
from rke2_acceptance.cluster.queries.commands import UNIT_KUBECTL
from rke2_acceptance.components.workers.drain_drill import WorkerDrain
from rke2_acceptance.components.workers.reboot_drill import WorkerReboot

if TYPE_CHECKING:
    from rke2_acceptance.api import AvailabilityMonitor, Cluster, DrillContext

    from ..helpers import Record


@pytest.mark.drill
@gate(
    "W-1",
    claim="a drained worker is emptied, its pods come back elsewhere, and it is uncordoned",
    label="drain of a worker",
)
def test_a_drained_worker_is_emptied_and_takes_pods_again(
    drill_context: DrillContext, watch: AvailabilityMonitor, cluster: Cluster, record: Record
) -> None:
    """Runbook W-1: drain rke-platform01; eligible pods are rescheduled; uncordon it: Ready.

    STOP: drain hangs on un-evictable pods, node not Schedulable after uncordon.
    """
    limits = cluster.limits
    timeout = limits.drain
    options = f"--ignore-daemonsets --delete-emptydir-data --timeout={timeout:g}s"
    drain = WorkerDrain(
        drill_context,
        record,
        node="first agent",  # or a name, such as "rke-platform03"
        drain=lambda node: f"{UNIT_KUBECTL} drain {node} {options}",
        uncordon=lambda node: f"{UNIT_KUBECTL} uncordon {node}",
        drained_within=timeout,
        replicas_within=limits.replicas_back,
        undo_after=limits.undo_drain,
    )
    run_drill(drain, watch)
    drain.check_after_recovery()


@pytest.mark.drill
@gate(
    "W-2",
    after="W-1",
    claim="a rebooted worker becomes and stays Ready, with its label and its Cilium agent",
    label="reboot of a worker",
)
def test_a_rebooted_worker_comes_back_ready_and_stays_so(
    drill_context: DrillContext, watch: AvailabilityMonitor, cluster: Cluster, record: Record
) -> None:
    """Runbook W-2: reboot rke-platform02; Ready, label, Cilium agent; no residue after ~5 min.

    STOP: node not Ready after 10 min, label lost, Cilium agent not Running+Ready.
    """
    reboot = WorkerReboot(
        drill_context,
        record,
        node="second agent",  # or a name, such as "rke-platform03"
        reboot="systemctl reboot",
        ready_within=cluster.limits.reboot,
        settled_within=cluster.limits.reboot_residue,
    )
    run_drill(reboot, watch)
