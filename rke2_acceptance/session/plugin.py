"""The hooks: which gates run, in which order, on which cluster, and what becomes of each."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import TYPE_CHECKING

import pytest

from rke2_acceptance.inventory.cluster import Node
from rke2_acceptance.session import guard, hooks, other_plugins, target
from rke2_acceptance.session.arguments import choice
from rke2_acceptance.session.checks import collection, running
from rke2_acceptance.session.commands import maintenance, ping
from rke2_acceptance.session.guard import run_of
from rke2_acceptance.session.interrupts import Interruptions
from rke2_acceptance.session.marks import claim_of, gate_of, key_of, node_of
from rke2_acceptance.session.order import (
    adopting,
    attesting,
    collecting,
    dependencies,
    outgrown,
    recalling,
    selection,
    widen,
)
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
    for part in (
        guard,
        other_plugins,
        collection,
        running,
        collecting,
        recalling,
        html_report,
        terminal,
    ):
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
        widen.widen(config)


@pytest.hookimpl(tryfirst=True)
def pytest_collection(session: pytest.Session) -> bool | None:
    """`--ping`, `--clear-latch` and `--release-lock` decide no gate: nothing is collected."""
    if session.config.option.ping:
        return ping.instead(session)
    return maintenance.instead(session) if maintenance.wanted(session.config) else None


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Apply `--gate`, before -m, -k and --lf apply theirs."""
    # A gate of each worker is none where there is no worker.
    items[:] = [item for item in items if isinstance(node_of(item), Node | None)]
    for item in filter(gate_of, items):
        item.extra_keyword_matches.add(key_of(item))
    widen.remember(config, items)
    ids = selection.gate_ids(config.getoption("gate"), "--gate")
    if ids:
        selection.keep_named(config, items, ids)


@pytest.hookimpl(tryfirst=True)
def pytest_collection_finish(session: pytest.Session) -> None:
    """Put the gates into the runbook's order, whatever any other plugin did to them."""
    widen.add_missing(session)
    option = session.config.option
    if option.adopt and CLUSTER in session.config.stash and not (option.plan or option.collectonly):
        adopting.leave_the_measured(session, target.ledger(session.config).read())
    session.items[:] = selection.in_order(session.items)
    gates = [item for item in session.items if gate_of(item)]
    checks = collection.adopt(session)
    session.config.stash[SELECTED] = [*gates, *checks]
    if (gates or checks) and TAKEN not in session.config.stash:
        target.take(session.config)
        html_report.begin_late(session)
    attesting.refuse_unselected(session.config.option.attest, gates)
    if (cluster := session.config.stash.get(CLUSTER, None)) is not None:
        attesting.refuse_measured(session.config.option.attest, cluster)
    for item in gates:
        dependencies.mark(item)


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
    with interruptions.held("the run is being opened, stopping after it"):
        config.stash[RUN] = run = starting.of_session(config, gates, interruptions)
        run.live = live
        terminal.begin(session, run)
    if interruptions.seen:
        raise session.Interrupted(f"interrupted by {interruptions.seen}")
    return None


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    """Admit the gate, asking its phase's batch first when it is the phase's first gate."""
    run = run_of(item)
    if run is None:
        return
    other_plugins.only_once(item, run)
    try:
        _admit(item, run)
    except NotRun as reason:
        assert run.current is not None
        run.current.not_run = reason
        pytest.skip(str(reason))


def _admit(item: pytest.Item, run: Run) -> None:
    gate, node = claim_of(item), node_of(item)
    assert gate is not None
    run.current = Attempt(gate, node, key_of(item), started=datetime.now(UTC))
    if gate.own:
        running.admit(item, run)
        return
    phase = item.stash.get(outgrown.DURING, gate.phase)
    if run.phase is not phase:
        # A cluster that is adopted has all those phases behind it.
        applied = run.selected[-1][0].phase if item.config.option.adopt else phase
        item.config.hook.rke2_phase_starting(config=item.config, phase=applied.value.lower())
        run.begin_phase(phase)
        item.config.stash[terminal.SCREEN].notes()
    run.admit(gate, node)
    if run.recalls(gate):
        adopting.state(run, gate)
        recalling.leave_out(item)
    dependencies.tell(item)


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
def pytest_runtest_protocol(item: pytest.Item) -> Generator[None, bool | None, bool | None]:
    """Before a drill, ask what has to be asked again; after one whose undo failed, report that."""
    if run := run_of(item):
        outgrown.ask_again(item, run)
        if item.session.shouldstop:
            raise item.session.Interrupted(item.session.shouldstop)
    done = yield
    if run is not None and run.failed_undo is not None:
        from rke2_acceptance.session.output import reporting

        reporting.report_undo(item, run)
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
        run.unlock()
        run.close_log(status)
        session.exitstatus = LOG_BROKEN if run.broken_log else status
        run.close()


def pytest_unconfigure(config: pytest.Config) -> None:
    """Give the signals back and close what is open, also after an internal error."""
    if INTERRUPTIONS in config.stash:
        config.stash[INTERRUPTIONS].restore()
    run = config.stash.get(RUN, None)
    if run is not None:
        run.close()
