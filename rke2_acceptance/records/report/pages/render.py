"""Writes HTML pages next to the log: the page of the whole log, and reports of single runs."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from rke2_acceptance.records.applylog import anchors
from rke2_acceptance.records.applylog.canonical_json import parse_timestamp
from rke2_acceptance.records.applylog.chain import read_log_lines
from rke2_acceptance.records.applylog.errors import LedgerError
from rke2_acceptance.records.applylog.health.compact import expand_compact_lines
from rke2_acceptance.records.applylog.liveness import may_run_be_alive
from rke2_acceptance.records.applylog.private_directory import PrivateDirectory
from rke2_acceptance.records.applylog.state import checkpoint, history
from rke2_acceptance.records.applylog.state.drills import find_running_drills
from rke2_acceptance.records.applylog.state.history import LoggedRun
from rke2_acceptance.records.applylog.state.log_state import LogState
from rke2_acceptance.records.report import restore_summary, run_summary
from rke2_acceptance.records.report.cards import Card, CardStatus
from rke2_acceptance.records.report.findings import as_list
from rke2_acceptance.records.report.pages.sections import RunHistory
from rke2_acceptance.records.report.pages.templating import render_log_page, render_run_page

if TYPE_CHECKING:
    from datetime import datetime
    from pathlib import Path

    from rke2_acceptance.records.applylog.record import LogHead, LogLine
    from rke2_acceptance.records.applylog.state.restores import LoggedRestore


LOG_PAGE_FILE: Final = "apply-log.html"
_REPORT_FILE_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._+-]{0,180}\.html")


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
    return _write_report(folder, run, at, lines[-1].head)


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
    started_at = next(parse_timestamp(line.at) for line in log.lines if line.run == run_id)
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
    at = parse_timestamp(last_line.at)
    page = render_run_page(run_id, log, [], cards, restore=restore, at=at, head=last_line.head)
    write_page(folder, restore_summary.get_report_name(restore), page)


def write_missing_reports(
    folder: Path, log: LogState, at: datetime, *, current_run: str
) -> list[Path]:
    """Write the reports that killed runs never wrote, and return their paths.

    Args:
        folder: The directory `<reports>/<cluster>`.
        log: The state of the log.
        at: The time that the pages show as their rendering time.
        current_run: The calling run, which will write its own report.

    Raises:
        LedgerError: A page cannot be written.
    """
    lines = log.lines
    existing_reports = {anchor.source for anchor in anchors.read_report_anchors(folder)[0]}
    return [
        _write_report(folder, run, at, lines[-1].head)
        for run in history.list_unfinished_runs(lines)
        if run.id != current_run
        and get_report_name(run) not in existing_reports
        and not may_run_be_alive(folder, run.id)
    ]


def get_report_name(run: LoggedRun) -> str:
    """Return the file name of a run's report, from its `run-start` line or else its id."""
    announced = run.start.fields.get("report") if run.start else None
    if (
        isinstance(announced, str)
        and _REPORT_FILE_NAME.fullmatch(announced)
        and announced != LOG_PAGE_FILE
    ):
        return announced
    return f"{re.sub(r'[^A-Za-z0-9._-]', '_', run.id)[:120]}.html"


def _write_report(folder: Path, run: LoggedRun, at: datetime, head: LogHead) -> Path:
    """Write a run's report and return its path.

    The log is read again, because the run's evidence and the state at its end are not in memory.
    """
    full_run, state_at_end = LoggedRun(run.id), LogState()

    def add_line(line: LogLine) -> None:
        if line.run == run.id:
            full_run.lines.append(line)
        if line.seq <= run.lines[-1].seq:
            state_at_end.add_line(line)

    # The health run after a killed one must not have to read the whole history.
    resumed = None if run.end else checkpoint.load_checkpoint(folder)
    if resumed and resumed[0].last.seq < run.lines[0].seq:
        chain, state_at_end = resumed
        chain.read_new_lines(folder, add_line)
    else:
        for line in expand_compact_lines(read_log_lines(folder)):
            add_line(line)
    records, selected = (
        full_run.records,
        len(as_list(full_run.start and full_run.start.fields.get("gates"))),
    )
    state_at_end.undo_tracker.running_drills = [
        drill for drill in find_running_drills(folder) if drill.run == run.id
    ]
    reason = "it was still running" if may_run_be_alive(folder, run.id) else "it was killed"
    abort_reason = "" if full_run.end else f"This run had not finished: {reason}"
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
