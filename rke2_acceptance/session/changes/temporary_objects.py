"""Short-lived objects of the gates of a run: how they are made, and that they are removed."""

from __future__ import annotations

from contextlib import AbstractContextManager, contextmanager
from functools import partial
from typing import TYPE_CHECKING, Any, TypeVar

from rke2_acceptance.applylog.record import LineKind, LogLine
from rke2_acceptance.components.ceph.csi.volume_lifecycle import VolumeLifecycle
from rke2_acceptance.components.secrets.probe_secret import ProbeSecret
from rke2_acceptance.sandbox.sandbox import Sandbox

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator

    from rke2_acceptance.queries.findings import Wait
    from rke2_acceptance.session.run import Run

T = TypeVar("T")


def open_sandbox(run: Run, wait: Wait) -> AbstractContextManager[Sandbox]:
    """The running gate's trial; what it made is removed when the gate is over."""
    assert run.current is not None
    made = _create_sandbox(run, wait, run.current.gate.id)
    return _remove_on_exit(run, made, made.clean_up)


def open_test_volume(run: Run, wait: Wait) -> AbstractContextManager[VolumeLifecycle]:
    """The volume of phase F2's gates; what is left of it is removed when the last one is over."""
    life = VolumeLifecycle(_create_sandbox(run, wait, "F2.volume"))
    return _remove_on_exit(run, life, life.close)


def open_test_secret(run: Run) -> AbstractContextManager[ProbeSecret]:
    """The running gate's Secret; it is removed when the gate is over."""
    assert run.current is not None
    log = partial(_log_step, run, run.current.gate.id)
    made = ProbeSecret(run.cluster, run.client, run.ledger.run, log)
    return _remove_on_exit(run, made, made.remove)


def _create_sandbox(run: Run, wait: Wait, gate_id: str) -> Sandbox:
    log = partial(_log_step, run, gate_id)
    return Sandbox(
        run.cluster, run.client, run.ledger.run, gate_id, run.client.clear_cache, log, wait
    )


def _log_step(run: Run, gate_id: str, description: str, /, **fields: Any) -> bool:
    return run.log_step(description, gate=run.current.gate.id if run.current else gate_id, **fields)


@contextmanager
def _remove_on_exit(run: Run, resource: T, remove: Callable[[], None]) -> Iterator[T]:
    """Raises `InconclusiveError` at its end if something is still there, or nobody knows."""
    try:
        yield resource
    finally:
        try:
            remove()
        finally:
            if run.current is not None:
                # What the removal was answered is evidence of this gate, not of the next.
                run.current.results += run.client.pop_evidence()
            signal = run.drills.signal_handler.received_signal
            if signal and (
                gone := describe_removed_objects(run.ledger.read().lines, run.ledger.run)
            ):
                run.notes.append(f"interrupted by {signal}; undone: {gone}")


def describe_removed_objects(lines: Iterable[LogLine], run_id: str) -> str:
    """What a run has removed of what it made last, by its log; empty if that is nothing."""
    inside: dict[str, None] = {}
    gone: dict[str, None] = {}
    for line in lines:
        verb, _, what = str(line.fields.get("step", "")).partition(" ")
        ours = line.run == run_id and line.fields.get("of", run_id) == run_id
        if line.kind is not LineKind.STEP or not ours or not what[:1].isupper():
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
