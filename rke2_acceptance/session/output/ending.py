"""What a run came to, worked out once for console and report, also if its log has failed."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Final

import pytest

from rke2_acceptance.applylog.counting.log import Log
from rke2_acceptance.applylog.errors import LedgerError
from rke2_acceptance.applylog.redaction.redact import REDACTOR, redact
from rke2_acceptance.applylog.running import running_drills
from rke2_acceptance.report import answer
from rke2_acceptance.session.state import INTERRUPTIONS, RUN

if TYPE_CHECKING:
    from rke2_acceptance.applylog.record import GateRecord
    from rke2_acceptance.report.cards import Card


@dataclass(frozen=True, slots=True)
class Ending:
    """The log as far as it can be read, this run's records as it has them, and the answer."""

    log: Log
    records: list[GateRecord]
    cards: list[Card]


_ENDING: Final = pytest.StashKey[Ending]()


def redacted(record: GateRecord) -> GateRecord:
    """The record as the log has it; evidence and findings were redacted when they were made."""
    summary, title = redact(record.summary), record.title and redact(record.title)
    return replace(record, summary=summary, title=title, facts=REDACTOR.fields(record.facts))


def of(config: pytest.Config) -> Ending:
    """That of the run which has just written its end."""
    if _ENDING not in config.stash:
        run, signal = config.stash[RUN], config.stash[INTERRUPTIONS].seen
        ended = (
            f"interrupted by {signal}"
            if signal
            else "pytest reports an error above"
            if run.status
            and not run.failed_on_warnings
            and all(e.satisfies for e in run.verdicts.values())
            else ""
        )
        try:
            log = run.ledger.read()
            log.owed.running_drills = running_drills(run.ledger.folder, run.ledger.run)
        except LedgerError as error:
            log, ended = Log(), str(error)
        if run.broken_log:
            ended = f"the apply log cannot be written: {run.broken_log}"
        lines = {
            key: each.seq
            for key, each in (log.said | log.checks).items()
            if each.run == run.ledger.run
        }
        records = [
            replace(redacted(e), run=run.ledger.run, seq=lines.get(e.key)) for e in run.records
        ]
        cards = answer.of_run(records, log, selected=len(run.selected), ended=ended)
        config.stash[_ENDING] = Ending(log, records, cards)
    return config.stash[_ENDING]
