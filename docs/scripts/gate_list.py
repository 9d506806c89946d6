"""Generates docs/gates.md from the gates of the runbook and of rolls; run it with `make docs`."""

from collections.abc import Collection, Iterator, Sequence
from pathlib import Path

from docs.scripts.markdown import format_table
from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.procedures.gates import (
    Gate,
    GateScope,
    Phase,
    list_phase_gates,
    list_phase_prerequisites,
    select_procedure,
)
from rke2_acceptance.procedures.model.repeatable import RepeatableStep
from rke2_acceptance.procedures.rolls.events import RollKind
from rke2_acceptance.session.rolls.procedure import load_procedure

TARGET = Path(__file__).parents[1] / "gates.md"
_PAGE_HEADER = """\
<!-- `make docs` generates this page with docs/scripts/gate_list.py. -->

# Gates

These are the [gates of the runbook](#gates-of-the-runbook) and [of a roll](#gates-of-a-roll).
`rke2-acceptance explain C.3` says what a gate checks, and what to do if it fails.

## Gates that are left out

A gate that needs a missing [part](inventory.md#parts) is left out and gets no verdict. Later gates
still wait for its prerequisites. If all selected gates are left out, the run exits 4.

Removing a part from the inventory does not hide a failed gate. Later runs and `status` warn about
the failure, and the Definition of Done stays incomplete until the gate passes.

A cluster without the part `runbook-site` has only the phases C, D2 and W, with these differences:

- You can run the phases in any order, without [adopting](runbook/adopting.md) earlier phases.
- Selecting a drill also runs its read-only prerequisites: C.1 to C.4 before C.5 or C.6, and
  D2.nodes and D2.coredns before W-1 or W-2.
- C.3 runs only on the servers that have an API server.
- A drill that is not safe on your cluster is left out.

## Gates of the runbook

The gates run in the order of this page. A gate is BLOCKED until its prerequisites have
passed, in the same run or in an earlier run. `--with-prerequisites` adds the prerequisites to the
run, except for drills. Once the agents have joined, phase 0 is no longer a prerequisite.

The tables use the [runbook's words](glossary.md), and `cp01` is the first server. A gate without a
mark only reads.

| Mark | Meaning |
|---|---|
| **drill** | The gate disrupts the cluster, and needs `--authorize=NAME`. |
| **authorized** | The gate prepares a drill, and needs `--authorize=NAME`. |
| **creates** | The gate creates temporary objects. `-m "not creates"` skips the gate. |
| **attested** | A person signs off with `--attest='GATE=TEXT' --operator=NAME`. |
| **measured or attested** | A person signs off on whatever the suite cannot measure. |
| **may be deferred** | The verdict is DEFERRED while the cluster is not ready for this gate. |
| **per node** | The gate has one verdict for each node. |
| **CLEANUP STOP** | If the gate finds a Secret unencrypted in etcd, you must \
[clean up](failed-drill.md). |
"""
_PHASE_NOTES = {
    Phase.F6: """\
`-m destructive` selects this phase too. Gates P1 to P4 must pass in the same run as the drills.
""",
    Phase.F: """\
After an [adoption](runbook/adopting.md), it waits only for phase D2, unless W-1 has a verdict.
""",
}
_ROLL_HEADER = """\
## Gates of a roll

An [upgrade](upgrades.md) and a [maintenance](maintenance.md) have the same four steps. A gate that
does not apply to a node, such as `node.etcd` on an agent, is left out.

The *target* is the RKE2 version to which you upgrade, and the *release label* is the node label
that lets a Plan upgrade a node.

If a gate is marked **acceptable**, you can
[continue despite its failure](upgrades.md#accepting-a-known-failure).

The tables omit two gates of each step. `STEP.state` checks that the roll's stored state is
readable, belongs to this cluster, and allows the step now. `STEP.record` appears only if the step
could not store its result on the cluster.
"""
_STEP_NOTES = {
    "before": """\
- `before.budgets`, `before.room` and `next.budgets` apply only to nodes that will be drained,
  either because you passed `--drain` or because their Plan drains them.
- If a node is down, accept `before.disk` for that node by its name, as in
  `--accept='before.disk=agent-1: away for repair'`.
""",
    "after": """\
`after.charts` requires that each Helm release is `deployed`, and that each changed chart was
installed by a Job that ran during this roll.
""",
}
_DEVIATIONS = """\
## Where a gate differs from the runbook

Some of the runbook's commands do not work as written, or prove too little. For example, its
anonymous `curl -k …/readyz` gets HTTP 401 and still exits 0, so gate B.1 uses a client certificate.
The subcommand `explain` and the report say how each gate differs, and why.

A gate may also demand more than the runbook, but only to prevent harm. For example, B.2 requires
that keepalived does not restart, because a crash-looping unit is active most of the time. `explain`
prints such demands with their reasons, in the line `also needs`.
"""


