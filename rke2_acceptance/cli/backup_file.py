"""`backup verify` without a cluster. It has no log, so it runs without pytest."""

import json
import os
import sys
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

import msgspec

from rke2_acceptance.cluster.queries.findings import Finding, Level
from rke2_acceptance.common.findings.verdicts import InconclusiveError, Verdict
from rke2_acceptance.components.backup.saved_token import InvalidTokenError, read_saved_token
from rke2_acceptance.components.backup.verify import Aspect, Verification, verify_snapshot
from rke2_acceptance.operations.backup.summary import summarize_verification
from rke2_acceptance.records.applylog.backup import SNAPSHOT_FACT
from rke2_acceptance.records.applylog.health.results import RESULTS, serialize_finding
from rke2_acceptance.records.applylog.record import GateRecord
from rke2_acceptance.records.report.backup import describe_snapshot
from rke2_acceptance.records.report.layout import wrap_text
from rke2_acceptance.session.arguments.options import Terminal
from rke2_acceptance.session.output.live import LiveLine
lazy from rke2_acceptance.records.applylog.backup import SnapshotSummary
lazy from rke2_acceptance.records.applylog.state.log_state import LogState
lazy from rke2_acceptance.records.monitoring.backup import add_snapshot
lazy from rke2_acceptance.records.monitoring.result import build_result

_PASSED: Final = "The snapshot is intact and opens with this token."
_NOT_COMPARED: Final = "To check that it is of your cluster, add --inventory=PATH or --ssh=HOST."


def verify_file(file: str, token_file: Path, *, as_json: bool, fail_on_warning: bool) -> int:
    """Verify a file, or standard input for `-`, print the result and return the exit status."""
    started = datetime.now(UTC)
    Terminal.stdout_fd = 1
    Terminal.stderr_fd = 2
    live = LiveLine()
    live.use_color = os.isatty(1) and "NO_COLOR" not in os.environ
    try:
        source = sys.stdin.buffer if file == "-" else Path(file)
        verification = verify_snapshot(source, read_saved_token(token_file), live.show_share)
    except InconclusiveError as error:
        level = Level.FAIL if isinstance(error, InvalidTokenError) else Level.UNKNOWN
        finding = Finding(str(error), code=Aspect.BOOTSTRAP.value, level=level)
        verification = Verification({Aspect.BOOTSTRAP: [finding]})
    finally:
        live.clear()
    summary = summarize_verification("standard input" if file == "-" else file, verification)
    findings = sorted(verification.findings, key=lambda finding: finding.rank)
    status = int(any(fail_on_warning or finding.level is not Level.WARN for finding in findings))
    if as_json:
        print(_format_json(summary, findings, status, started))
    else:
        live.print_results(_format_text(summary, findings, status))
    return status


def _format_text(summary: SnapshotSummary, findings: list[Finding], status: int) -> Iterator[str]:
    """Yield the description of the snapshot, the result of each aspect, and then the answer."""
    yield from _format_rows(describe_snapshot(summary, datetime.now(UTC)))
    yield ""
    for aspect in summary.aspects:
        yield f"  {aspect.status:<8} {aspect.title}"
    yield ""
    for finding in findings:
        yield from wrap_text(f"{finding.level}  ", f"{finding.code}  {finding.headline}")
        yield from _format_rows({"observed": list(finding.details), "fix": list(finding.fix)})
    if status == 0:
        yield from wrap_text("PASS  ", _PASSED)
        yield from _format_rows({"next": [_NOT_COMPARED]})


def _format_rows(rows: dict[str, list[str]]) -> Iterator[str]:
    """Yield wrapped lines, with each label in front of its first."""
    for label, lines in rows.items():
        for index, line in enumerate(lines):
            yield from wrap_text(f"  {'' if index else label:<8} ", line)


def _format_json(
    summary: SnapshotSummary, findings: list[Finding], status: int, started: datetime
) -> str:
    """Return the same document as a run with a cluster prints."""
    problems = [finding for finding in findings if finding.level is not Level.WARN]
    facts = {SNAPSHOT_FACT: summary, RESULTS: list(map(serialize_finding, findings))}
    record = GateRecord(
        gate="backup",
        node=None,
        verdict=Verdict(problems[0].level.value) if problems else Verdict.PASS,
        summary=problems[0].headline if problems else _PASSED,
        facts=msgspec.to_builtins(facts),
        started=started,
        seconds=0.0,
    )
    result = build_result({record.key: record}, cluster=None, exit_code=status, started=started)
    return json.dumps(msgspec.to_builtins(add_snapshot(result, [record], LogState())), indent=2)
