"""Around an operator's own check: what pytest alone would let pass is not green here."""

from __future__ import annotations

import inspect
import threading
from typing import TYPE_CHECKING

import pytest

from rke2_acceptance.asking.findings import Finding, message
from rke2_acceptance.drills.locks import Refused
from rke2_acceptance.inventory.verdicts import Undecided, Verdict
from rke2_acceptance.session.guard import run_of
from rke2_acceptance.session.marks import CHECK, host_of
from rke2_acceptance.session.outcomes import Attempt, NotRun
from rke2_acceptance.session.state import RUN

if TYPE_CHECKING:
    from collections.abc import Generator

    from rke2_acceptance.session.run import Run

_BEGUN: pytest.StashKey[bool] = pytest.StashKey()
_UNANSWERED: pytest.StashKey[list[str]] = pytest.StashKey()
_OWED: pytest.StashKey[dict[str, list[str]]] = pytest.StashKey()


def admit(item: pytest.Item, run: Run, attempt: Attempt) -> None:
    """Let a check run, or raise `NotRun`; one that is a drill needs what a gate's drill needs."""
    config, check = item.config, attempt.gate
    attempt.host = host_of(item)
    if _BEGUN not in config.stash:
        config.stash[_BEGUN] = True
        config.hook.rke2_phase_starting(config=config, phase="checks")
        run.asker.forget()
    function = inspect.unwrap(getattr(item, "function", admit))
    if inspect.iscoroutinefunction(function) or inspect.isasyncgenfunction(function):
        raise Undecided(Finding("pytest never runs an `async def`", look="make it a plain `def`"))
    if check.authorized:
        run.drilling.forbid_latched()
        if run.drilling.means(check) and run.identity is None:
            run.identify()
        run.drilling.admit(check)
        try:
            run.drilling.flags.lock()
        except Refused as refusal:
            raise NotRun(Verdict.BLOCKED, str(refusal)) from None
        attempt.admitted = True
    run.asker.used()


@pytest.hookimpl(wrapper=True)
def pytest_fixture_setup(
    fixturedef: pytest.FixtureDef[object], request: pytest.FixtureRequest
) -> Generator[None, object, object]:
    """A fixture's value outlives its first test, and so does what it was made without."""
    run = request.config.stash.get(RUN, None)
    if run is None:
        return (yield)
    before = set(run.asker.unanswered)
    try:
        return (yield)
    finally:
        owed = [why for asked, why in run.asker.unanswered.items() if asked not in before]
        request.config.stash.setdefault(_OWED, {})[fixturedef.argname] = owed


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None]:
    """What a check's threads raise is its own; a question without an answer is never green."""
    run = run_of(item)
    if run is None:
        return (yield)
    in_threads: list[threading.ExceptHookArgs] = []
    with pytest.MonkeyPatch.context() as patch:
        if CHECK in item.stash:
            patch.setattr(threading, "excepthook", in_threads.append)
            # Else pytest shortens a secret to its two ends, and redaction no longer knows it.
            patch.setattr(item.config.option, "verbose", 2)
        try:
            yield
        finally:
            # The asker forgets these when the call ends, before a skip is judged.
            item.stash[_UNANSWERED] = list(run.asker.unanswered.values())
    for each in in_threads:
        if isinstance(each.exc_value, Exception | pytest.fail.Exception):
            raise each.exc_value
    if error := swallowed_error(item, run):
        raise error


def swallowed_error(item: pytest.Item, run: Run) -> Undecided | None:
    """Return an error if the test or its fixtures caught a failed query and carried on."""
    owed = item.config.stash.get(_OWED, {})
    of_fixtures = (why for name in getattr(item, "fixturenames", ()) for why in owed.get(name, ()))
    for why in (*run.asker.unanswered.values(), *item.stash.get(_UNANSWERED, ()), *of_fixtures):
        return Undecided(message([why], "the test went on without an answer"))
    return None
