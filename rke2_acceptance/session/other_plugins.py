"""No other plugin repeats a gate or cuts it short. What would is known by what it does."""

from __future__ import annotations

import faulthandler
import signal
import threading
from functools import wraps
from typing import TYPE_CHECKING, Any, Final

import pytest

from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.session.interrupt_hooks import get_run
from rke2_acceptance.session.marks import get_gate_key, get_gate_or_check

if TYPE_CHECKING:
    from collections.abc import Generator

    from rke2_acceptance.session.run import Run

_SETUP_STARTED: Final = pytest.StashKey[bool]()


def prevent_rerun(item: pytest.Item, run: Run) -> None:
    """Called at each set-up: a second one is refused, and so is a second call of the body."""
    refusal = f"another plugin wanted to repeat {get_gate_key(item)}: its first verdict stands"
    if _SETUP_STARTED in item.stash:
        run.add_note(refusal)
        pytest.fail(refusal, pytrace=False)
    item.stash[_SETUP_STARTED] = True
    claim = get_gate_or_check(item)
    if not isinstance(item, pytest.Function) or not claim or (claim.is_custom and not claim.drill):
        return
    _cancel_plugin_timeouts(run)
    body, ended = item.obj, list[BaseException]()

    @wraps(body)
    def once(*args: Any, **kwargs: Any) -> Any:
        if ended or run.current is None or run.current.not_run:
            run.add_note(refusal)
            raise ended[-1] if ended else InconclusiveError(refusal)
        ended.append(InconclusiveError(refusal))
        _cancel_plugin_timeouts(run)
        try:
            return body(*args, **kwargs)
        except BaseException as error:
            ended.append(error)
            raise

    item.obj = once


@pytest.hookimpl(wrapper=True, trylast=True)
def pytest_runtest_teardown(item: pytest.Item) -> Generator[None]:
    """Undo and recording follow."""
    if run := get_run(item):
        _cancel_plugin_timeouts(run)
    return (yield)


def _cancel_plugin_timeouts(run: Run) -> None:
    clocks = (signal.ITIMER_REAL, signal.ITIMER_VIRTUAL, signal.ITIMER_PROF)
    left = [signal.setitimer(clock, 0)[0] for clock in clocks]
    timers = [each for each in threading.enumerate() if isinstance(each, threading.Timer)]
    for timer in timers:
        timer.cancel()
    faulthandler.cancel_dump_traceback_later()
    if (timers or any(left)) and not (run.current and run.current.gate.is_custom):
        run.add_note(
            "another plugin's time limit was switched off: gates use the inventory's limits"
        )
