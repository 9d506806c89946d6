"""A phase that is decided before an earlier one of the runbook, on which it does not stand."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.applylog.record import Kind
from rke2_acceptance.gates import Phase, passed_over
from rke2_acceptance.session.order.prerequisites import keys, missing

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.inventory.verdicts import Verdict
    from rke2_acceptance.session.run import Run


def tell(run: Run, phase: Phase) -> None:
    """Record that it is, and note it."""
    why = out_of_order(phase, run.cluster, run.standing)
    if phase is Phase.F and before_w(run):
        why = "phase F is decided before W: the adopted cluster's workers have not been drilled yet"
    if why:
        run.write(Kind.DEVIATION, gate=phase.value, deviation=why)
        run.notes.append(f"deviation: {why}")


def before_w(run: Run) -> bool:
    """Whether F stands on D2: on an adopted cluster a look at Ceph waits for no drain or reboot."""
    return run.counting.adopted and "W-1" not in run.standing


def out_of_order(phase: Phase, cluster: Cluster, standing: Mapping[str, Verdict]) -> str:
    """What is said of that; empty if every phase before it is satisfied that it passes over."""
    skipped = {
        gate.phase: None for gate in passed_over(phase) if missing(keys(gate, cluster), standing)
    }
    if not skipped:
        return ""
    names = " and ".join(each.value for each in skipped)
    return (
        f"phase {phase.value} is decided before {names}, of which not every gate is satisfied: it "
        "stands on D2 and the encryption gate (the runbook records that order as a deviation)"
    )
