"""The hooks: which gates run, in which order, on which cluster, and what becomes of each."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import TYPE_CHECKING

import pytest

from rke2_acceptance.session import guard, hooks, other_plugins, target
from rke2_acceptance.session.arguments import choice
from rke2_acceptance.session.checks import collection, running
from rke2_acceptance.session.guard import run_of
from rke2_acceptance.session.health import selection as health_selection
from rke2_acceptance.session.interrupts import Interruptions
from rke2_acceptance.session.marks import claim_of, gate_of, key_of, node_of
from rke2_acceptance.session.order import adopting, attesting, selection
from rke2_acceptance.session.order.prerequisites import names_needed
from rke2_acceptance.session.outcomes import Attempt, NotRun, ended_with
from rke2_acceptance.session.output import html_report, terminal
from rke2_acceptance.session.state import (
    CLUSTER,
    COMMAND_FAILED,
    INTERRUPTIONS,
    RUN,
    SELECTED,
    TAKEN,
)

if TYPE_CHECKING:
    from collections.abc import Generator

    from rke2_acceptance.session.run import Run


LOG_BROKEN = 3


def pytest_addhooks(pluginmanager: pytest.PytestPluginManager) -> None:
    """Declare the one hook a lab implements, and register the session's other parts."""
    pluginmanager.add_hookspecs(hooks)
    parts = guard, other_plugins, collection, running, selection, adopting, html_report, terminal
    for part in (*parts, health_selection):
        pluginmanager.register(part)


def pytest_configure(config: pytest.Config) -> None:
    """Read the inventory and say where the report will be, before anything is collected."""
    if not config.pluginmanager.hasplugin("rke2_acceptance"):
        raise pytest.UsageError(
            "the suite's options are not registered: install the checkout with "
            "`pip install --no-deps -e .` and keep plugin autoloading on"
        )
    if hasattr(config, "workerinput") or not choice.meant(config):
        return
    target.take(config)
    if config.option.with_prerequisites and CLUSTER in config.stash:
        selection.widen(config)


@pytest.hookimpl(tryfirst=True)
def pytest_collection(session: pytest.Session) -> bool | None:
    """`--ping`, `--clear-latch` and `--release-lock` decide no gate: nothing is collected."""
    if not choice.commands(session.config):
        return None
    if CLUSTER not in session.config.stash:
        raise pytest.UsageError(choice.HOW)
    if session.config.option.ping:
        from rke2_acceptance.session.commands.ping import do
    else:
        from rke2_acceptance.session.commands.maintenance import do
    with terminal.alone(session):
        session.config.stash[COMMAND_FAILED] = not do(session.config)
    return True


@pytest.hookimpl(tryfirst=True)
def pytest_collection_finish(session: pytest.Session) -> None:
    """Put the gates into the runbook's order, whatever any other plugin did to them."""
    config, option = session.config, session.config.option
    if selection.ASKED in config.stash:
        selection.add_missing(session)
    if option.adopt and CLUSTER in config.stash and not (option.plan or option.collectonly):
        adopting.leave_the_measured(session, target.log(config))
    gates = {item: gate for item in selection.in_order(session.items) if (gate := gate_of(item))}
    session.items[:] = [*gates, *(item for item in session.items if not gate_of(item))]
    config.stash[SELECTED] = [*gates, *collection.adopt(session)]
    if config.stash[SELECTED] and TAKEN not in config.stash:
        target.take(config)
        html_report.begin_late(session)
    cluster, ids = config.stash.get(CLUSTER, None), {gate.id for gate in gates.values()}
    attesting.refuse_unused(attesting.parsed(option.attest), ids, cluster)
    if cluster:
        for item, gate in gates.items():
            needed = names_needed(gate, node_of(item), cluster)
            mark = pytest.mark.dependency(name=key_of(item), depends=needed, scope="session")
            item.add_marker(mark)


