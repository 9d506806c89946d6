"""Checks of a failed run's advice that do not execute it. Every failed run gets them."""

import re

from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.procedures import gates
from rke2_acceptance.records.applylog.chain import read_log_lines
from rke2_acceptance.records.applylog.findings import get_record_findings
from rke2_acceptance.records.applylog.state.gate_status import list_gate_statuses
from rke2_acceptance.records.applylog.state.refusals import list_clearing_gates
from rke2_acceptance.records.report.cards import FAILING_VERDICTS
from rke2_acceptance.records.standing.advice import was_interrupted
from selftests.advice.commands import NextStep, commands_in, status
from selftests.records.applylog.log_builder import build_log_state


def check_run(reports, ended):
    """Check the headlines and the advice of the run that has just ended, and those of `status`."""
    log = build_log_state(read_log_lines(reports / "lab"))
    latest = (*log.latest_records.values(), *log.checks.values())
    records = [record for record in latest if record.run == log.lines[-1].run]
    for record in records:
        check_headline(record)
    for screen in (ended.screen, status(reports)):
        for command in commands_in(screen):
            _check_command(command, reports, screen)
    _check_reruns(ended.screen, records, log)
    _check_next_step(reports, log, records)


def check_headline(record):
    """Assert that a failure is not titled with the claim that it denies."""
    if record.verdict is not Verdict.FAIL:
        return
    headline = get_record_findings(record)[0].observed.casefold()
    awaited = str(record.found.get("since", "")).partition("waiting until ")[2]
    claims = (record.title, getattr(gates.find_gate(record.gate), "short_title", ""), awaited)
    for claim in filter(None, claims):
        assert not headline.startswith(claim.casefold().rstrip(".")), (record.key, headline)
    # Empty output is quoted as "nothing", which turns "X was left behind" into its opposite.
    assert headline, record.key
    assert not headline.startswith("nothing was "), (record.key, headline)


def _check_command(command, reports, screen):
    """Assert that the command goes to the same cluster and log, and would not be refused."""
    options, selected = command.options, {gate.id for gate in command.gates}
    assert options.lab or options.inventory, screen
    assert options.reports == str(reports), screen
    other_work = (
        options.clear_latch
        or options.release_lock
        or options.ping
        or (options.rke2_accept and options.operator)
        or options.marker in {"health", "network"}
    )
    assert selected or other_work or options.node_ids, screen
    assert all("::" in node_id for node_id in options.node_ids), screen
    assert command.attested <= selected, screen
    assert options.operator or not command.attested, screen
    if options.gate and not options.authorize:
        assert not any(gate.needs_authorization for gate in command.gates), screen


def _check_reruns(screen, records, log):
    """Assert that each card's `re-run` selects a failed gate, and follows all other advice."""
    failed = {record.gate for record in records if record.verdict in FAILING_VERDICTS}
    # A fault that blocks gates has a card too.
    failed |= {record.gate for record in records if record.facts.get("causes")}
    # What a refused drill has found is checked by read-only gates.
    for refusal in (record for record in records if record.is_refusal):
        failed |= {gate.id for gate in list_clearing_gates(refusal, log.build_graph())}
    for card in re.split(r"(?m)^(?=\S)", screen):
        rerun = re.search(r"(?m)^  re-run +(pytest .*)", card)
        if rerun and card.startswith(("STOP", "FAIL", "UNKNOWN")):
            (command,) = commands_in(rerun[1])
            assert not command.gates or failed & {gate.id for gate in command.gates}, screen
            later_rows = card[rerun.end() :]
            assert not re.search(r"(?m)^  (first|diagnose|fix) ", later_rows), screen
            assert not re.search(r"(?m)^  \w+ +repair the cause", card), screen


def _check_next_step(reports, log, records):
    """Assert that `status` advises something new, or says what has to be done first."""
    step = NextStep.of(reports)
    if step.command is None or step.first or not step.command.gates or log.open_undos:
        return
    stuck = {
        record.gate
        for record in records
        if record.verdict in {*FAILING_VERDICTS, Verdict.BLOCKED} and not was_interrupted(record)
    }
    due = {
        gate_status.gate.id
        for gate_status in list_gate_statuses(log)
        if not gate_status.counts_as_done
    }
    selected = {gate.id for gate in step.command.gates}
    assert step.command.attested or selected & due - stuck, status(reports)
