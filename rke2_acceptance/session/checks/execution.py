"""Hooks that keep a custom check from passing in cases that plain pytest would overlook."""

import inspect
import threading
from collections.abc import Generator
from typing import TYPE_CHECKING

import pytest

from rke2_acceptance.cluster.queries.findings import Finding, Fix, format_findings
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.procedures.model.run_kinds import find_run_kind
from rke2_acceptance.session.arguments import invocation
from rke2_acceptance.session.interrupt_hooks import get_run
from rke2_acceptance.session.marks import CUSTOM_CHECK, IS_NESTED, get_gate
from rke2_acceptance.session.own_gates.running import get_logged_key
from rke2_acceptance.session.state import RUN

if TYPE_CHECKING:
    from rke2_acceptance.session.outcomes import GateAttempt
    from rke2_acceptance.session.run import Run

_CHECKS_STARTED: pytest.StashKey[bool] = pytest.StashKey()
_TEST_QUERY_ERRORS: pytest.StashKey[list[str]] = pytest.StashKey()
_FIXTURE_QUERY_ERRORS: pytest.StashKey[dict[str, list[str]]] = pytest.StashKey()


def admit_custom_check(item: pytest.Item, run: Run, attempt: GateAttempt) -> None:
    """Allow a custom check to run, or raise `NotRunError`.

    A check that is marked as a drill needs the same authorization and lock as a built-in drill.
    """
    from rke2_acceptance.session.order import admission

    config, check = item.config, attempt.gate
    # Discovery has just read the complete cluster, and its results and connections are reused.
    is_prepared = invocation.discovers_cluster(config) or IS_NESTED in item.stash
    if _CHECKS_STARTED not in config.stash and not is_prepared:
        config.stash[_CHECKS_STARTED] = True
        # At this hook a lab completes its cluster, so no machine would be left bare.
        if (kind := find_run_kind([check.id])) is None or kind.needs_cluster:
            config.hook.rke2_phase_starting(config=config, phase="checks")
        run.client.clear_cache()
    function = inspect.unwrap(getattr(item, "function", admit_custom_check))
    if inspect.iscoroutinefunction(function) or inspect.isasyncgenfunction(function):
        raise InconclusiveError(
            Finding("pytest never runs an `async def`", hint=Fix("make it a plain `def`"))
        )
    admission.require_gates_passed(item, run)
    if check.needs_authorization:
        run.drills.require_no_latch(get_logged_key(item))
        admission.require_no_earlier_failure(run, check)
        if run.drills.is_in_scope(check) and run.identity is None:
            run.identify_cluster()
        if IS_NESTED not in item.stash:
            run.log_holder.block_drill_of_other_log()
        run.drills.require_authorized(check)
        attempt.drill_admitted = True
    run.client.pop_evidence()


@pytest.hookimpl(wrapper=True)
def pytest_fixture_setup(
    fixturedef: pytest.FixtureDef[object], request: pytest.FixtureRequest
) -> Generator[None, object, object]:
    """Remember the queries that failed while a fixture was set up, for every test that uses it."""
    run = request.config.stash.get(RUN, None)
    if run is None:
        return (yield)
    earlier = set(run.client.inconclusive_requests)
    try:
        return (yield)
    finally:
        errors = [
            message
            for sent, message in run.client.inconclusive_requests.items()
            if sent not in earlier
        ]
        request.config.stash.setdefault(_FIXTURE_QUERY_ERRORS, {})[fixturedef.argname] = errors


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None]:
    """Raise the exceptions from a check's threads, and any failed query that the test ignored."""
    run = get_run(item)
    if run is None:
        return (yield)
    gate = get_gate(item)
    thread_errors: list[threading.ExceptHookArgs] = []
    with pytest.MonkeyPatch.context() as patch:
        if CUSTOM_CHECK in item.stash or (gate and gate.is_declared):
            patch.setattr(threading, "excepthook", thread_errors.append)
            # Otherwise pytest abbreviates a secret, and redaction no longer recognizes it.
            patch.setattr(item.config.option, "verbose", 2)
        try:
            yield
        finally:
            # The client forgets these when the call ends, which is before a skip gets its verdict.
            item.stash[_TEST_QUERY_ERRORS] = list(run.client.inconclusive_requests.values())
    for thread_error in thread_errors:
        if isinstance(thread_error.exc_value, Exception | pytest.fail.Exception):
            raise thread_error.exc_value
    if error := find_swallowed_error(item, run):
        raise error


def find_swallowed_error(item: pytest.Item, run: Run) -> InconclusiveError | None:
    """Return an error if the test or its fixtures caught a failed query and carried on."""
    errors_by_fixture = item.config.stash.get(_FIXTURE_QUERY_ERRORS, {})
    fixture_errors = (
        message
        for name in getattr(item, "fixturenames", ())
        for message in errors_by_fixture.get(name, ())
    )
    for message in (
        *run.client.inconclusive_requests.values(),
        *item.stash.get(_TEST_QUERY_ERRORS, ()),
        *fixture_errors,
    ):
        return InconclusiveError(format_findings([message], "the test ignored a failed query"))
    return None
