"""Why a gate is BLOCKED, and what to type first."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.components.nodes.identity import Identity
from rke2_acceptance.gates import (
    Phase,
    get_gate,
    get_transitive_prerequisites,
    is_about_cluster,
    is_verdict_reusable,
    list_phase_gates,
)
from rke2_acceptance.inventory.verdicts import Verdict
from rke2_acceptance.queries.findings import Finding
from rke2_acceptance.report import advice
from rke2_acceptance.report.adoption_advice import list_adoption_steps, needs_adoption
from rke2_acceptance.session.order.prerequisites import (
    describe_skipped_phases,
    describe_unsatisfied,
    find_unsatisfied,
    list_prerequisite_keys,
    lookup_gate_by_key,
    summarize_unsatisfied,
)

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rke2_acceptance.gates import Gate
    from rke2_acceptance.inventory.cluster import Cluster, Node
    from rke2_acceptance.session.run import Run

_ReasonAndAdvice = tuple[str, list[str]]
"""What a gate waits for, and the lines that advise how to get past it."""


def find_blocking_reason(
    run: Run, gate: Gate, node: Node | None, *, attest_only: bool
) -> str | None:
    """What stands in the way of a gate that is to run, or only to be stated (`attest_only`)."""
    frozen = run.ledger.read().undo_tracker.frozen
    if frozen and gate.needs_authorization and not attest_only:
        return f"{frozen[0].summary}; do NOT retry: drills are locked until the cluster is whole"
    needed = _list_required_keys(run, gate, node, attest_only=attest_only)
    if not (
        found := _explain_unsatisfied(run, gate, node, needed) or _explain_stale(run, gate, needed)
    ):
        return None
    said, steps = found
    return Finding(said, hint="\n".join(steps)) if steps and not frozen else said


def _format_command_advice(run: Run, options: list[str]) -> list[str]:
    """Return the command with these options as a line of advice, or no line without options."""
    return [advice.make_command_formatter(run.ledger.read())(*options)] if options else []


def describe_order_deviation(run: Run, phase: Phase) -> str:
    """What is recorded of a phase that does not wait for an earlier one; else empty."""
    if _may_skip_phase_w(run, phase):
        return "phase F is decided before W: the workers' drills are still due"
    return describe_skipped_phases(phase, run.cluster, run.effective_verdicts)


def _may_skip_phase_w(run: Run, phase: Phase) -> bool:
    """On an adopted cluster a look at Ceph waits for no drain or reboot: F stands on D2."""
    return phase is Phase.F and run.gate_statuses.is_adopted and "W-1" not in run.effective_verdicts


def _list_required_keys(run: Run, gate: Gate, node: Node | None, *, attest_only: bool) -> list[str]:
    """What the table asks for, less what a cluster that was applied earlier is spared."""
    counting, keys = run.gate_statuses, list_prerequisite_keys(gate, node, run.cluster)
    if _may_skip_phase_w(run, gate.phase):
        keys = [key for key in keys if not key.startswith("W-")]
        keys += list_prerequisite_keys(get_gate("W-1"), None, run.cluster)
    if attest_only:
        # What was needed to do it was needed then.
        keys = [
            key
            for key in keys
            if key not in gate.depends_on or (run.adoption and is_verdict_reusable(key))
        ]
    elif run.adoption and gate.phase is Phase.C:
        # Both phases look at the same three servers now; C says best what is wrong with them.
        keys = [key for key in keys if not key.startswith("B.")]
    return [key for key in keys if counting.can_block(lookup_gate_by_key(key))]


def _explain_unsatisfied(
    run: Run, gate: Gate, node: Node | None, required_keys: list[str]
) -> _ReasonAndAdvice | None:
    """What is not green."""
    log, standing = run.ledger.read(), run.effective_verdicts
    if not (lacking := find_unsatisfied(required_keys, standing)):
        return None
    restored = {
        key for key in lacking if key in log.historical.records and key not in log.current.records
    }
    said = f"waits for {summarize_unsatisfied(describe_unsatisfied(lacking, standing, restored))}"
    if run.identity_error and any(lookup_gate_by_key(key).about_cluster for key in lacking):
        return f"{said}; earlier verdicts do not count: {run.identity_error}", []
    options = suggest_unblocking_options(
        gate, node, run.cluster, standing, cluster_running=log.current.has_workers
    )
    red = any(
        standing.get(each) is Verdict.FAIL and is_about_cluster(each)
        for each in get_transitive_prerequisites(gate.id)
    )
    if red or not needs_adoption(log) or (run.adoption and options):
        return said, _format_command_advice(run, options)
    found, cilium = Identity(run.cluster, run.client).describe_cluster()
    missing_part = "phase F6" if run.gate_statuses.is_adopted else "its apply"
    said = f"this cluster runs already ({found}), and {missing_part} is not in the log"
    return said, list_adoption_steps(log, advice.make_command_formatter(log), has_cilium=cilium)


def _explain_stale(run: Run, gate: Gate, required_keys: list[str]) -> _ReasonAndAdvice | None:
    """What was green, and counts no longer."""
    counting = run.gate_statuses
    lapsed = [
        each
        for each in map(counting.get_status, required_keys)
        if run.identity or each.failed_prerequisite
    ]
    # A look at the grown cluster harms nothing, and tells what is wrong with the new nodes.
    lapsed = [each for each in lapsed if each.invalid_reason and not each.misses_new_nodes]
    if gate.needs_authorization and run.drills.is_in_scope(gate):
        lapsed += counting.list_coverage_gaps(gate)
    for each in lapsed:
        cause = get_gate(each.failed_prerequisite.gate) if each.failed_prerequisite else each.gate
        # F6-1R asks the very question of F6-1 again.
        if gate.needs_authorization or gate.id != f"{cause.id}R":
            said = (
                f"waits for {each.key} "
                f"({each.invalid_reason or run.effective_verdicts.get(each.key)})"
            )
            options = (
                []
                if cause.needs_authorization
                else advice.build_selection_options([cause], entire_phase=False)
            )
            return said, _format_command_advice(run, options)
    return None


def suggest_unblocking_options(
    gate: Gate,
    node: Node | None,
    cluster: Cluster,
    verdicts: Mapping[str, Verdict],
    *,
    cluster_running: bool = False,
) -> list[str]:
    """The options that decide what has to be decided first of all before this gate can run.

    What it lacks may lack something itself: the earliest phase of all that is what comes first.
    None where a drill did not hold: whether that is done again is not for us to say.
    """
    lacking: dict[str, Gate] = {}
    queue: list[tuple[Gate, Node | None]] = [(gate, node)]
    while queue:
        for key in find_unsatisfied(list_prerequisite_keys(*queue.pop(), cluster), verdicts):
            needed = lookup_gate_by_key(key)
            if needed.id not in lacking and not (cluster_running and needed.phase is Phase.ZERO):
                lacking[needed.id] = needed
                queue.append((needed, None))
    phase = min((each.phase for each in lacking.values()), key=lambda each: each.position)
    first = [each for each in list_phase_gates(phase) if each.id in lacking]
    if any(each.needs_authorization and each.id in verdicts for each in first):
        return []
    if not all(advice.can_still_run(each, has_workers=cluster_running) for each in first):
        return []
    # What must be true just now is proved in the run that builds on it.
    at_once = not all(each.verdict_reusable for each in first)
    if at_once and phase is Phase.F6:
        return ["-m", "destructive", "--authorize=NAME"]
    barring = {
        each.id
        for each in list_phase_gates(phase)
        if each.blocks_next_phase and not each.needs_authorization
    }
    return advice.build_selection_options(first, entire_phase=at_once or barring <= lacking.keys())
