"""What the operator reads: one line per gate as it is decided, and what to do next."""

from __future__ import annotations

import shlex
from collections import Counter
from contextlib import nullcontext
from typing import TYPE_CHECKING

import pytest

from rke2_acceptance.applylog.errors import LedgerError
from rke2_acceptance.gates import GATES
from rke2_acceptance.inventory.installation import COMMAND
from rke2_acceptance.inventory.verdicts import Verdict
from rke2_acceptance.session.state import CLUSTER, RUN, SOURCE

if TYPE_CHECKING:
    from rke2_acceptance.applylog.record import GateRecord
    from rke2_acceptance.session.run import Run

_ORDER = (
    Verdict.FAIL,
    Verdict.UNKNOWN,
    Verdict.BLOCKED,
    Verdict.UNAUTHORIZED,
    Verdict.PASS,
    Verdict.ATTESTED,
    Verdict.DEFERRED,
)


def pytest_report_header(config: pytest.Config) -> list[str]:
    """Say which cluster is asked, and where the choice came from."""
    cluster = config.stash.get(CLUSTER, None)
    if cluster is None:
        return []
    mode = "lab (a rehearsal)" if cluster.rehearsal else "real"
    return [
        f"cluster: {cluster.name}, mode: {mode}, inventory: {config.stash[SOURCE]}",
        f"reports: {config.option.reports}/{cluster.name}",
    ]


def tell_target(config: pytest.Config) -> None:
    """The same for a run that became ours after its header was printed."""
    if reporter := _reporter(config):
        for line in pytest_report_header(config):
            reporter.write_line(line)


def _reporter(config: pytest.Config) -> pytest.TerminalReporter:
    reporter: pytest.TerminalReporter = config.pluginmanager.getplugin("terminalreporter")
    return reporter


@pytest.hookimpl(tryfirst=True)
def pytest_report_teststatus(
    report: pytest.TestReport, config: pytest.Config
) -> tuple[str, str, str | tuple[str, dict[str, bool]]] | None:
    """Name the verdict; pytest's own outcome decides the counting."""
    verdict = getattr(report, "rke2_verdict", None)
    if verdict is None:
        return None
    from rke2_acceptance.session.output.reporting import SHOWN

    letter, markup = SHOWN[verdict]
    decided = report.when == "call" or report.outcome != "passed"
    if not decided:
        return "", "", ""
    category = report.outcome if report.when == "call" or report.skipped else "error"
    if config.get_verbosity() == 0:
        return category, "", ""
    return category, letter, (str(verdict), markup)


class GateLines:
    """Prints one line per gate once it is final; registered for a run at normal verbosity."""

    def __init__(self, reporter: pytest.TerminalReporter, keys: list[str]) -> None:
        self._reporter = reporter
        self._width = max(len(key) for key in keys)

    @pytest.hookimpl(trylast=True)
    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """`C.3[rke-cp02]  PASS     0.1 s  keepalived is active …`."""
        record: GateRecord | None = getattr(report, "rke2", None)
        if record is None or report.when != "teardown":
            return
        from rke2_acceptance.session.output.reporting import SHOWN, clean

        _, markup = SHOWN[record.verdict]
        self._reporter.ensure_newline()
        self._reporter.write(f"  {record.key:<{self._width}}  ")
        self._reporter.write(f"{record.verdict!s:<12}", **markup)
        self._reporter.write_line(f" {record.seconds:6.2f} s  {clean(record.summary)}")


def tell_notes(config: pytest.Config, run: Run) -> None:
    """Say now what was noted since it was last said."""
    from rke2_acceptance.session.output.reporting import clean

    reporter = _reporter(config)
    if reporter is None or run.told == len(run.notes):
        return
    run.live.clear()
    capturing = config.pluginmanager.getplugin("capturemanager")
    with capturing.global_and_fixture_disabled() if capturing else nullcontext():
        reporter.ensure_newline()
        for note in run.notes[run.told :]:
            reporter.write_line(f"note: {clean(note)}", yellow=True)
    run.told = len(run.notes)


