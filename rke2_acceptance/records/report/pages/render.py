"""Writes HTML pages next to the log: the page of the whole log, and reports of single runs."""

from datetime import datetime
from itertools import islice
from pathlib import Path

from rke2_acceptance.records.applylog.chain import read_log_lines
from rke2_acceptance.records.applylog.errors import LedgerError
from rke2_acceptance.records.applylog.health.compact import expand_compact_line, strip_compact_line
from rke2_acceptance.records.applylog.liveness import may_run_be_alive
from rke2_acceptance.records.applylog.private_directory import PrivateDirectory
from rke2_acceptance.records.applylog.state import checkpoint, history
from rke2_acceptance.records.applylog.state.drills import find_running_drills
from rke2_acceptance.records.applylog.state.history import LOG_PAGE_FILE, LoggedRun, get_report_name
from rke2_acceptance.records.applylog.state.log_state import LogState
from rke2_acceptance.records.report import restore_summary, run_summary
from rke2_acceptance.records.report.cards import Card, CardStatus
from rke2_acceptance.records.report.findings import as_list
from rke2_acceptance.records.report.pages.sections import RunHistory
from rke2_acceptance.records.report.pages.templating import render_log_page, render_run_page
lazy from rke2_acceptance.records.applylog.record import LogHead, LogLine
lazy from rke2_acceptance.records.applylog.state.restores import LoggedRestore


def write_log_page(folder: Path, log: LogState, at: datetime) -> Path:
    """Write `apply-log.html`, which shows the whole log, and return its path.

    Args:
        folder: The directory `<reports>/<cluster>`.
        log: The state of the log.
        at: The time that the page shows as its rendering time.

    Raises:
        LedgerError: There is no log, or the page cannot be written.
    """
    lines = log.lines
    if not lines:
        raise LedgerError(f"{folder}: there is no log to render yet")
    runs = history.group_by_run(lines)
    names = {run.id: get_report_name(run) for run in runs}
    for run_id, restore in log.restores.by_run.items():
        if run_id in names and not (folder / names[run_id]).is_file():
            names[run_id] = restore_summary.get_report_name(restore)
    existing_reports = {run_id: name for run_id, name in names.items() if (folder / name).is_file()}
    roll_id = next((run.roll_id for run in reversed(log.rolls.runs.values())), None)
    page = render_log_page(
        folder.name, log, RunHistory(runs, existing_reports, roll_id), at=at, head=lines[-1].head
    )
    return write_page(folder, LOG_PAGE_FILE, page)


def write_run_report(folder: Path, run_id: str, log: LogState, at: datetime) -> Path:
    """Write the report of one run from its log lines, and return its path.

    Raises:
        LedgerError: There is no such run, or the page cannot be written.
    """
    lines = log.lines
    run = next((run for run in history.group_by_run(lines) if run.id == run_id), None)
    if run is None:
        raise LedgerError(f"{folder}: there is no run {run_id!r} in the log")
    return _write_reports(folder, [run], at, lines[-1].head)[0]


def write_restore_report(folder: Path, run_id: str, log: LogState, page: str) -> Path:
    """Write a step's page as the one report of its restore, and return its path.

    Raises:
        LedgerError: A page cannot be written.
    """
    restore = log.restores.by_run.get(run_id)
    if restore is None:
        return write_page(folder, restore_summary.CHECKS_REPORT, page)
    path = write_page(folder, restore_summary.get_report_name(restore), page)
    PrivateDirectory(folder).remove(restore_summary.CHECKS_REPORT)
    # No further step would update the report of a restore that this one has ended.
    started_at = next(line.time for line in log.lines if line.run == run_id)
    for earlier in log.restores.by_id.values():
        if earlier is not restore and earlier.ended_at and earlier.ended_at >= started_at:
            _write_ended_restore(folder, run_id, log, earlier)
    return path


def _write_ended_restore(folder: Path, run_id: str, log: LogState, restore: LoggedRestore) -> None:
    """Write the report of a restore that another has ended, without its outdated last action."""
    headline = (
        f"{restore_summary.format_title(restore)} is {restore_summary.format_result(restore)}"
    )
    cards = [Card(CardStatus.INCOMPLETE, "", headline)]
    last_line = log.lines[-1]
    at = last_line.time
    page = render_run_page(run_id, log, [], cards, restore=restore, at=at, head=last_line.head)
    write_page(folder, restore_summary.get_report_name(restore), page)


def write_missing_reports(
    folder: Path, log: LogState, at: datetime, *, current_run: str, after_seq: int = 0
) -> list[Path]:
    """Write the reports that killed runs never wrote, and return their paths.

    Args:
        folder: The directory `<reports>/<cluster>`.
        log: The state of the log.
        at: The time that the pages show as their rendering time.
        current_run: The calling run, which will write its own report.
        after_seq: Runs that wrote nothing after this line are left out.

    Raises:
        LedgerError: A page cannot be written.
    """
    lines = log.lines
    killed_runs = [
        run
        for run in history.list_unreported_runs(folder, lines, after_seq)
        if run.id != current_run and not may_run_be_alive(folder, run.id)
    ]
    return _write_reports(folder, killed_runs, at, lines[-1].head) if killed_runs else []


def _write_reports(folder: Path, runs: list[LoggedRun], at: datetime, head: LogHead) -> list[Path]:
    """Write the reports of runs, which are in the order of their starts, and return their paths.

    The log is read again, because a run's evidence and the state at its end are not in memory.
    """
    full_runs = {run.id: LoggedRun(run.id) for run in runs}
    last_seqs = {run.lines[-1].seq for run in runs}
    paths: list[Path] = []

    def add_line(line: LogLine) -> None:
        if full_run := full_runs.get(line.run):
            full_run.lines += [*expand_compact_line(line, state.checks), strip_compact_line(line)]
        state.add_line(line)
        if full_run and line.seq in last_seqs:
            paths.append(_write_report(folder, full_run, state, at, head))

    resumed = checkpoint.load_checkpoint(folder)
    if resumed and resumed[0].last.seq < runs[0].lines[0].seq:
        chain, state = resumed
        chain.read_new_lines(folder, add_line)
    else:
        state = LogState()
        for line in islice(read_log_lines(folder), max(last_seqs)):
            add_line(line)
    return paths


def _write_report(
    folder: Path, run: LoggedRun, state_at_end: LogState, at: datetime, head: LogHead
) -> Path:
    """Write the report of a run whose lines have their evidence, and return its path."""
    records = run.records
    selected = len(as_list(run.start and run.start.fields.get("gates")))
    state_at_end.undo_tracker.running_drills = [
        drill for drill in find_running_drills(folder) if drill.run == run.id
    ]
    reason = "it was still running" if may_run_be_alive(folder, run.id) else "it was killed"
    abort_reason = "" if run.end else f"This run had not finished: {reason}"
    cards = run_summary.build_run_cards(
        records, state_at_end, selected_count=selected, abort_reason=abort_reason, run_id=run.id
    )
    return write_page(
        folder,
        get_report_name(run),
        render_run_page(run.id, state_at_end, records, cards, at=at, head=head),
    )


def write_page(folder: Path, name: str, page: str) -> Path:
    """Write a page atomically into the log's directory, and return its path."""
    try:
        PrivateDirectory(folder).replace(name, page.encode("utf-8"))
    except OSError as error:
        raise LedgerError(f"{folder / name} cannot be written: {error.strerror}") from None
    return folder / name
