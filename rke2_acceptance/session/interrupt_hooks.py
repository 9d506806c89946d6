"""Hooks that turn an interrupt into an UNKNOWN verdict and keep it from cutting an undo short."""

from collections.abc import Generator
from contextlib import nullcontext
from dataclasses import replace
from typing import TYPE_CHECKING

import pytest

from rke2_acceptance.cluster.queries.requests import HttpResponse, WithheldOutput
from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.drills.locks import DrillRefusedError, StopRequestedError
from rke2_acceptance.session.marks import get_gate_or_check, is_plain_drill
from rke2_acceptance.session.outcomes import RunInterruptedError
from rke2_acceptance.session.state import RUN, SIGNAL_HANDLER

if TYPE_CHECKING:
    from rke2_acceptance.cluster.queries.requests import Result
    from rke2_acceptance.session.run import Run


def get_run(item: pytest.Item) -> Run | None:
    """Return the run that a gate or a check belongs to, or None for any other test."""
    return item.config.stash.get(RUN, None) if get_gate_or_check(item) else None


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> Generator[None]:
    """Turn an interrupt during setup into an UNKNOWN verdict for the gate."""
    try:
        return (yield)
    except KeyboardInterrupt as signal:
        if get_run(item) is None:
            raise
        raise _handle_interrupt(item, signal) from None
    except RunInterruptedError as error:
        item.session.shouldstop = str(error)
        raise
    except Exception:
        _keep_evidence(item, has_passed=False)
        raise


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None]:
    """Turn an interrupt into an UNKNOWN verdict, and keep the gate's results as evidence."""
    run = get_run(item)
    if run is None or run.current is None:
        return (yield)
    # A custom check or a plain drill has no safe points at which to poll for a deferred signal.
    has_safe_points = not (run.current.gate.is_custom or is_plain_drill(item))
    is_drill = run.current.gate.needs_authorization and has_safe_points
    deferred_signals = item.config.stash[SIGNAL_HANDLER].defer_signals(
        run.drills.format_signal_response
    )
    run.client.quiet = is_drill
    has_passed = False
    try:
        with deferred_signals if is_drill else nullcontext(), run.record_raised_limits():
            result = yield
        has_passed = True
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
        _keep_evidence(item, has_passed=has_passed)
        if signal_name := item.config.stash[SIGNAL_HANDLER].received_signal:
            item.session.shouldstop = f"interrupted by {signal_name}"
    run.current.call_completed = True
    return result


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_teardown(item: pytest.Item) -> Generator[None]:
    """Defer signals until the gate's teardown has undone its changes."""
    if get_run(item) is None:
        return (yield)
    signal_handler = item.config.stash[SIGNAL_HANDLER]
    try:
        with signal_handler.defer_signals("undo in progress, stopping after it"):
            return (yield)
    except Exception:
        _keep_evidence(item, has_passed=False)
        raise
    finally:
        if signal_handler.received_signal:
            item.session.shouldstop = f"interrupted by {signal_handler.received_signal}"


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_sessionfinish(session: pytest.Session) -> Generator[None]:
    """Defer signals from here on, so that the pages and the console show all that was logged."""
    if RUN in session.config.stash:
        signal_handler = session.config.stash[SIGNAL_HANDLER]
        signal_handler.defer_until_restored("writing the reports, stopping after that")
    return (yield)


def _keep_evidence(item: pytest.Item, *, has_passed: bool) -> None:
    """Add the results that a test or its fixtures have used to the current attempt."""
    run = get_run(item)
    if run is None or run.current is None:
        return
    from rke2_acceptance.records.applylog.health.results import UNPARSED

    results = run.client.pop_evidence()
    has_parse_error = run.current.facts.pop(UNPARSED, False)
    # If the error came after the parsers had finished, any of the responses may have caused it.
    needs_every_body = has_parse_error and not any(map(_is_unparsed, results))
    if item.get_closest_marker("health_check") and not needs_every_body:
        # Health checks would store large object lists on every run. Their findings are enough.
        needs_unparsed = has_parse_error or not has_passed
        results = [
            result if needs_unparsed and _is_unparsed(result) else _drop_body(result)
            for result in results
        ]
    run.current.results += results


def _is_unparsed(result: Result) -> bool:
    """Return whether the result is a response of the API that a parser has rejected."""
    return isinstance(result, HttpResponse) and bool(result.parse_errors)


def _drop_body(result: Result) -> Result:
    """Replace the body of a successful response with its size."""
    if not isinstance(result, HttpResponse) or result.status != 200:
        return result
    if not result.body or isinstance(result.body, WithheldOutput):
        return result
    return replace(result, body=f"[not kept: {len(result.body):,} bytes]".encode())


def _find_stop_error(error: BaseException | None) -> StopRequestedError | None:
    """Return the `StopRequestedError` in an exception's chain of causes, or None.

    A failed undo or a FREEZE can hide the stop request that ended the drill.
    """
    while error is not None and not isinstance(error, StopRequestedError):
        error = error.__cause__ or error.__context__
    return error


def _handle_interrupt(item: pytest.Item, signal: KeyboardInterrupt) -> RunInterruptedError:
    """Tell pytest to stop the session, and return the error that makes the gate UNKNOWN."""
    name = str(signal) or "SIGINT"
    item.session.shouldstop = f"interrupted by {name}"
    message = f"interrupted by {name} before there was a verdict"
    return RunInterruptedError("; ".join([message, *getattr(signal, "__notes__", ())]))