def begin(config: pytest.Config, run: Run) -> None:
    """Say what has to be known first; a line per gate unless -q or -v asks for pytest's forms."""
    tell_notes(config, run)
    reporter = _reporter(config)
    if reporter is None:
        return
    if config.get_verbosity() >= 0:
        reporter.showfspath = False
        keys = [key for _, _, key in run.selected]
        config.pluginmanager.register(GateLines(reporter, keys), "rke2-gate-lines")


def pytest_terminal_summary(
    terminalreporter: pytest.TerminalReporter, config: pytest.Config
) -> None:
    """Counts, the first bad observation, where the evidence is, what to type next."""
    run = config.stash.get(RUN, None)
    if run is None:
        return
    terminalreporter.section("gates")
    for line in summary(run, config):
        terminalreporter.write_line(line)


def summary(run: Run, config: pytest.Config) -> list[str]:
    """The closing lines of a run."""
    from rke2_acceptance.session.output.reporting import clean

    counts = Counter(run.verdicts.values())
    undecided = len(run.selected) - len(run.verdicts)
    said = [f"{counts[verdict]} {verdict}" for verdict in _ORDER if counts[verdict]]
    if undecided:
        said.append(f"{undecided} not reached")
    lines = [f"{len(run.selected)} selected: {', '.join(said)}"]
    if first := _first_bad(run.records):
        lines.append(f"first bad observation: {first.key} {first.verdict}: {clean(first.summary)}")
        if first.verdict is Verdict.FAIL and first.stop:
            lines.append(f"STOP (runbook, {first.section}): {first.stop}")
    elif run.type_first:
        lines.append(f"BLOCKED by what was not decided before; type first: {run.type_first}")
    if counts[Verdict.UNAUTHORIZED]:
        drills = ", ".join(
            each.gate for each in run.records if each.verdict is Verdict.UNAUTHORIZED
        )
        lines.append(
            f"UNAUTHORIZED: {drills} did not run; authorize them by name (--authorize=NAME) or "
            f"re-check without drills: {COMMAND.gates} -m {shlex.quote(_without_drills(config))}"
        )
    if run.broken_log:
        lines.append(f"STOPPED: the apply log cannot be written: {clean(run.broken_log)}")
    lines += [f"note: {clean(note)}" for note in run.notes[run.told :]]
    lines.append(_where_the_log_is(run))
    if config.option.htmlpath:
        lines.append(f"report: {config.option.htmlpath}")
    return [*lines, *_done(run)]


def _done(run: Run) -> list[str]:
    """The Definition of Done, after a run of the entire runbook."""
    from rke2_acceptance.applylog.counting import done
    from rke2_acceptance.report.pages import definition_of_done

    asked = {gate.phase for gate, _, _ in run.selected if not gate.own}
    if asked != {gate.phase for gate in GATES}:
        return []
    try:
        return definition_of_done.told_shortly(done.of(run.ledger.read()))
    except LedgerError as error:
        return [f"dod: the apply log cannot be read: {error}"]


def _where_the_log_is(run: Run) -> str:
    try:
        head = run.ledger.head
    except LedgerError as error:
        return f"log: {run.ledger.path} ({error})"
    return f"log: {run.ledger.path} (line {head.seq}, {head.hash[:16]}…)"


def _without_drills(config: pytest.Config) -> str:
    chosen: str = config.option.markexpr
    if not chosen:
        return "not drill"
    return f"{chosen} and not drill" if chosen.isidentifier() else f"({chosen}) and not drill"


def _first_bad(records: list[GateRecord]) -> GateRecord | None:
    bad = (Verdict.FAIL, Verdict.UNKNOWN)
    return next((each for each in records if each.verdict in bad), None)
