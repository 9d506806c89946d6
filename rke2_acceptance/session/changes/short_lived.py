"""Short-lived objects of the gates of a run: how they are made, and that they are removed."""

from __future__ import annotations

from contextlib import contextmanager
from typing import TYPE_CHECKING, Any

from rke2_acceptance.applylog.record import Kind
from rke2_acceptance.short_lived.trial import Trial
from rke2_acceptance.subjects.ceph.csi.volume_life import VolumeLife
from rke2_acceptance.subjects.secrets.own_secret import OwnSecret

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from rke2_acceptance.applylog.record import Line
    from rke2_acceptance.asking.findings import Wait
    from rke2_acceptance.session.run import Run


@contextmanager
def trial(run: Run, wait: Wait) -> Iterator[Trial]:
    """The running gate's trial; what it made is removed when the gate is over.

    Raises:
        Undecided: something of it is still there, or nobody knows.
    """
    assert run.current is not None
    attempt = run.current
    made = _trial(run, wait, attempt.gate.id)
    try:
        yield made
    finally:
        try:
            made.remove()
        finally:
            # What the removal was answered is evidence of this gate, not of the next.
            attempt.answers += run.asker.used()
            _tell_undone(run)


@contextmanager
def volume(run: Run, wait: Wait) -> Iterator[VolumeLife]:
    """The volume of phase F2's gates; what is left of it is removed when the last one is over.

    Raises:
        Undecided: something of it is still there, or nobody knows.
    """
    life = VolumeLife(_trial(run, wait, "F2.volume"))
    try:
        yield life
    finally:
        try:
            life.close()
        finally:
            if run.current is not None:
                run.current.answers += run.asker.used()
            _tell_undone(run)


@contextmanager
def own_secret(run: Run) -> Iterator[OwnSecret]:
    """The running gate's Secret; it is removed when the gate is over.

    Raises:
        Undecided: it is still there, or nobody knows.
    """
    assert run.current is not None
    attempt, gate = run.current, run.current.gate.id

    def log(what: str, /, **fields: Any) -> bool:
        return run.write(Kind.STEP, gate=gate, step=what, **fields)

    made = OwnSecret(run.cluster, run.asker, run.ledger.run, log)
    try:
        yield made
    finally:
        try:
            made.remove()
        finally:
            attempt.answers += run.asker.used()
            _tell_undone(run)


def _tell_undone(run: Run) -> None:
    """After a signal, tell what of this run's objects is removed and seen to be gone."""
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


def _trial(run: Run, wait: Wait, gate: str) -> Trial:
    def log(what: str, /, **fields: Any) -> bool:
        now = run.current.gate.id if run.current else gate
        return run.write(Kind.STEP, gate=now, step=what, **fields)

    return Trial(
        cluster=run.cluster,
        asker=run.asker,
        run=run.ledger.run,
        gate=gate,
        forget=run.asker.forget,
        log=log,
        wait=wait,
    )
