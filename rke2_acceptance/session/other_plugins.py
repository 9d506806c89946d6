"""Keeps other plugins from repeating a gate or timing it out, whatever their names are."""

import faulthandler
import signal
import threading
from collections.abc import Generator
from functools import wraps
from typing import TYPE_CHECKING, Any, Final

import pytest

from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.session.interrupt_hooks import get_run
from rke2_acceptance.session.marks import get_gate_key, get_gate_or_check

if TYPE_CHECKING:
    from rke2_acceptance.session.run import Run

_SETUP_STARTED: Final = pytest.StashKey[bool]()


def prevent_rerun(item: pytest.Item, run: Run) -> None:
    """Reject a second setup of the test, and a second call of its function."""
    refusal = f"another plugin tried to repeat {get_gate_key(item)}: only its first verdict counts"
    if _SETUP_STARTED in item.stash:
        run.add_note(refusal)
        pytest.fail(refusal, pytrace=False)
    item.stash[_SETUP_STARTED] = True
    gate = get_gate_or_check(item)
    if not isinstance(item, pytest.Function) or not gate or (gate.is_custom and not gate.drill):
        return
    _cancel_plugin_timeouts(run)
    body, errors = item.obj, list[BaseException]()

    @wraps(body)
    def once(*args: Any, **kwargs: Any) -> Any:
        if errors or run.current is None or run.current.not_run:
            run.add_note(refusal)
            raise errors[-1] if errors else InconclusiveError(refusal)
        errors.append(InconclusiveError(refusal))
        _cancel_plugin_timeouts(run)
        try:
            return body(*args, **kwargs)
        except BaseException as error:
            errors.append(error)
            raise

    item.obj = once


@pytest.hookimpl(wrapper=True, trylast=True)
def pytest_runtest_teardown(item: pytest.Item) -> Generator[None]:
    """Cancel other plugins' timeouts, which must not interrupt the undo or the recording."""
    if run := get_run(item):
        _cancel_plugin_timeouts(run)
    return (yield)


def _cancel_plugin_timeouts(run: Run) -> None:
    """Cancel all interval timers, timer threads and the faulthandler timeout in this process."""
    clocks = (signal.ITIMER_REAL, signal.ITIMER_VIRTUAL, signal.ITIMER_PROF)
    remaining = [signal.setitimer(clock, 0)[0] for clock in clocks]
    timers = [thread for thread in threading.enumerate() if isinstance(thread, threading.Timer)]
    for timer in timers:
        timer.cancel()
    faulthandler.cancel_dump_traceback_later()
    if (timers or any(remaining)) and not (run.current and run.current.gate.is_custom):
        run.add_note("another plugin's timeout was disabled: gates use the inventory's limits")
