"""What a gate has at hand when a credential is exposed: its own log, and a named human's word."""

from __future__ import annotations

from contextlib import contextmanager
from functools import partial
from typing import TYPE_CHECKING, Any, NoReturn

from rke2_acceptance.applylog.record import LineKind, LogLine
from rke2_acceptance.components.secrets.cleanup_stop import CLEANUP_STOP_STEP, CleanupStopEvent
from rke2_acceptance.components.secrets.credential import CredentialCleanup
from rke2_acceptance.drills.locks import DrillRefusedError
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.session.outcomes import NotRunError, RunInterruptedError

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Mapping

    from rke2_acceptance.drills.context import DrillContext
    from rke2_acceptance.gates import Gate
    from rke2_acceptance.session.run import Run


def create_credential_cleanup(
    run: Run, record: Callable[[str, Any], None], blocked: Callable[[str], NoReturn]
) -> CredentialCleanup:
    """What the running gate does about a credential that is exposed."""
    assert run.current is not None
    gate = run.current.gate

    def log(event: CleanupStopEvent, **fields: Any) -> bool:
        about: dict[str, Any] = {
            "gate": gate.id,
            "step": CLEANUP_STOP_STEP,
            "identity": run.identity,
        }
        if event is CleanupStopEvent.REVOKED:
            run.used_statements.add(gate.id)
        if event is CleanupStopEvent.SET:
            about["voids"] = True
        return run.write_log(LineKind.LATCH, state=event, **about, **fields)

    return CredentialCleanup(
        cluster=run.cluster,
        client=run.client,
        run=run.ledger.run,
        get_events=lambda: list(
            list_cleanup_stop_events(run.ledger.read().lines, gate.id, run.identity)
        ),
        log=log,
        authorized_context=partial(open_authorized_context, run, gate),
        get_statement=lambda: run.statements.get(gate.id),
        record=record,
        block_gate=blocked,
        notify=run.notes.append,
    )


def list_cleanup_stop_events(
    lines: Iterable[LogLine], gate_id: str, identity: str | None
) -> Iterator[Mapping[str, Any]]:
    """What the log holds of that gate's CLEANUP STOPs, oldest first.

    Of another cluster's only what certainly is: a stop is rather one too many than one too few.
    """
    for line in lines:
        held = line.fields
        if line.kind is not LineKind.LATCH or (held.get("gate"), held.get("step")) != (
            gate_id,
            CLEANUP_STOP_STEP,
        ):
            continue
        of = held.get("identity")
        if not (identity and of) or of == identity:
            yield held


@contextmanager
def open_authorized_context(run: Run, gate: Gate) -> Iterator[DrillContext | None]:
    """What a change is made with that a gate makes only if a human has named it in `--scope`.

    Inside, a signal ends nothing before its time. None if nobody has named the gate;
    `InconclusiveError` after a latch, a STOP, a stopped countdown, or on another cluster.
    """
    drilling = run.drills
    if not drilling.is_in_scope(gate):
        yield None
        return
    try:
        drilling.locks.require_no_latch_or_stop()
        drilling.require_authorized(gate)
    except (RunInterruptedError, NotRunError, DrillRefusedError) as reason:
        raise InconclusiveError(str(reason)) from None
    with drilling.signal_handler.defer_signals(drilling.format_signal_response):
        yield drilling.create_context(gate.id)
