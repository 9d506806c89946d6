"""Verdicts of custom checks that are skipped or expected to fail; `--allow-skips` accepts them."""

from collections.abc import Generator

import pytest

from rke2_acceptance.cluster.transport.errors import CommandFailedError
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.quotes import mask_quote
from rke2_acceptance.session.checks import error_messages, execution, subprocesses
from rke2_acceptance.session.marks import CUSTOM_CHECK
from rke2_acceptance.session.outcomes import RunInterruptedError, SkippedError
from rke2_acceptance.session.state import RUN


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Replace the exception of a skip or xfail by the one that decides the verdict.

    This runs after pytest has applied the markers, and before the session records the exception.
    """
    report = yield
    run = item.config.stash.get(RUN, None)
    if CUSTOM_CHECK not in item.stash or run is None or run.current is None or run.current.not_run:
        return report
    xfail_reason = vars(report).pop("wasxfail", None)
    if call.excinfo is None:
        if report.failed and call.when == "call" and item.get_closest_marker("xfail"):
            _set_error(call, pytest.fail.Exception("it passed, but is marked xfail(strict=True)"))
        return report
    if not report.skipped:
        return report
    error = call.excinfo.value
    if call.when == "teardown" or _is_inconclusive(error):
        report.outcome = "failed"
    elif query_error := execution.find_swallowed_error(item, run):
        report.outcome = "failed"
        _set_error(call, query_error)
    else:
        reason = subprocesses.hide_in_message(_format_skip_reason(error, xfail_reason), error)
        reason = mask_quote(reason)
        allowed = item.config.option.rke2_allow_skips and item.stash[CUSTOM_CHECK].deferrable
        _set_error(call, SkippedError(reason, allowed=allowed, has_failed=xfail_reason is not None))
        report.longrepr = (str(item.path), 0, reason)
    return report


def _is_inconclusive(error: BaseException) -> bool:
    """Return whether the check failed for another reason than the one that xfail expects."""
    not_run = InconclusiveError | RunInterruptedError | pytest.FixtureLookupError
    return isinstance(error, not_run) and not isinstance(error, CommandFailedError)


def _format_skip_reason(error: BaseException, xfail_reason: str | None) -> str:
    """Describe why a custom check was skipped or was an expected failure."""
    if xfail_reason is None:
        return f"skipped: {error}".removesuffix(": ")
    if isinstance(error, pytest.xfail.Exception):
        return f"expected failure: {xfail_reason}".removesuffix(": ")
    observed = (
        str(error)
        if isinstance(error, InconclusiveError)
        else error_messages.format_custom_check_error(error)
    )
    return f"expected failure: {'; '.join(filter(None, [xfail_reason, observed]))}"


def _set_error(call: pytest.CallInfo[None], error: BaseException) -> None:
    """Replace the exception that pytest recorded for the call."""
    # ExceptionInfo needs a traceback, which only raising gives.
    with pytest.raises(type(error)) as raised:
        raise error
    call.excinfo = raised
