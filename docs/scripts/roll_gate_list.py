"""Generates docs/roll-gates.md from the gates in tests/roll/; run it with `make docs`."""

from collections.abc import Iterator
from pathlib import Path

from rke2_acceptance.procedure.repeatable import RepeatableStep
from rke2_acceptance.rolls.events import RollKind
from rke2_acceptance.session.rolls.procedure import load_procedure

TARGET = Path(__file__).parents[1] / "roll-gates.md"
_PAGE_HEADER = """\
# Gates of a roll

`make docs` generates this page from `tests/roll/`.

These are the gates of [upgrades](upgrades.md) and [maintenance](maintenance.md).
`rke2-acceptance explain node.etcd` says what a failure of a gate means. `--accept` can name a gate
that is marked **acceptable**. A gate without kinds belongs to upgrades and to all maintenance.
A gate that does not apply, such as `node.etcd` on an agent, is reported as left out.

Each step begins with the gate `STEP.state`: the roll can be read, it was opened on this cluster,
and its [rules](upgrade-reference.md#the-rules-of-a-roll)
allow the step. `STEP.record` appears only if the
decision could not be stored.
"""
_NOTES = """\
## Notes

- `before.removed-apis` sees only the requests since each API server started.
- The gates `budgets` and `room` apply with `--drain`, or to the nodes of a Plan that drains.
- `before.disk` can be accepted by name for a node that is down.
- `next.addons` also requires RKE2's charts to be installed once the servers are upgraded.
- `node.version` compares the `rke2rN` too, and `node.static-pods` both the manifest and the image.
- `after.charts` requires a Job from this roll for each chart that has changed.
- `after.labels` only warns about a label that has moved to another node.
"""


def render() -> str:
    """Return the page, with a table of gates for each step."""
    tables = (line for step in load_procedure().steps for line in _render_step(step))
    return "\n".join([_PAGE_HEADER, *tables, _NOTES])


def _render_step(step: RepeatableStep) -> Iterator[str]:
    yield f"## `{step.name}`: {step.title}\n"
    yield "| gate | claim | kinds | parts |\n|---|---|---|---|"
    for declared in step.list_gates():
        gate = declared.gate
        mark = " (**acceptable**)" if declared.acceptable else ""
        kinds = ", ".join(kind for kind in RollKind if kind in declared.kinds)
        yield f"| {gate.id} | {gate.title}{mark} | {kinds} | {', '.join(sorted(gate.requires))} |"
    yield ""


if __name__ == "__main__":
    TARGET.write_text(render(), encoding="utf-8")
