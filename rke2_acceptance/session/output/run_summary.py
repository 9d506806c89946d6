"""Computes the result of a run once for the console and the report, even if the log failed."""

from dataclasses import dataclass, replace
from typing import Final

import pytest

from rke2_acceptance.records.applylog.errors import LedgerError
from rke2_acceptance.records.applylog.redaction.redact import REDACTOR, redact
from rke2_acceptance.records.applylog.state.log_state import LogState
from rke2_acceptance.records.report import run_summary
from rke2_acceptance.session.state import RUN, SIGNAL_HANDLER
lazy from rke2_acceptance.records.applylog.record import GateRecord
lazy from rke2_acceptance.records.report.cards import Card
lazy from rke2_acceptance.session.run import Run


@dataclass(frozen=True, slots=True)
class RunSummary:
    """The readable part of the log, this run's redacted records, and the cards with its result."""

    log: LogState
    records: list[GateRecord]
    cards: list[Card]


_RUN_SUMMARY: Final = pytest.StashKey[RunSummary]()


def redact_record(record: GateRecord) -> GateRecord:
    """Return the record redacted as in the log. Its evidence and findings already are."""
    summary, title = redact(record.summary), record.title and redact(record.title)
    return replace(record, summary=summary, title=title, facts=REDACTOR.redact_fields(record.facts))


def _explain_exit_status(run: Run) -> str:
    """Return a reason if the run failed although nothing that the suite checks did."""
    is_explained = (
        not run.status
        or run.failed_on_warnings
        or not all(verdict.satisfies_dependents for verdict in run.verdicts.values())
        or (run.not_due and not run.verdicts)
        or run.is_stopped_by_open_undo()
    )
    return "" if is_explained else "pytest reports an error above"


def get_run_summary(config: pytest.Config) -> RunSummary:
    """Return the summary of the run that has just ended, computing it on the first call."""
    if _RUN_SUMMARY not in config.stash:
        run, signal = config.stash[RUN], config.stash[SIGNAL_HANDLER].received_signal
        abort_reason = f"interrupted by {signal}" if signal else _explain_exit_status(run)
        try:
            log = run.read_log_with_running_drills()
        except LedgerError as error:
            log, abort_reason = LogState(), str(error)
        if run.log_error:
            abort_reason = f"the apply log cannot be written: {run.log_error}"
        line_numbers = {
            key: record.seq
            for key, record in (log.latest_records | log.checks).items()
            if record.run == run.ledger.run
        }
        records = [
            replace(redact_record(record), run=run.ledger.run, seq=line_numbers.get(record.key))
            for record in run.records
        ]
        cards = run_summary.build_run_cards(
            records,
            log,
            selected_count=len(run.selected),
            abort_reason=abort_reason,
            run_id=run.ledger.run,
        )
        config.stash[_RUN_SUMMARY] = RunSummary(log, records, cards)
    return config.stash[_RUN_SUMMARY]
