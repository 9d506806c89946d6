"""Short-lived objects of the gates of a run: how they are made, and that they are removed."""

from __future__ import annotations

from contextlib import AbstractContextManager, contextmanager
from functools import partial
from typing import TYPE_CHECKING, Any, TypeVar

from rke2_acceptance.applylog.record import Kind, Line
from rke2_acceptance.short_lived.trial import Trial
from rke2_acceptance.subjects.ceph.csi.volume_life import VolumeLife
from rke2_acceptance.subjects.secrets.own_secret import OwnSecret

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator

    from rke2_acceptance.asking.findings import Wait
    from rke2_acceptance.session.run import Run

T = TypeVar("T")


def trial(run: Run, wait: Wait) -> AbstractContextManager[Trial]:
    """The running gate's trial; what it made is removed when the gate is over."""
    assert run.current is not None
    made = _trial(run, wait, run.current.gate.id)
    return _removed_after(run, made, made.remove)


def volume(run: Run, wait: Wait) -> AbstractContextManager[VolumeLife]:
    """The volume of phase F2's gates; what is left of it is removed when the last one is over."""
    life = VolumeLife(_trial(run, wait, "F2.volume"))
    return _removed_after(run, life, life.close)


def own_secret(run: Run) -> AbstractContextManager[OwnSecret]:
    """The running gate's Secret; it is removed when the gate is over."""
    assert run.current is not None
    log = partial(_log, run, run.current.gate.id)
    made = OwnSecret(run.cluster, run.asker, run.ledger.run, log)
    return _removed_after(run, made, made.remove)


def _trial(run: Run, wait: Wait, gate: str) -> Trial:
    log = partial(_log, run, gate)
    return Trial(run.cluster, run.asker, run.ledger.run, gate, run.asker.forget, log, wait)


def _log(run: Run, gate: str, what: str, /, **fields: Any) -> bool:
    return run.step(what, gate=run.current.gate.id if run.current else gate, **fields)


@contextmanager
def _removed_after(run: Run, made: T, remove: Callable[[], None]) -> Iterator[T]:
    """Raises `Undecided` at its end if something is still there, or nobody knows."""
    try:
        yield made
    finally:
        try:
            remove()
        finally:
            if run.current is not None:
                # What the removal was answered is evidence of this gate, not of the next.
                run.current.answers += run.asker.used()
            signal = run.drilling.interruptions.seen
            if signal and (gone := undone(run.ledger.read().lines, run.ledger.run)):
                run.notes.append(f"interrupted by {signal}; undone: {gone}")


def undone(lines: Iterable[Line], run: str) -> str:
    """What a run has removed of what it made last, by its log; empty if that is nothing."""
    inside: dict[str, None] = {}
    gone: dict[str, None] = {}
    for line in lines:
        verb, _, what = str(line.fields.get("step", "")).partition(" ")
        ours = line.run == run and line.fields.get("of", run) == run
        if line.kind is not Kind.STEP or not ours or not what[:1].isupper():
            continue
        whole = what.startswith(("Namespace ", "Secret "))
        if verb == "make" and whole:
            inside, gone = {}, {}
        elif verb == "make":
            inside[what] = None
        elif verb == "remove" and line.fields.get("state") == "done":
            gone |= {what: None} if whole else {}
            inside.pop(what, None)
    held = f", with {', '.join(inside)}" if inside and gone else ""
    return f"{' and '.join(gone)} is removed, and gone{held}" if gone else ""