@pytest.hookimpl(tryfirst=True)
def pytest_runtestloop(session: pytest.Session) -> bool | None:
    """Open the log before the first gate; print the plan instead when asked to."""
    config = session.config
    gates = config.stash.get(SELECTED, [])
    if config.option.collectonly or not gates:
        target.drop_report(config)
        return None
    if CLUSTER not in config.stash:
        target.drop_report(config)
        raise pytest.UsageError(choice.HOW)
    if config.option.plan:
        from rke2_acceptance.session.commands.plan import show

        show(config, gates)
        return True
    from rke2_acceptance.session import starting
    from rke2_acceptance.session.output.live import LiveLine

    live = LiveLine()
    interruptions = config.stash[INTERRUPTIONS] = Interruptions(live.tell)
    interruptions.install()
    # From its first line on, a run has an end.
    with interruptions.held("opening the log, stopping after it"):
        config.stash[RUN] = run = starting.of_session(config, gates, interruptions)
        run.live = live
        terminal.begin(session, run)
    if interruptions.seen:
        raise session.Interrupted(f"interrupted by {interruptions.seen}")
    return None


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    """Admit the gate or check, or skip it with its verdict."""
    if (run := run_of(item)) and (gate := claim_of(item)):
        from rke2_acceptance.session.order import admission

        other_plugins.only_once(item, run)
        run.current = attempt = Attempt(gate, node_of(item), key_of(item), datetime.now(UTC))
        try:
            (running.admit if gate.own else admission.admit)(item, run, attempt)
        except NotRun as reason:
            attempt.skip(reason.verdict, reason.reason)


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Keep what each part of the test did; decide and record the gate after its teardown."""
    run = run_of(item)
    if run is None or run.current is None:
        return (yield)
    # pytest's traceback is replaced below, and costs more than most gates.
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(item, "_repr_failure_py", lambda *_, **__: "")
        report = yield
    from rke2_acceptance.session.output import reporting

    with item.config.stash[INTERRUPTIONS].held("recording the verdict, stopping after it"):
        attempt = run.current
        attempt.seconds += call.duration
        attempt.reports.append(report)
        if call.excinfo is not None:
            attempt.note(call.when, call.excinfo.value)
        reporting.annotate(item, report, attempt, run)
    if run.broken_log:
        item.session.shouldstop = f"the apply log cannot be written: {run.broken_log}"
    return report


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(
    item: pytest.Item, nextitem: pytest.Item | None
) -> Generator[None, bool | None, bool | None]:
    """Repeat earlier gates on nodes that have joined since, and report a drill's failed undo."""
    if run := run_of(item):
        from rke2_acceptance.session.order import admission

        admission.ask_again(item, run)
        if item.session.shouldstop:
            raise item.session.Interrupted(item.session.shouldstop)
    done = yield
    if run is not None and run.failed_undo is not None:
        from rke2_acceptance.session.output import reporting

        reporting.report_undo(item, run)
    if run is not None:
        admission.repeat_after_phase(item, nextitem, run)
    return done


@pytest.hookimpl(tryfirst=True)
def pytest_sessionfinish(session: pytest.Session, exitstatus: int) -> None:
    """Write the run's end and give the contract's exit status, before reports are written."""
    if COMMAND_FAILED in session.config.stash and exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED:
        session.exitstatus = int(session.config.stash[COMMAND_FAILED])
    run = session.config.stash.get(RUN, None)
    if run is None:
        return
    interruptions = session.config.stash[INTERRUPTIONS]
    with interruptions.held("writing the end of the run"):
        if run.current is not None:
            run.finish(run.current)
        verdicts = [run.verdicts.get(key) for _, _, key in run.selected]
        status = ended_with(exitstatus, verdicts, interrupted=interruptions.seen is not None)
        # A test that is neither gate nor check may have failed beside them.
        status = status or int(bool(session.testsfailed))
        if not status and session.config.option.rke2_fail_on == "warning":
            status = _fail_on_warnings(run)
        run.recorder.flush_if_incomplete()
        run.unlock()
        run.close_log(status)
        if health_selection.is_health_only(session.config):
            run.ledger.save_checkpoint()
        session.exitstatus = LOG_BROKEN if run.broken_log else status
        run.close()


def _fail_on_warnings(run: Run) -> int:
    """Return the exit status that `--fail-on=warning` gives to a run that otherwise passed."""
    run.failed_on_warnings = any(record.facts.get("remarks") for record in run.records)
    if run.failed_on_warnings:
        run.note("the exit status is 1 because there are warnings and --fail-on=warning is set")
    return int(run.failed_on_warnings)


def pytest_unconfigure(config: pytest.Config) -> None:
    """Give the signals back and close what is open, also after an internal error."""
    if INTERRUPTIONS in config.stash:
        config.stash[INTERRUPTIONS].restore()
    if RUN in config.stash:
        config.stash[RUN].close()
