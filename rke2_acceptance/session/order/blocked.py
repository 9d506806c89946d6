"""Why a gate is BLOCKED, and what to type first."""

from __future__ import annotations

import shlex
from typing import TYPE_CHECKING

from rke2_acceptance.applylog.counting.book import RESTORE, measured
from rke2_acceptance.asking.findings import Finding
from rke2_acceptance.gates import Phase, about_cluster, below, carries, lookup, of_phase
from rke2_acceptance.inventory.installation import COMMAND
from rke2_acceptance.inventory.verdicts import Verdict
from rke2_acceptance.report import advice
from rke2_acceptance.session.order import deviations
from rke2_acceptance.session.order.prerequisites import in_short, missing, names_needed, unsatisfied
from rke2_acceptance.subjects.nodes.identity import Identity

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rke2_acceptance.gates import Gate
    from rke2_acceptance.inventory.cluster import Cluster, Node
    from rke2_acceptance.session.run import Run


def why(run: Run, gate: Gate, node: Node | None, *, recalled: bool) -> str | None:
    """What stands in the gate's way, and the command that decides it; None if nothing does.

    Args:
        run: what stands so far.
        gate: what is to run.
        node: its node, where it is decided per node.
        recalled: it is only stated: what was needed to do it was needed then.
    """
    counting, standing = run.counting, run.standing
    if gate.authorized and not recalled and (frozen := run.ledger.read().owed.frozen):
        return f"{frozen[0].summary}; do NOT retry: no drill runs until the cluster is seen whole"
    needed = _needed(run, gate, node, recalled=recalled)
    if lacking := unsatisfied(needed, standing):
        said = f"waits for {in_short(missing(lacking, standing))}"
        if run.no_identity and any(about_cluster(key.partition("[")[0]) for key in lacking):
            return f"{said}; earlier verdicts do not count: {run.no_identity}"
        return _advised(run, gate, node, said)
    # A look at the grown cluster harms nothing, and tells what is wrong with the new nodes.
    lapsed = [each for each in map(counting.standing, needed) if run.identity or each.fallen]
    lapsed = [each for each in lapsed if each.remark and not each.outgrown]
    if gate.authorized and run.drilling.means(gate):
        lapsed += counting.unsure_below(gate)
    for each in lapsed:
        cause = lookup(each.fallen.gate) if each.fallen else each.gate
        if gate.id == f"{cause.id}R" and not gate.authorized:
            # It asks the very question again.
            continue
        options = [] if cause.authorized else advice.options([cause], whole=False)
        return _typed(
            run, f"waits for {each.key} ({each.remark or standing.get(each.key)})", options
        )
    return None


def _needed(run: Run, gate: Gate, node: Node | None, *, recalled: bool) -> list[str]:
    counting, keys = run.counting, names_needed(gate, node, run.cluster)
    if gate.phase is Phase.F and deviations.before_w(run):
        keys = [key for key in keys if not key.startswith("W-")]
        keys += names_needed(lookup("W-1"), None, run.cluster)
    if run.adoption and gate.phase is Phase.C and not recalled:
        # Both phases look at the same three servers now; C says best what is wrong with them.
        keys = [key for key in keys if not key.startswith("B.")]
    then = [key for key in gate.after if recalled and not (run.adoption and carries(key))]
    return [key for key in keys if counting.bars(lookup(key.partition("[")[0])) and key not in then]


def _advised(run: Run, gate: Gate, node: Node | None, said: str) -> str:
    log, standing = run.ledger.read(), run.standing
    red = any(standing.get(each) is Verdict.FAIL and about_cluster(each) for each in below(gate.id))
    if advice.adoption(log) and not red and not run.adoption:
        found, cilium = Identity(run.cluster, run.asker).in_short()
        said = f"this cluster runs already ({found}), and this log has not seen it applied"
        return _typed(run, said, advice.adoption(log, cilium=cilium))
    options = first_of_all(gate, node, run.cluster, standing, running=log.now.running)
    restored = RESTORE in standing and (
        standing[RESTORE].satisfies or measured(log.now.records.get(RESTORE))
    )
    if log.now.running and not (options or red or restored) and RESTORE in below(gate.id):
        return advice.OF_F6
    return _typed(run, said, options)


def _typed(run: Run, said: str, options: list[str]) -> str:
    if not options or run.ledger.read().owed.frozen:
        return said
    command = shlex.join([COMMAND.gates, *options, *advice.target_of(run.command)])
    return Finding(said, look=command)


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
            needed = lookup(key.partition("[")[0])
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
