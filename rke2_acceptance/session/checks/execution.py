"""Around an operator's own check: what pytest alone would let pass is not green here."""

from __future__ import annotations

import inspect
import threading
from typing import TYPE_CHECKING

import pytest

from rke2_acceptance.drills.locks import DrillRefusedError
from rke2_acceptance.inventory.verdicts import InconclusiveError, Verdict
from rke2_acceptance.queries.findings import Finding, format_findings
from rke2_acceptance.session.interrupt_hooks import get_run
from rke2_acceptance.session.marks import CUSTOM_CHECK, get_host_name
from rke2_acceptance.session.outcomes import GateAttempt, NotRunError
from rke2_acceptance.session.state import RUN

if TYPE_CHECKING:
    from collections.abc import Generator

    from rke2_acceptance.session.run import Run

_CHECKS_STARTED: pytest.StashKey[bool] = pytest.StashKey()
_TEST_QUERY_ERRORS: pytest.StashKey[list[str]] = pytest.StashKey()
_FIXTURE_QUERY_ERRORS: pytest.StashKey[dict[str, list[str]]] = pytest.StashKey()


def admit_custom_check(item: pytest.Item, run: Run, attempt: GateAttempt) -> None:
    """Let a check run, or raise `NotRunError`; one that is a drill needs what a gate's drill needs."""
    config, check = item.config, attempt.gate
    attempt.host = get_host_name(item)
    if _CHECKS_STARTED not in config.stash:
        config.stash[_CHECKS_STARTED] = True
        config.hook.rke2_phase_starting(config=config, phase="checks")
        run.client.clear_cache()
    function = inspect.unwrap(getattr(item, "function", admit_custom_check))
    if inspect.iscoroutinefunction(function) or inspect.isasyncgenfunction(function):
        raise InconclusiveError(
            Finding("pytest never runs an `async def`", hint="make it a plain `def`")
        )
    if check.needs_authorization:
        run.drills.require_no_latch()
        if run.drills.is_in_scope(check) and run.identity is None:
            run.identify_cluster()
        run.drills.require_authorized(check)
        try:
            run.drills.locks.lock()
        except DrillRefusedError as refusal:
            raise NotRunError(Verdict.BLOCKED, str(refusal)) from None
        attempt.drill_admitted = True
    run.client.pop_evidence()


@pytest.hookimpl(wrapper=True)
def pytest_fixture_setup(
    fixturedef: pytest.FixtureDef[object], request: pytest.FixtureRequest
) -> Generator[None, object, object]:
    """A fixture's value outlives its first test, and so does what it was made without."""
    run = request.config.stash.get(RUN, None)
    if run is None:
        return (yield)
    before = set(run.client.inconclusive_requests)
    try:
        return (yield)
    finally:
        owed = [
            why for asked, why in run.client.inconclusive_requests.items() if asked not in before
        ]
        request.config.stash.setdefault(_FIXTURE_QUERY_ERRORS, {})[fixturedef.argname] = owed


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None]:
    """What a check's threads raise is its own; a question without an answer is never green."""
    run = get_run(item)
    if run is None:
        return (yield)
    in_threads: list[threading.ExceptHookArgs] = []
    with pytest.MonkeyPatch.context() as patch:
        if CUSTOM_CHECK in item.stash:
            patch.setattr(threading, "excepthook", in_threads.append)
            # Else pytest shortens a secret to its two ends, and redaction no longer knows it.
            patch.setattr(item.config.option, "verbose", 2)
        try:
            yield
        finally:
            # The asker forgets these when the call ends, before a skip is judged.
            item.stash[_TEST_QUERY_ERRORS] = list(run.client.inconclusive_requests.values())
    for each in in_threads:
        if isinstance(each.exc_value, Exception | pytest.fail.Exception):
            raise each.exc_value
    if error := find_swallowed_error(item, run):
        raise error


def find_swallowed_error(item: pytest.Item, run: Run) -> InconclusiveError | None:
    """Return an error if the test or its fixtures caught a failed query and carried on."""
    owed = item.config.stash.get(_FIXTURE_QUERY_ERRORS, {})
    of_fixtures = (why for name in getattr(item, "fixturenames", ()) for why in owed.get(name, ()))
    for why in (
        *run.client.inconclusive_requests.values(),
        *item.stash.get(_TEST_QUERY_ERRORS, ()),
        *of_fixtures,
    ):
        return InconclusiveError(format_findings([why], "the test went on without an answer"))
    return None
