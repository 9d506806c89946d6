"""Writes docs/gates.md from the table of gates: `make docs`."""

from collections.abc import Iterator, Sequence
from pathlib import Path

from rke2_acceptance.gates import GATES, Each, Gate, Phase, barrier, of_phase

TARGET = Path(__file__).with_name("gates.md")
_HEAD = """\
# The gates

Written by `make docs` from `rke2_acceptance/gates/`. A red gate's report has the runbook's STOP.

A gate only reads, unless it is marked:

- **drill**, **authorized**: it needs `--authorize=NAME`.
- **creates**: it makes objects, and removes them. `-m "not creates"` leaves these out.
- **attested**: a person states it, with `--attest=GATE=TEXT --operator=NAME`.
- **CLEANUP STOP**: it can order [one](operating-guide.md#cleanup-stop).

## Order

Gates run in the order of this page. One is BLOCKED until what it needs is green, in this run
or [in the log](apply-log.md#what-counts). `--with-prerequisites` adds that, but never a drill.
Once workers have joined, phase 0 blocks nothing.

Phase F6 is also `-m destructive`. Its P1 to P4 never count from an earlier run, and before a
server is stopped P1 and P3 are proved again if they are older than their [limits](limits.md).
"""


def render() -> str:
    """The whole page, from the table as it is now."""
    lines = [_HEAD, *(line for phase in Phase for line in _phase(phase))]
    lines.append("## Where a gate differs from the runbook\n")
    for why in dict.fromkeys(gate.deviation for gate in GATES if gate.deviation):
        ids = [gate.id for gate in GATES if gate.deviation == why]
        lines.append(f"- {_listed(ids)}: {why}.")
    return "\n".join(lines) + "\n"


def _phase(phase: Phase) -> Iterator[str]:
    yield f"## Phase {phase.value} (`-m {phase.marker}`)\n"
    if needed := barrier(phase):
        yield f"Needs {_listed([gate.id for gate in needed])}.\n"
    yield "| gate | claim | also needs |\n|---|---|---|"
    yield from map(_row, of_phase(phase))
    yield ""


def _row(gate: Gate) -> str:
    marks = {
        "drill": gate.drill,
        "authorized": gate.authorized and not gate.drill,
        "creates": gate.creates,
        "attested": gate.attested and not gate.authorized,
        "measured or attested": gate.attestable,
        "CLEANUP STOP": gate.remedied,
        "may be deferred": gate.deferrable,
        "per node": gate.each is not Each.CLUSTER,
    }
    marked = ", ".join(mark for mark, applies in marks.items() if applies)
    claim = gate.title.replace("|", r"\|") + (marked and f" (**{marked}**)")
    return f"| {gate.id} | {claim} | {_listed(gate.after)} |"


def _listed(ids: Sequence[str]) -> str:
    for phase in Phase:
        if list(ids) == [gate.id for gate in of_phase(phase)]:
            return f"all of phase {phase.value}"
    return ", ".join(ids)


if __name__ == "__main__":
    TARGET.write_text(render(), encoding="utf-8")
