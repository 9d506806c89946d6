"""A phase that is decided before an earlier one of the runbook, on which it does not stand."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.applylog.record import Kind
from rke2_acceptance.gates import passed_over
from rke2_acceptance.session.order.prerequisites import keys, missing

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rke2_acceptance.gates import Phase
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.inventory.verdicts import Verdict
    from rke2_acceptance.session.run import Run


def tell(run: Run, phase: Phase) -> None:
    """Record that it is, and note it."""
    if why := out_of_order(phase, run.cluster, run.standing):
        run.write(Kind.DEVIATION, gate=phase.value, deviation=why)
        run.notes.append(f"deviation: {why}")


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
