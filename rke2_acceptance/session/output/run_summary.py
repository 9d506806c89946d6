"""What a run came to, worked out once for console and report, also if its log has failed."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Final

import pytest

from rke2_acceptance.applylog.active_drills import find_running_drills
from rke2_acceptance.applylog.errors import LedgerError
from rke2_acceptance.applylog.redaction.redact import REDACTOR, redact
from rke2_acceptance.applylog.state.log_state import LogState
from rke2_acceptance.report import run_summary
from rke2_acceptance.session.state import RUN, SIGNAL_HANDLER

if TYPE_CHECKING:
    from rke2_acceptance.applylog.record import GateRecord
    from rke2_acceptance.report.cards import Card


@dataclass(frozen=True, slots=True)
class RunSummary:
    """The log as far as it can be read, this run's records as it has them, and the answer."""

    log: LogState
    records: list[GateRecord]
    cards: list[Card]


_RUN_SUMMARY: Final = pytest.StashKey[RunSummary]()


def redact_record(record: GateRecord) -> GateRecord:
    """The record as the log has it; evidence and findings were redacted when they were made."""
    summary, title = redact(record.summary), record.title and redact(record.title)
    return replace(record, summary=summary, title=title, facts=REDACTOR.redact_fields(record.facts))


def get_run_summary(config: pytest.Config) -> RunSummary:
    """That of the run which has just written its end."""
    if _RUN_SUMMARY not in config.stash:
        run, signal = config.stash[RUN], config.stash[SIGNAL_HANDLER].received_signal
        ended = (
            f"interrupted by {signal}"
            if signal
            else "pytest reports an error above"
            if run.status
            and not run.failed_on_warnings
            and all(e.satisfies_dependents for e in run.verdicts.values())
            else ""
        )
        try:
            log = run.ledger.read()
            log.undo_tracker.running_drills = find_running_drills(run.ledger.folder, run.ledger.run)
        except LedgerError as error:
            log, ended = LogState(), str(error)
        if run.log_error:
            ended = f"the apply log cannot be written: {run.log_error}"
        lines = {
            key: each.seq
            for key, each in (log.latest_records | log.checks).items()
            if each.run == run.ledger.run
        }
        records = [
            replace(redact_record(e), run=run.ledger.run, seq=lines.get(e.key)) for e in run.records
        ]
        cards = run_summary.build_run_cards(
            records, log, selected_count=len(run.selected), abort_reason=ended
        )
        config.stash[_RUN_SUMMARY] = RunSummary(log, records, cards)
    return config.stash[_RUN_SUMMARY]
