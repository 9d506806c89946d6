"""Why a gate is BLOCKED, and what to type first."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.asking.findings import Finding
from rke2_acceptance.gates import Phase, about_cluster, below, carries, lookup, of_phase
from rke2_acceptance.inventory.verdicts import Verdict
from rke2_acceptance.report import advice
from rke2_acceptance.report.adoption_advice import adoption_steps, needs_adoption
from rke2_acceptance.session.order.prerequisites import (
    gate_in,
    in_short,
    missing,
    names_needed,
    out_of_order,
    unsatisfied,
)
from rke2_acceptance.subjects.nodes.identity import Identity

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rke2_acceptance.gates import Gate
    from rke2_acceptance.inventory.cluster import Cluster, Node
    from rke2_acceptance.session.run import Run

_Barred = tuple[str, list[str]]
"""What a gate waits for, and the lines that advise how to get past it."""


def why(run: Run, gate: Gate, node: Node | None, *, recalled: bool) -> str | None:
    """What stands in the way of a gate that is to run, or only to be stated (`recalled`)."""
    frozen = run.ledger.read().owed.frozen
    if frozen and gate.authorized and not recalled:
        return f"{frozen[0].summary}; do NOT retry: drills are locked until the cluster is whole"
    needed = _needed(run, gate, node, recalled=recalled)
    if not (found := _lacking(run, gate, node, needed) or _lapsed(run, gate, needed)):
        return None
    said, steps = found
    return Finding(said, look="\n".join(steps)) if steps and not frozen else said


def _command(run: Run, options: list[str]) -> list[str]:
    """Return the command with these options as a line of advice, or no line without options."""
    return [advice.typing_for(run.ledger.read())(*options)] if options else []


def deviation(run: Run, phase: Phase) -> str:
    """What is recorded of a phase that does not wait for an earlier one; else empty."""
    if _passes_w(run, phase):
        return "phase F is decided before W: the workers' drills are still due"
    return out_of_order(phase, run.cluster, run.standing)


def _passes_w(run: Run, phase: Phase) -> bool:
    """On an adopted cluster a look at Ceph waits for no drain or reboot: F stands on D2."""
    return phase is Phase.F and run.counting.adopted and "W-1" not in run.standing


def _needed(run: Run, gate: Gate, node: Node | None, *, recalled: bool) -> list[str]:
    """What the table asks for, less what a cluster that was applied earlier is spared."""
    counting, keys = run.counting, names_needed(gate, node, run.cluster)
    if _passes_w(run, gate.phase):
        keys = [key for key in keys if not key.startswith("W-")]
        keys += names_needed(lookup("W-1"), None, run.cluster)
    if recalled:
        # What was needed to do it was needed then.
        keys = [key for key in keys if key not in gate.after or (run.adoption and carries(key))]
    elif run.adoption and gate.phase is Phase.C:
        # Both phases look at the same three servers now; C says best what is wrong with them.
        keys = [key for key in keys if not key.startswith("B.")]
    return [key for key in keys if counting.bars(gate_in(key))]


def _lacking(run: Run, gate: Gate, node: Node | None, needed: list[str]) -> _Barred | None:
    """What is not green."""
    log, standing = run.ledger.read(), run.standing
    if not (lacking := unsatisfied(needed, standing)):
        return None
    restored = {key for key in lacking if key in log.dated.records and key not in log.now.records}
    said = f"waits for {in_short(missing(lacking, standing, restored))}"
    if run.no_identity and any(gate_in(key).about_cluster for key in lacking):
        return f"{said}; earlier verdicts do not count: {run.no_identity}", []
    options = first_of_all(gate, node, run.cluster, standing, running=log.now.running)
    red = any(standing.get(each) is Verdict.FAIL and about_cluster(each) for each in below(gate.id))
    if red or not needs_adoption(log) or (run.adoption and options):
        return said, _command(run, options)
    found, cilium = Identity(run.cluster, run.asker).in_short()
    missing_part = "phase F6" if run.counting.adopted else "its apply"
    said = f"this cluster runs already ({found}), and {missing_part} is not in the log"
    return said, adoption_steps(log, advice.typing_for(log), cilium=cilium)


def _lapsed(run: Run, gate: Gate, needed: list[str]) -> _Barred | None:
    """What was green, and counts no longer."""
    counting = run.counting
    lapsed = [each for each in map(counting.standing, needed) if run.identity or each.fallen]
    # A look at the grown cluster harms nothing, and tells what is wrong with the new nodes.
    lapsed = [each for each in lapsed if each.remark and not each.outgrown]
    if gate.authorized and run.drilling.means(gate):
        lapsed += counting.unsure_below(gate)
    for each in lapsed:
        cause = lookup(each.fallen.gate) if each.fallen else each.gate
        # F6-1R asks the very question of F6-1 again.
        if gate.authorized or gate.id != f"{cause.id}R":
            said = f"waits for {each.key} ({each.remark or run.standing.get(each.key)})"
            options = [] if cause.authorized else advice.options([cause], whole=False)
            return said, _command(run, options)
    return None


def first_of_all(
    gate: Gate,
    node: Node | None,
    cluster: Cluster,
    standing: Mapping[str, Verdict],
    *,
    running: bool = False,
) -> list[str]:
    """The options that decide what has to be decided first of all before this gate can run.

    What it lacks may lack something itself: the earliest phase of all that is what comes first.
    None where a drill did not hold: whether that is done again is not for us to say.
    """
    lacking: dict[str, Gate] = {}
    queue: list[tuple[Gate, Node | None]] = [(gate, node)]
    while queue:
        for key in unsatisfied(names_needed(*queue.pop(), cluster), standing):
            needed = gate_in(key)
            if needed.id not in lacking and not (running and needed.phase is Phase.ZERO):
                lacking[needed.id] = needed
                queue.append((needed, None))
    phase = min((each.phase for each in lacking.values()), key=lambda each: each.position)
    first = [each for each in of_phase(phase) if each.id in lacking]
    if any(each.authorized and each.id in standing for each in first):
        return []
    if not all(advice.possible(each, running=running) for each in first):
        return []
    # What must be true just now is proved in the run that builds on it.
    at_once = not all(each.carries for each in first)
    if at_once and phase is Phase.F6:
        return ["-m", "destructive", "--authorize=NAME"]
    barring = {each.id for each in of_phase(phase) if each.bars and not each.authorized}
    return advice.options(first, whole=at_once or barring <= lacking.keys())
