"""Around every part of a gate's test: an interrupt becomes its UNKNOWN, undo is never cut."""

from __future__ import annotations

from contextlib import nullcontext
from dataclasses import replace
from typing import TYPE_CHECKING

import pytest

from rke2_acceptance.asking.requests import Response
from rke2_acceptance.drills.locks import Refused, Stopped
from rke2_acceptance.inventory.verdicts import Verdict
from rke2_acceptance.session.marks import claim_of
from rke2_acceptance.session.outcomes import Interrupted
from rke2_acceptance.session.state import INTERRUPTIONS, RUN

if TYPE_CHECKING:
    from collections.abc import Generator

    from rke2_acceptance.session.run import Run


def run_of(item: pytest.Item) -> Run | None:
    """The run a gate or a check belongs to; None for any other test."""
    return item.config.stash.get(RUN, None) if claim_of(item) else None


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> Generator[None]:
    """Turn an interrupt into the gate's UNKNOWN."""
    try:
        return (yield)
    except KeyboardInterrupt as signal:
        if run_of(item) is None:
            raise
        raise _interrupt(item, signal) from None
    except Interrupted as end:
        item.session.shouldstop = str(end)
        raise


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None]:
    """Turn an interrupt into the gate's UNKNOWN; keep what was asked as its evidence."""
    run = run_of(item)
    if run is None or run.current is None:
        return (yield)
    # A check has no safe points at which it would look for a signal.
    changing = run.current.gate.authorized and not run.current.gate.own
    later = item.config.stash[INTERRUPTIONS].held(run.drilling.answer)
    run.asker.hushed = changing
    try:
        with later if changing else nullcontext():
            result = yield
    except KeyboardInterrupt as signal:
        raise _interrupt(item, signal) from None
    except Refused as refusal:
        run.current.skip(Verdict.BLOCKED, str(refusal))
    except Exception as error:
        if stopped := _stopped(error):
            item.session.shouldstop = str(stopped)
        raise
    finally:
        run.asker.hushed = False
        # Day after day, lists of everybody's objects: the findings say what was in them.
        daily = item.get_closest_marker("health_check")
        run.current.answers = [
            replace(each, body=b"")
            if daily and isinstance(each, Response) and each.status == 200
            else each
            for each in run.asker.used()
        ]
        if seen := item.config.stash[INTERRUPTIONS].seen:
            item.session.shouldstop = f"interrupted by {seen}"
    run.current.called = True
    return result


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_teardown(item: pytest.Item) -> Generator[None]:
    """Hold signals until what a gate has to undo is undone."""
    if run_of(item) is None:
        return (yield)
    interruptions = item.config.stash[INTERRUPTIONS]
    try:
        with interruptions.held("undo in progress, stopping after it"):
            return (yield)
    finally:
        if interruptions.seen:
            item.session.shouldstop = f"interrupted by {interruptions.seen}"


def _stopped(error: BaseException | None) -> Stopped | None:
    """What ended a drill early, also when its undo failed or the cluster is frozen."""
    while error is not None and not isinstance(error, Stopped):
        error = error.__cause__ or error.__context__
    return error


def _interrupt(item: pytest.Item, signal: KeyboardInterrupt) -> Interrupted:
    name = str(signal) or "SIGINT"
    item.session.shouldstop = f"interrupted by {name}"
    return Interrupted(f"interrupted by {name} before it was decided")
