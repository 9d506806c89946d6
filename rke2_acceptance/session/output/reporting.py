"""Puts verdict and explanation on pytest's reports, redacted and harmless to a terminal."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest

from rke2_acceptance.applylog import evidence
from rke2_acceptance.applylog.describe import Attestation, format_evidence_lines
from rke2_acceptance.drills.recovery import UndoFailedError
from rke2_acceptance.inventory.verdicts import Verdict
from rke2_acceptance.session.outcomes import GateAttempt, decide_verdict, format_error
from rke2_acceptance.session.output.sanitize import sanitize_output
from rke2_acceptance.session.records import keep_first_and_last_results

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rke2_acceptance.applylog.record import GateRecord
    from rke2_acceptance.session.run import Run

_MAX_EVIDENCE_LENGTH = 480
_MAX_EXPLANATION_LENGTH = 200_000


def annotate_report(
    item: pytest.Item, report: pytest.TestReport, attempt: GateAttempt, run: Run
) -> None:
    """Explain a part of a gate's test; after its teardown, decide and record the gate."""
    verdict, _ = decide_verdict(attempt)
    if report.failed and report.when in attempt.errors:
        said = format_error(attempt.errors[report.when], is_custom=attempt.gate.is_custom)
        report.longrepr = sanitize_output(
            truncate_explanation("\n".join(format_explanation(attempt, verdict, said)))
        )
    elif report.skipped and isinstance(report.longrepr, tuple):
        path, line, _ = item.location
        report.longrepr = (path, (line or 0) + 1, sanitize_output(report.longrepr[2]))
    vars(report)["rke2_verdict"] = verdict
    if report.when == "teardown":
        record = run.finish_gate(attempt)
        for each in attempt.reports:
            vars(each)["rke2"] = record
            vars(each)["rke2_verdict"] = record.verdict
        item.user_properties.extend(_build_junit_properties(record))
        report.user_properties = list(item.user_properties)
        failed = attempt.errors.get("call")
        if isinstance(failed, UndoFailedError):
            run.failed_undo = run.record_failed_undo(record, failed)


def format_explanation(
    attempt: GateAttempt, verdict: Verdict, failure_message: str
) -> Iterator[str]:
    """For JUnit and `-vv`: what was seen, what was asked, the runbook's STOP; no traceback."""
    gate = attempt.gate
    yield f"{attempt.key} {verdict}: {_format_message(failure_message)}\n\nexpected: {gate.title}"
    if attempt.results:
        yield "\nasked:"
    # More is read than shown: a secret that is cut in two is not recognised.
    for entry in evidence.build_evidence(
        keep_first_and_last_results(attempt.results),
        _MAX_EVIDENCE_LENGTH,
        max_redacted_length=32 * _MAX_EVIDENCE_LENGTH,
    ):
        yield from (f"  {each}" for each in format_evidence_lines(entry, _MAX_EVIDENCE_LENGTH))
    if not gate.is_custom and verdict is Verdict.FAIL:
        yield f"\nSTOP (runbook, {gate.section}): {gate.stop}"
    elif not gate.is_custom and verdict is Verdict.UNKNOWN:
        yield f"\nNot decided: do not go on (runbook, {gate.section})."


def _format_message(text: str) -> str:
    """Return the message redacted. Only the steps of its advice start new, indented lines."""
    findings = getattr(text, "findings", [text])
    steps = tuple({step for finding in findings for step in _list_extra_hint_lines(finding)})
    first, *rest = sanitize_output(text.strip()).split("\n")
    return first + "".join(("\n    " if e.startswith(steps) else "\\n") + e for e in rest)


def _list_extra_hint_lines(finding: str) -> list[str]:
    return [sanitize_output(step) for step in getattr(finding, "hint", "").split("\n")[1:] if step]


def truncate_explanation(text: str) -> str:
    """Its beginning and its last line: a gate on every pair of 300 nodes explains megabytes."""
    if len(text) <= _MAX_EXPLANATION_LENGTH:
        return text
    last = text[-_MAX_EVIDENCE_LENGTH:].rpartition("\n")[2]
    return f"{text[:_MAX_EXPLANATION_LENGTH]}\n… the rest is left out: see the apply log\n{last}"


def report_failed_undo(item: pytest.Item, run: Run) -> None:
    """Give the failed undo of a drill a row of its own in every report."""
    record, run.failed_undo = run.failed_undo, None
    assert record is not None
    said = sanitize_output(
        f"{record.key} {record.verdict}: {record.summary}\n\nexpected: {record.title}"
    )
    about: dict[str, Any] = {
        "nodeid": f"{item.nodeid}::undo",
        "location": item.location,
        "keywords": {},
        "user_properties": _build_junit_properties(record),
    }
    for report in (
        pytest.TestReport(**about, outcome="failed", longrepr=said, when="call"),
        pytest.TestReport(**about, outcome="passed", longrepr=None, when="teardown"),
    ):
        vars(report)["rke2"] = record
        vars(report)["rke2_verdict"] = record.verdict
        item.ihook.pytest_runtest_logreport(report=report)


def _build_junit_properties(record: GateRecord) -> list[tuple[str, object]]:
    return [
        ("gate", record.gate),
        ("node", record.node or ""),
        ("verdict", str(record.verdict)),
        ("summary", sanitize_output(record.summary)),
        *((name, sanitize_output(said)) for name, said in _list_attestation_properties(record)),
    ]


def _list_attestation_properties(record: GateRecord) -> Iterator[tuple[str, str]]:
    """Whose word the verdict is, for whoever reads the JUnit file by machine."""
    said = Attestation.from_facts(record.facts) if record.verdict is Verdict.ATTESTED else None
    if said:
        yield from (("stated_by", said.name), ("stated_at", said.at), ("statement", said.text))
