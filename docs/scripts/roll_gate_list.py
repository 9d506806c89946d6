"""Generates the last section of docs/upgrade-reference.md from tests/roll/; `make docs` runs it."""

from collections.abc import Iterator
from pathlib import Path

from rke2_acceptance.procedures.model.repeatable import RepeatableStep
from rke2_acceptance.procedures.rolls.events import RollKind
from rke2_acceptance.session.rolls.procedure import load_procedure

TARGET = Path(__file__).parents[1] / "upgrade-reference.md"
_HEADING = "\n## Gates of a roll\n"
_INTRODUCTION = """\
`make docs` generates the rest of this page from `tests/roll/`.

`rke2-acceptance explain node.etcd` says what a failure of a gate means. `--accept` can name a gate
that is marked **acceptable**. A gate without kinds belongs to upgrades and to all maintenance.
A gate that does not apply, such as `node.etcd` on an agent, is reported as left out.

Each step begins with the gate `STEP.state`: the roll can be read, it was opened on this cluster,
and its [rules](#the-rules-of-a-roll) allow the step. `STEP.record` appears only if the
decision could not be stored.
"""
_NOTES = """\
### Notes on the gates

- `before.removed-apis` sees only the requests since each API server started.
- The gates `budgets` and `room` apply with `--drain`, or to the nodes of a Plan that drains.
- `before.disk` can be accepted by name for a node that is down.
- `next.addons` also requires RKE2's charts to be installed once the servers are upgraded.
- `node.version` compares the `rke2rN` too, and `node.static-pods` both the manifest and the image.
- `after.charts` requires `deployed` releases, and a Job from this roll for each changed chart.
- `after.labels` only warns about a label that has moved to another node.
"""


def render() -> str:
    """Return the page with its last section replaced by a table of gates for each step."""
    text = TARGET.read_text("utf-8")
    earlier_sections = text[: text.index(_HEADING)]
    tables = (line for step in load_procedure().steps for line in _render_step(step))
    return "\n".join([earlier_sections + _HEADING, _INTRODUCTION, *tables, _NOTES])


def _render_step(step: RepeatableStep) -> Iterator[str]:
    yield f"### `{step.name}`: {step.title}\n"
    yield "| gate | claim | kinds | parts |\n|---|---|---|---|"
    for declared in step.list_gates():
        gate = declared.gate
        mark = " (**acceptable**)" if declared.acceptable else ""
        kinds = ", ".join(kind for kind in RollKind if kind in declared.kinds)
        yield f"| {gate.id} | {gate.title}{mark} | {kinds} | {', '.join(sorted(gate.requires))} |"
    yield ""


if __name__ == "__main__":
    TARGET.write_text(render(), encoding="utf-8")
