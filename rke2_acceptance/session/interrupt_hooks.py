"""Around every part of a gate's test: an interrupt becomes its UNKNOWN, undo is never cut."""

from __future__ import annotations

from contextlib import nullcontext
from dataclasses import replace
from typing import TYPE_CHECKING

import pytest

from rke2_acceptance.drills.locks import DrillRefusedError, StopRequestedError
from rke2_acceptance.inventory.verdicts import Verdict
from rke2_acceptance.queries.requests import HttpResponse
from rke2_acceptance.session.marks import get_gate_or_check
from rke2_acceptance.session.outcomes import RunInterruptedError
from rke2_acceptance.session.state import RUN, SIGNAL_HANDLER

if TYPE_CHECKING:
    from collections.abc import Generator

    from rke2_acceptance.session.run import Run


def get_run(item: pytest.Item) -> Run | None:
    """The run a gate or a check belongs to; None for any other test."""
    return item.config.stash.get(RUN, None) if get_gate_or_check(item) else None


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> Generator[None]:
    """Turn an interrupt into the gate's UNKNOWN."""
    try:
        return (yield)
    except KeyboardInterrupt as signal:
        if get_run(item) is None:
            raise
        raise _handle_interrupt(item, signal) from None
    except RunInterruptedError as end:
        item.session.shouldstop = str(end)
        raise


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None]:
    """Turn an interrupt into the gate's UNKNOWN; keep what was asked as its evidence."""
    run = get_run(item)
    if run is None or run.current is None:
        return (yield)
    # A check has no safe points at which it would look for a signal.
    changing = run.current.gate.needs_authorization and not run.current.gate.is_custom
    later = item.config.stash[SIGNAL_HANDLER].defer_signals(run.drills.format_signal_response)
    run.client.quiet = changing
    try:
        with later if changing else nullcontext():
            result = yield
    except KeyboardInterrupt as signal:
        raise _handle_interrupt(item, signal) from None
    except DrillRefusedError as refusal:
        run.current.skip(Verdict.BLOCKED, str(refusal))
    except Exception as error:
        if stopped := _find_stop_error(error):
            item.session.shouldstop = str(stopped)
        raise
    finally:
        run.client.quiet = False
        # Day after day, lists of everybody's objects: the findings say what was in them.
        daily = item.get_closest_marker("health_check")
        run.current.results = [
            replace(each, body=b"")
            if daily and isinstance(each, HttpResponse) and each.status == 200
            else each
            for each in run.client.pop_evidence()
        ]
        if seen := item.config.stash[SIGNAL_HANDLER].received_signal:
            item.session.shouldstop = f"interrupted by {seen}"
    run.current.call_completed = True
    return result


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_teardown(item: pytest.Item) -> Generator[None]:
    """Hold signals until what a gate has to undo is undone."""
    if get_run(item) is None:
        return (yield)
    interruptions = item.config.stash[SIGNAL_HANDLER]
    try:
        with interruptions.defer_signals("undo in progress, stopping after it"):
            return (yield)
    finally:
        if interruptions.received_signal:
            item.session.shouldstop = f"interrupted by {interruptions.received_signal}"


def _find_stop_error(error: BaseException | None) -> StopRequestedError | None:
    """What ended a drill early, also when its undo failed or the cluster is frozen."""
    while error is not None and not isinstance(error, StopRequestedError):
        error = error.__cause__ or error.__context__
    return error


def _handle_interrupt(item: pytest.Item, signal: KeyboardInterrupt) -> RunInterruptedError:
    name = str(signal) or "SIGINT"
    item.session.shouldstop = f"interrupted by {name}"
    return RunInterruptedError(f"interrupted by {name} before it was decided")
