"""`--accept='GATE: REASON'`, which logs a person's decision, or withdraws it with `not done`."""

from collections.abc import Callable
from datetime import UTC, datetime

import pytest

from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.common.messages.times import format_minute
from rke2_acceptance.procedures.gates import build_graph
from rke2_acceptance.records.applylog.errors import EXIT_LOG_UNWRITABLE, LedgerError
from rke2_acceptance.records.applylog.escaping import to_single_line
from rke2_acceptance.records.applylog.record import (
    ACCEPTED_FIELD,
    ACCEPTED_LINES_FIELD,
    Acceptance,
    LineKind,
    list_or_empty,
)
from rke2_acceptance.records.applylog.state import acceptances
from rke2_acceptance.records.applylog.state.log_state import LogState
from rke2_acceptance.records.report import layout
from rke2_acceptance.records.report.cards import Card, CardStatus, build_advice_rows
from rke2_acceptance.records.report.findings import summarize_findings
from rke2_acceptance.records.report.pages.render import write_log_page
from rke2_acceptance.records.standing.decision import compute_standing
from rke2_acceptance.session import startup, target
from rke2_acceptance.session.arguments import parsing
from rke2_acceptance.session.fault_identities import is_comparable
from rke2_acceptance.session.interrupts import SignalHandler
from rke2_acceptance.session.order import withdrawals
from rke2_acceptance.session.output.sanitize import sanitize_output_line
from rke2_acceptance.session.state import CLUSTER, SIGNAL_HANDLER
lazy from rke2_acceptance.records.applylog.record import GateRecord
lazy from rke2_acceptance.session.run import Run


def run_accept_command(config: pytest.Config) -> bool:
    """Accept the named gates' latest failures, or raise `UsageError` and accept none of them."""
    failures = _find_failures(config)
    record_statements(config, lambda run: [_accept(run, *failure) for failure in failures])
    return True


def record_statements(config: pytest.Config, write: Callable[[Run], list[Card]]) -> None:
    """Log a run that has only the lines that `write` adds, and print the cards that it returns."""
    write_line = config.pluginmanager.getplugin("terminalreporter").write_line
    signals = SignalHandler(write_line)
    config.stash[SIGNAL_HANDLER] = signals
    signals.install()
    # What is logged must also reach the page and the console.
    signals.defer_until_restored("writing the log and the report, stopping after that")
    run = startup.start_run(config, [], signals)
    cards = write(run)
    run.close_log(0)
    run.close()
    if run.log_error:
        pytest.exit(run.log_error, EXIT_LOG_UNWRITABLE)
    try:
        log = run.read_log_with_running_drills()
        cards[-1].follow_up = build_advice_rows(compute_standing(log).next_step)
        page = write_log_page(run.ledger.folder, log, datetime.now(UTC))
        cards[-1].follow_up["report"] = [str(page)]
    except LedgerError as error:
        run.add_note(str(error))
    notes = (f"note: {note}" for note in run.notes)
    rows = (row for card in cards for row in layout.format_card(card, None))
    for line in (*notes, *rows):
        write_line(sanitize_output_line(line))


def _find_failures(config: pytest.Config) -> list[tuple[GateRecord, str]]:
    """Return each record that the options accept with its reason, or raise `UsageError`."""
    # The log also supplies the user's own gates, so it is read before the names are looked up.
    log = target.read_log(config) if target.has_log(config) else LogState()
    graph = build_graph(config.stash[CLUSTER])
    failures: dict[str, tuple[GateRecord, str]] = {}
    for name, reason in map(_parse_acceptance, config.option.rke2_accept):
        try:
            records = (
                _find_acceptances(name, reason, log)
                if withdrawals.is_withdrawal(reason)
                else acceptances.list_records_to_accept(name, log, graph)
            )
        except acceptances.AcceptanceRefusedError as refusal:
            raise pytest.UsageError(
                f"{name} cannot be accepted: {refusal} Nothing was recorded."
            ) from None
        for record in records:
            if record.key in failures:
                raise pytest.UsageError(f"--accept names {record.key} twice: give it one reason")
            failures[record.key] = (record, reason)
    return list(failures.values())


def _find_acceptances(name: str, text: str, log: LogState) -> list[GateRecord]:
    """Return the records whose acceptance the text withdraws, or raise `UsageError`."""
    withdrawals.parse_reason(name, text, "--accept")
    if records := acceptances.list_accepted_records(name, log):
        return records
    raise pytest.UsageError(
        f"--accept: {name} is not ACCEPTED in this log, so it has no acceptance to withdraw. "
        "Nothing was recorded."
    )


def _parse_acceptance(value: str) -> tuple[str, str]:
    """Return the gate and the reason in `GATE: REASON`, or raise `UsageError`."""
    name, _, reason = map(str.strip, parsing.clean_option_text(value, "--accept").partition(":"))
    if not reason or not set(name).isdisjoint(", ="):
        raise pytest.UsageError("--accept: expected one gate and a reason, as 'GATE: REASON'")
    parsing.parse_gate_ids([name.partition("[")[0]], "--accept")
    parsing.reject_placeholder(reason, "--accept", {"reason"})
    return name, parsing.parse_masked_text(reason, "--accept")


def _accept(run: Run, record: GateRecord, reason: str) -> Card:
    """Log the acceptance of a record, and return the card that shows what was accepted."""
    if withdrawals.is_withdrawal(reason):
        return _withdraw(run, record, withdrawals.parse_reason(record.key, reason, "--accept"))
    run.notes += withdrawals.describe_ambiguous_statements({record.key: reason}, "--accept")
    acceptance = Acceptance(record.measured_verdict, run.operator, reason, datetime.now(UTC))
    fields = {ACCEPTED_FIELD: acceptance.to_json(), ACCEPTED_LINES_FIELD: [record.seq]}
    run.write_log(
        LineKind.DEVIATION, gate=record.gate, node=record.node, deviation=str(acceptance), **fields
    )
    headline, details = summarize_findings([record])
    unchecked = [to_single_line(str(text)) for text in list_or_empty(record.found.get("unchecked"))]
    if record.measured_verdict is Verdict.UNKNOWN or unchecked:
        unchecked.append("The gate could not finish, so the rest of its claim was not checked.")
    else:
        unchecked.append(
            "If the gate ended at this failure, the rest of its claim was not checked."
        )
    end = "finds something else" if is_comparable(record.found) else "fails again"
    rows = {
        "as of": [f"{format_minute(record.started)}, line {record.seq} of the log"],
        "observed": details["observed"],
        "claim": [to_single_line(record.title or "")],
        "caution": unchecked,
        "logged": [str(acceptance)],
        "effect": [
            f"The gate blocks nothing until it {end}.",
            "The Definition of Done stays unmet until it passes.",
        ],
    }
    if digest := acceptances.get_plan_digest(record.facts):
        rows["effect"].append(f"This covers only the plan with the SHA-256 {digest}.")
    return Card(CardStatus.ACCEPTED, record.key, headline, rows)


def _withdraw(run: Run, record: GateRecord, reason: str) -> Card:
    """Log the withdrawal of the record's acceptance, and return the card that shows it."""
    run.write_log(
        LineKind.WITHDRAWAL, gate=record.gate, node=record.node, name=run.operator, text=reason
    )
    rows = {
        "was": [str(record.acceptance)],
        "logged": [f"acceptance withdrawn by {run.operator}: {reason}"],
        "effect": [f"The gate is {record.measured_verdict} again."],
    }
    return Card(CardStatus.WITHDRAWN, record.key, summarize_findings([record])[0], rows)
