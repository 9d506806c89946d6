"""What a gate has at hand when a credential is exposed: its own log, and a named human's word."""

from __future__ import annotations

from contextlib import contextmanager
from functools import partial
from typing import TYPE_CHECKING, Any, NoReturn

from rke2_acceptance.applylog.record import Kind, Line
from rke2_acceptance.drills.locks import Refused
from rke2_acceptance.inventory.verdicts import Undecided
from rke2_acceptance.session.outcomes import Interrupted, NotRun
from rke2_acceptance.subjects.secrets.cleanup_stop import TITLE, Event
from rke2_acceptance.subjects.secrets.credential import Cleanup

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Mapping

    from rke2_acceptance.drills.context import DrillContext
    from rke2_acceptance.gates import Gate
    from rke2_acceptance.session.run import Run


def cleanup(
    run: Run, record: Callable[[str, Any], None], blocked: Callable[[str], NoReturn]
) -> Cleanup:
    """What the running gate does about a credential that is exposed."""
    assert run.current is not None
    gate = run.current.gate

    def log(event: Event, **fields: Any) -> bool:
        about: dict[str, Any] = {"gate": gate.id, "step": TITLE, "identity": run.identity}
        if event is Event.REVOKED:
            run.kept.add(gate.id)
        if event is Event.SET:
            about["voids"] = True
        return run.write(Kind.LATCH, state=event, **about, **fields)

    return Cleanup(
        cluster=run.cluster,
        asker=run.asker,
        run=run.ledger.run,
        events=lambda: list(events(run.ledger.read().lines, gate.id, run.identity)),
        log=log,
        authorized=partial(authorized, run, gate),
        stated=lambda: run.stated.get(gate.id),
        record=record,
        blocked=blocked,
        tell=run.notes.append,
    )


def events(lines: Iterable[Line], gate: str, identity: str | None) -> Iterator[Mapping[str, Any]]:
    """What the log holds of that gate's CLEANUP STOPs, oldest first.

    Of another cluster's only what certainly is: a stop is rather one too many than one too few.
    """
    for line in lines:
        held = line.fields
        if line.kind is not Kind.LATCH or (held.get("gate"), held.get("step")) != (gate, TITLE):
            continue
        of = held.get("identity")
        if not (identity and of) or of == identity:
            yield held


@contextmanager
def authorized(run: Run, gate: Gate) -> Iterator[DrillContext | None]:
    """What a change is made with that a gate makes only if a human has named it in `--scope`.

    Inside, a signal ends nothing before its time. None if nobody has named the gate;
    `Undecided` after a latch, a STOP, a stopped countdown, or on another cluster.
    """
    drilling = run.drilling
    if not drilling.means(gate):
        yield None
        return
    try:
        drilling.flags.forbid_unless_clear()
        drilling.admit(gate)
    except (Interrupted, NotRun, Refused) as reason:
        raise Undecided(str(reason)) from None
    with drilling.interruptions.held(drilling.answer):
        yield drilling.context(gate.id)
