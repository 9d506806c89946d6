"""Why a gate is BLOCKED, and what to type first."""

from __future__ import annotations

import shlex
from typing import TYPE_CHECKING

from rke2_acceptance.gates import Phase, about_cluster, lookup, of_phase
from rke2_acceptance.inventory.installation import COMMAND
from rke2_acceptance.report import advice
from rke2_acceptance.session.order.prerequisites import in_short, missing, names_needed, unsatisfied

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rke2_acceptance.gates import Gate
    from rke2_acceptance.inventory.cluster import Cluster, Node
    from rke2_acceptance.inventory.verdicts import Verdict
    from rke2_acceptance.session.run import Run


def why(run: Run, gate: Gate, node: Node | None, lacking: list[str]) -> str:
    """What the gate lacks, and the command that decides it; the run keeps the first of these.

    Args:
        run: whose log does not have it.
        gate: what is BLOCKED, for a node where it is decided per node.
        node: that node.
        lacking: the keys that it needs and that are not satisfied.
    """
    said = f"needs {in_short(missing(lacking, run.standing))}"
    if run.no_identity and any(about_cluster(key.partition("[")[0]) for key in lacking):
        return f"{said}; earlier verdicts do not count: {run.no_identity}"
    options = first_of_all(gate, node, run.cluster, run.standing)
    if not options:
        return said
    command = shlex.join([COMMAND.gates, *options, *advice.target_of(run.command)])
    run.type_first = run.type_first or command
    return f"{said}; type first: {command}"


def first_of_all(
    gate: Gate, node: Node | None, cluster: Cluster, standing: Mapping[str, Verdict]
) -> list[str]:
    """The options that decide what has to be decided first of all before this gate can run.

    What it lacks may lack something itself: the earliest phase of all that is what comes first.
    None where a drill did not hold: whether that is done again is not for us to say.
    """
    lacking: dict[str, Gate] = {}
    queue: list[tuple[Gate, Node | None]] = [(gate, node)]
    while queue:
        for key in unsatisfied(names_needed(*queue.pop(), cluster), standing):
            needed = lookup(key.partition("[")[0])
            if needed.id not in lacking:
                lacking[needed.id] = needed
                queue.append((needed, None))
    phase = min((each.phase for each in lacking.values()), key=lambda each: each.position)
    first = [each for each in of_phase(phase) if each.id in lacking]
    if any(each.authorized and each.id in standing for each in first):
        return []
    # What must be true just now is proved in the run that builds on it.
    at_once = not all(each.carries for each in first)
    if at_once and phase is Phase.F6:
        return ["-m", "destructive", "--authorize=NAME"]
    barring = {each.id for each in of_phase(phase) if each.bars and not each.authorized}
    return advice.options(first, whole=at_once or barring <= lacking.keys())
