"""The Secret that a dead run of this log made to see how etcd keeps it (0.8) is removed first.

It is no namespace of its own, and may be there before phase E: so the log says that it may be
there, and kubectl on a control plane removes it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from rke2_acceptance.applylog.record import Kind
from rke2_acceptance.inventory.verdicts import Undecided
from rke2_acceptance.session.leftovers.namespaces import may_live
from rke2_acceptance.subjects.secrets.own_secret import MAKE, REMOVE, SPACE, OwnSecret

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rke2_acceptance.applylog.record import Line
    from rke2_acceptance.session.run import Run


def left(lines: Iterable[Line], own: str) -> dict[str, str]:
    """Names to runs of the Secrets that other runs may have made, and were not seen gone."""
    made: dict[str, str] = {}
    for line in lines:
        step = str(line.fields.get("step", ""))
        if line.kind is not Kind.STEP:
            continue
        if step.startswith(MAKE) and line.run != own:
            made[step.removeprefix(MAKE)] = line.run
        elif step.startswith(REMOVE) and line.fields.get("state") == "done":
            made.pop(step.removeprefix(REMOVE), None)
    return made


def sweep(run: Run) -> None:
    """Remove them, and tell of it. It never fails: what could not be done is told as that."""

    def log(what: str, /, **fields: Any) -> bool:
        return run.write(Kind.STEP, gate=None, step=what, **fields)

    for name, of in left(run.ledger.read().lines, run.ledger.run).items():
        told = f"Secret {SPACE}/{name} (run {of})"
        if may_live(run, of):
            run.notes.append(f"{told} is of a run that may be alive, and is left alone")
            continue
        try:
            OwnSecret(run.cluster, run.asker, run.ledger.run, log).remove_of(name, of)
        except Undecided as undecided:
            run.notes.append(f"a dead run may have left {told}, and it is not removed: {undecided}")
        else:
            run.notes.append(f"a dead run may have left {told}; it is gone")
        run.asker.forget()
