"""Puts verdict and explanation on pytest's reports, redacted and harmless to a terminal."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest

from rke2_acceptance.applylog import evidence
from rke2_acceptance.applylog.describe import Stated, answer_lines
from rke2_acceptance.drills.recovery import UndoFailed
from rke2_acceptance.inventory.verdicts import Verdict
from rke2_acceptance.session.outcomes import Attempt, decide, message
from rke2_acceptance.session.output.sanitize import sanitize
from rke2_acceptance.session.records import first_and_last

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rke2_acceptance.applylog.record import GateRecord
    from rke2_acceptance.session.run import Run

_SHOWN = 480
_EXPLAINED = 200_000


def annotate(item: pytest.Item, report: pytest.TestReport, attempt: Attempt, run: Run) -> None:
    """Explain a part of a gate's test; after its teardown, decide and record the gate."""
    verdict, _ = decide(attempt)
    if report.failed and report.when in attempt.raised:
        said = message(attempt.raised[report.when], own=attempt.gate.own)
        report.longrepr = sanitize(bounded("\n".join(explained(attempt, verdict, said))))
    elif report.skipped and isinstance(report.longrepr, tuple):
        path, line, _ = item.location
        report.longrepr = (path, (line or 0) + 1, sanitize(report.longrepr[2]))
    vars(report)["rke2_verdict"] = verdict
    if report.when == "teardown":
        record = run.finish(attempt)
        for each in attempt.reports:
            vars(each)["rke2"] = record
            vars(each)["rke2_verdict"] = record.verdict
        item.user_properties.extend(_properties(record))
        report.user_properties = list(item.user_properties)
        failed = attempt.raised.get("call")
        if isinstance(failed, UndoFailed):
            run.failed_undo = run.finish_undo(record, failed)


def explained(attempt: Attempt, verdict: Verdict, said: str) -> Iterator[str]:
    """For JUnit and `-vv`: what was seen, what was asked, the runbook's STOP; no traceback."""
    gate = attempt.gate
    yield f"{attempt.key} {verdict}: {_format_message(said)}\n\nexpected: {gate.title}"
    if attempt.answers:
        yield "\nasked:"
    # More is read than shown: a secret that is cut in two is not recognised.
    for entry in evidence.of(first_and_last(attempt.answers), _SHOWN, read=32 * _SHOWN):
        yield from (f"  {each}" for each in answer_lines(entry, _SHOWN))
    if not gate.own and verdict is Verdict.FAIL:
        yield f"\nSTOP (runbook, {gate.section}): {gate.stop}"
    elif not gate.own and verdict is Verdict.UNKNOWN:
        yield f"\nNot decided: do not go on (runbook, {gate.section})."


def _format_message(text: str) -> str:
    """Return the message redacted. Only the steps of its advice start new, indented lines."""
    findings = getattr(text, "findings", [text])
    steps = tuple({step for finding in findings for step in _later_steps(finding)})
    first, *rest = sanitize(text.strip()).split("\n")
    return first + "".join(("\n    " if e.startswith(steps) else "\\n") + e for e in rest)


def _later_steps(finding: str) -> list[str]:
    return [sanitize(step) for step in getattr(finding, "look", "").split("\n")[1:] if step]


def bounded(text: str) -> str:
    """Its beginning and its last line: a gate on every pair of 300 nodes explains megabytes."""
    if len(text) <= _EXPLAINED:
        return text
    last = text[-_SHOWN:].rpartition("\n")[2]
    return f"{text[:_EXPLAINED]}\n… the rest is left out: see the apply log\n{last}"


def report_undo(item: pytest.Item, run: Run) -> None:
    """Give the failed undo of a drill a row of its own in every report."""
    record, run.failed_undo = run.failed_undo, None
    assert record is not None
    said = sanitize(f"{record.key} {record.verdict}: {record.summary}\n\nexpected: {record.title}")
    about: dict[str, Any] = {
        "nodeid": f"{item.nodeid}::undo",
        "location": item.location,
        "keywords": {},
        "user_properties": _properties(record),
    }
    for report in (
        pytest.TestReport(**about, outcome="failed", longrepr=said, when="call"),
        pytest.TestReport(**about, outcome="passed", longrepr=None, when="teardown"),
    ):
        vars(report)["rke2"] = record
        vars(report)["rke2_verdict"] = record.verdict
        item.ihook.pytest_runtest_logreport(report=report)


def _properties(record: GateRecord) -> list[tuple[str, object]]:
    return [
        ("gate", record.gate),
        ("node", record.node or ""),
        ("verdict", str(record.verdict)),
        ("summary", sanitize(record.summary)),
        *((name, sanitize(said)) for name, said in _stated(record)),
    ]


def _stated(record: GateRecord) -> Iterator[tuple[str, str]]:
    """Whose word the verdict is, for whoever reads the JUnit file by machine."""
    said = Stated.of(record.facts) if record.verdict is Verdict.ATTESTED else None
    if said:
        yield from (("stated_by", said.name), ("stated_at", said.at), ("statement", said.text))
