"""Gives a gate the log access and the authorization that it needs for an exposed credential.

A CLEANUP STOP is recorded immediately, because a killed run would otherwise lose it. The bastion
gets it too, for operators with another log.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from typing import Any, NoReturn

from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.secrets.cleanup_stop import CLEANUP_STOP_STEP, CleanupStopEvent
from rke2_acceptance.components.secrets.credential import CredentialCleanup
from rke2_acceptance.records.applylog.record import LineKind, LogLine
from rke2_acceptance.session.outcomes import NotRunError, RunInterruptedError
lazy from rke2_acceptance.drills.context import DrillContext
lazy from rke2_acceptance.procedures.gates import Gate
lazy from rke2_acceptance.session.run import Run


def create_credential_cleanup(
    run: Run, record: Callable[[str, Any], None], blocked: Callable[[str], NoReturn]
) -> CredentialCleanup:
    """Return the object with which the running gate handles an exposed credential."""
    assert run.current is not None
    gate = run.current.gate

    def log(event: CleanupStopEvent, **fields: Any) -> bool:
        common_fields: dict[str, Any] = {
            "gate": gate.id,
            "step": CLEANUP_STOP_STEP,
            "identity": run.identity,
        }
        if event is CleanupStopEvent.REVOKED:
            run.used_statements.add(gate.id)
        if event is CleanupStopEvent.SET:
            common_fields["voids"] = True
        return run.write_log(LineKind.LATCH, state=event, **common_fields, **fields)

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
    """Yield the fields of the gate's CLEANUP STOP events in the log, oldest first.

    An event is left out only if it certainly belongs to another cluster, because an extra stop is
    safer than a missed one.
    """
    for line in lines:
        fields = line.fields
        if line.kind is not LineKind.LATCH or (fields.get("gate"), fields.get("step")) != (
            gate_id,
            CLEANUP_STOP_STEP,
        ):
            continue
        logged_identity = fields.get("identity")
        if not (identity and logged_identity) or logged_identity == identity:
            yield fields


@contextmanager
def open_authorized_context(run: Run, gate: Gate) -> Iterator[DrillContext | None]:
    """Provide a drill context if `--scope` names the gate, or else None.

    Signals are deferred inside the block.

    Raises:
        InconclusiveError: A latch or a STOP file is set, a roll is open, the countdown was
            cancelled, or the authorization is for another cluster.
    """
    drills = run.drills
    if not drills.is_in_scope(gate):
        yield None
        return
    try:
        drills.require_no_latch()
        drills.require_authorized(gate)
    except (RunInterruptedError, NotRunError) as reason:
        raise InconclusiveError(str(reason)) from None
    with drills.signal_handler.defer_signals(drills.format_signal_response):
        yield drills.create_context(gate.id)