def render() -> str:
    """Return the whole page."""
    blocks = [_PAGE_HEADER]
    for phase in Phase:
        blocks += _render_phase(phase)
    blocks.append(_ROLL_HEADER)
    for step in load_procedure().steps:
        blocks += _render_step(step)
    blocks.append(_DEVIATIONS)
    return "\n".join(blocks)


def _render_phase(phase: Phase) -> Iterator[str]:
    """Yield the heading, the introduction and the table of a phase."""
    yield f"### Phase {phase.value} (`-m {phase.marker}`)\n"
    sentences = []
    if prerequisites := list_phase_prerequisites(phase):
        gate_ids = _format_gate_ids([gate.id for gate in prerequisites])
        sentences.append(f"This phase is BLOCKED until you have passed {gate_ids}.")
    # The introduction says which phases need `runbook-site`.
    if parts := set(select_procedure().step_requirements.get(phase, ())) - {Part.RUNBOOK_SITE}:
        names = " and ".join(f"`{part}`" for part in sorted(parts))
        sentences.append(f"The phase applies only to a cluster whose parts include {names}.")
    if sentences:
        yield " ".join(sentences) + "\n"
    if phase in _PHASE_NOTES:
        yield _PHASE_NOTES[phase]
    rows = [
        (gate.id, _format_claim(gate), _format_gate_ids(gate.depends_on), _format_parts(gate))
        for gate in list_phase_gates(phase)
    ]
    yield format_table(("Gate", "What a PASS means", "Other prerequisites", "Parts"), rows)


def _render_step(step: RepeatableStep) -> Iterator[str]:
    """Yield the heading, the table and the notes of a roll's step."""
    yield f"### `{step.name}`: {step.title}\n"
    rows = []
    for declared in step.list_gates():
        gate = declared.gate
        mark = " (**acceptable**)" if declared.acceptable else ""
        kinds = _format_kinds(declared.kinds)
        rows.append((gate.id, gate.title + mark, kinds, _format_parts(gate)))
    yield format_table(("Gate", "What a PASS means", "Kinds", "Parts"), rows)
    if step.name in _STEP_NOTES:
        yield _STEP_NOTES[step.name]


def _format_claim(gate: Gate) -> str:
    """Return the title of a runbook's gate, followed by its marks."""
    marks = {
        "drill": gate.drill,
        "authorized": gate.needs_authorization and not gate.drill,
        "creates": gate.creates,
        "attested": gate.attested and not gate.needs_authorization,
        "measured or attested": gate.attestable,
        "CLEANUP STOP": gate.has_cleanup_stop,
        "may be deferred": gate.deferrable,
        "per node": gate.scope is not GateScope.CLUSTER,
    }
    marked = ", ".join(mark for mark, applies in marks.items() if applies)
    return f"{gate.title} (**{marked}**)" if marked else gate.title


def _format_parts(gate: Gate) -> str:
    return ", ".join(sorted(gate.requires))


def _format_kinds(kinds: Collection[str]) -> str:
    """List the kinds of roll, or name the only one that is missing."""
    missing = [kind for kind in RollKind if kind not in kinds]
    if len(missing) == 1:
        return f"all except {missing[0]}"
    return ", ".join(kind for kind in RollKind if kind in kinds)


def _format_gate_ids(ids: Sequence[str]) -> str:
    """Join the IDs with commas, or return `all of phase X` if they are exactly that phase."""
    for phase in Phase:
        if list(ids) == [gate.id for gate in list_phase_gates(phase)]:
            return f"all of phase {phase.value}"
    return ", ".join(ids)


if __name__ == "__main__":
    TARGET.write_text(render(), encoding="utf-8")
