"""Makes the failures of a user's subtests, or of an exception group, the test's own failure.

pytest would report each subtest separately and let the test itself pass, which `--lf` believes.
"""

import unittest
from collections.abc import Generator, Iterator, Mapping
from contextlib import contextmanager
from typing import Any, Final

import pytest

from rke2_acceptance.cluster.queries.findings import (
    Level,
    require_no_findings,
    split_into_findings,
)
from rke2_acceptance.common.messages.quotes import mask_quote
from rke2_acceptance.common.messages.text import sanitize
from rke2_acceptance.drills.locks import DrillRefusedError, StopRequestedError
from rke2_acceptance.drills.recovery import UndoFailedError
from rke2_acceptance.session.interrupt_hooks import get_run
from rke2_acceptance.session.outcomes import RunInterruptedError, format_error, is_failure
from rke2_acceptance.session.own_gates.inspection import is_released_test

_ERRORS: Final = (Exception, BaseExceptionGroup, pytest.fail.Exception, pytest.skip.Exception)
_SKIPS: Final = (pytest.skip.Exception, pytest.xfail.Exception, unittest.SkipTest)
_STOPS: Final = (
    *(DrillRefusedError, StopRequestedError, UndoFailedError, RunInterruptedError),
    *(KeyboardInterrupt, pytest.exit.Exception),
)
"""The errors that end the test at once, because the session acts on their type."""
_MAX_LABEL_LENGTH: Final = 100
_collected: list[list[tuple[str, BaseException]]] = []
"""The errors so far, with their labels, while a user's test is being called."""


@contextmanager
def _run_subtest(_self: object, /, msg: object = None, **values: object) -> Iterator[None]:
    """Collect a subtest's error. In a fixture, it is raised at once."""
    try:
        yield
    except _ERRORS as error:
        if not _collected:
            raise
        _collected[-1] += _unpack(error, _format_label(msg, values))


@pytest.hookimpl(wrapper=True, specname="pytest_runtest_protocol")
def pytest_replace_subtests(item: pytest.Item) -> Generator[None, object, object]:
    """Keep pytest from reporting the subtests of a test, or those of its fixtures."""
    with pytest.MonkeyPatch.context() as patch:
        if get_run(item):
            patch.setattr(pytest.Subtests, "test", _run_subtest)
            patch.setattr(unittest.TestCase, "subTest", _run_subtest)
        return (yield)


@pytest.hookimpl(wrapper=True, trylast=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None]:
    """Collect the errors of the test and of its subtests, and raise them as one."""
    run = get_run(item)
    if run is None or run.current is None or is_released_test(item):
        return (yield)
    is_gate = run.current.gate.is_declared
    errors: list[tuple[str, BaseException]] = []
    _collected.append(errors)
    try:
        yield
    except _ERRORS as error:
        if not (errors or isinstance(error, BaseExceptionGroup)):
            raise
        errors += _unpack(error, "")
    finally:
        _collected.pop()
    failures = [(label, error) for label, error in errors if not isinstance(error, _SKIPS)]
    if errors and not failures:
        raise errors[0][1]
    findings = [
        finding.copy_with(
            observed=f"{label}: {finding.observed}" if label else finding.observed,
            level=Level.FAIL if is_failure(error, is_custom=True) else Level.UNKNOWN,
        )
        for label, error in failures
        for finding in split_into_findings(
            format_error(error, is_custom=True, is_gate=is_gate) or repr(error)
        )
    ]
    try:
        require_no_findings(tuple(findings))
    except Exception as combined:
        raise combined from BaseExceptionGroup("", [error for _, error in failures])


def _unpack(error: BaseException, label: str) -> list[tuple[str, BaseException]]:
    """Return the label with the error or with each one of its group, or raise one that stops."""
    if isinstance(error, _STOPS):
        raise error
    if isinstance(error, BaseExceptionGroup):
        return [pair for inner in error.exceptions for pair in _unpack(inner, label)]
    return [(label, error)]


def _format_label(message: object, values: Mapping[str, Any]) -> str:
    """Return a subtest's message and values, masked like a quote."""
    parts = [] if message is None else [str(message)]
    parts += (f"{name}={value}" for name, value in values.items())
    return sanitize(mask_quote(", ".join(parts)), _MAX_LABEL_LENGTH)
