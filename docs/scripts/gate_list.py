"""Generates docs/runbook/gates.md from the tables of gates; run it with `make docs`."""

from collections.abc import Iterator, Sequence
from pathlib import Path

from rke2_acceptance.procedures.gates import (
    GATES,
    Gate,
    GateScope,
    Phase,
    list_phase_gates,
    list_phase_prerequisites,
    select_procedure,
)

TARGET = Path(__file__).parents[1] / "runbook" / "gates.md"
_PAGE_HEADER = """\
# The gates

`make docs` generates this page from `rke2_acceptance/procedures/runbook/`.
The report of a failed gate quotes
its STOP clause. Upgrades and maintenance have
[their own gates](../upgrade-reference.md#gates-of-a-roll).

A gate is read-only unless it has one of these marks:

- **drill**, **authorized**: it needs `--authorize=NAME`.
- **creates**: it creates temporary objects and deletes them. `-m "not creates"` skips these gates.
- **attested**: a person signs it off with `--attest=GATE=TEXT --operator=NAME`.
- **CLEANUP STOP**: it can order a [CLEANUP STOP](../troubleshooting.md#cleanup-stop).

## Order

Gates run in the order of this page. A gate is BLOCKED until its prerequisites are satisfied, in
this run or [in the log](verdicts.md). `--with-prerequisites` adds them to
the run, except for drills. Once workers have joined, phase 0 blocks nothing.

`-m destructive` also selects phase F6. Verdicts of P1 to P4 from an earlier run never count.
Before a server is stopped, P1 and P3 are checked again if they are older than their
[limits](../limits.md).

## Gates that are left out

A gate needs the [parts](../inventory.md#parts) that its phase and its row name.
On a cluster without one of
them, the gate is left out: it gets no verdict, and the gates that depend on it wait for its own
prerequisites instead. The console, `--plan`, the reports, `status`, `log dod` and
`list --inventory=FILE` give the reason. A run is refused with exit status 4 if none of its gates
applies.

Removing a part does not hide a FAIL. Every later run of gates and `status` warn about it, the log
records a deviation, and the Definition of Done stays incomplete until that gate passes.

Without the part `runbook-site`, only phases C, D2 and W remain, with titles that fit any cluster:

- They run in any order and need no adoption.
- A drill's read-only prerequisites are added to its run: C.1 to C.4 for C.5 and C.6, and D2.nodes
  and D2.coredns for W-1 and W-2. If you select tests by path, include theirs or run them first.
- C.3 runs on the servers that have an API server.
- A drill that is not safe on the cluster, such as stopping its only server, is left out too. Naming
  it with `--gate` is refused with the reason.
"""


def render() -> str:
    """Return the Markdown text of the page for the current table of gates."""
    lines = [_PAGE_HEADER, *(line for phase in Phase for line in _render_phase(phase))]
    lines.append("## Where a gate differs from the runbook\n")
    for deviation in dict.fromkeys(gate.deviation for gate in GATES if gate.deviation):
        ids = [gate.id for gate in GATES if gate.deviation == deviation]
        lines.append(f"- {_format_gate_ids(ids)}: {deviation}.")
    return "\n".join(lines) + "\n"


def _render_phase(phase: Phase) -> Iterator[str]:
    yield f"## Phase {phase.value} (`-m {phase.marker}`)\n"
    if needed := list_phase_prerequisites(phase):
        yield f"Needs {_format_gate_ids([gate.id for gate in needed])}.\n"
    if parts := select_procedure().step_requirements.get(phase):
        yield f"Parts: {', '.join(sorted(parts))}.\n"
    yield "| gate | claim | also needs | parts |\n|---|---|---|---|"
    yield from map(_render_row, list_phase_gates(phase))
    yield ""


def _render_row(gate: Gate) -> str:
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
    claim = gate.title.replace("|", r"\|") + (marked and f" (**{marked}**)")
    parts = ", ".join(sorted(gate.requires))
    return f"| {gate.id} | {claim} | {_format_gate_ids(gate.depends_on)} | {parts} |"


def _format_gate_ids(ids: Sequence[str]) -> str:
    """Join the IDs with commas, or return `all of phase X` if they are exactly that phase."""
    for phase in Phase:
        if list(ids) == [gate.id for gate in list_phase_gates(phase)]:
            return f"all of phase {phase.value}"
    return ", ".join(ids)


if __name__ == "__main__":
    TARGET.write_text(render(), encoding="utf-8")
