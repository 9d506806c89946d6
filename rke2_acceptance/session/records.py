"""What is recorded of a decided gate."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Any, cast

from rke2_acceptance.applylog import evidence
from rke2_acceptance.applylog.counting.undos import UNDO, UNDO_TITLE
from rke2_acceptance.applylog.record import GateRecord
from rke2_acceptance.applylog.redaction.redact import REDACTOR
from rke2_acceptance.asking.findings import Finding, Message, message
from rke2_acceptance.asking.requests import Executed, Output, Response
from rke2_acceptance.asking.withheld import withheld
from rke2_acceptance.inventory.verdicts import Verdict
from rke2_acceptance.session.outcomes import Attempt, decide, told

if TYPE_CHECKING:
    from collections.abc import Sequence
    from pathlib import Path

    from rke2_acceptance.asking.requests import Answer, Request
    from rke2_acceptance.drills.recovery import UndoFailed
    from rke2_acceptance.inventory.cluster import Cluster

_ROWS = 50


def record_of(attempt: Attempt, cluster: Cluster, identity: str | None, folder: Path) -> GateRecord:
    """Its verdict with the evidence; long streams become files in the log's folder."""
    verdict, summary = decide(attempt)
    answers = first_and_last(attempt.answers)
    return GateRecord(
        gate=attempt.gate.id,
        node=attempt.node.name if attempt.node else attempt.host,
        verdict=verdict,
        summary=summary,
        identity=identity,
        evidence=evidence.of(answers, cluster.limits.evidence_cap_bytes, folder=folder),
        facts=attempt.facts,
        started=attempt.started,
        seconds=round(attempt.seconds, 3),
        stop=attempt.gate.stop,
        section=attempt.gate.section,
        title=attempt.gate.title,
        deviation=attempt.gate.deviation,
        found=in_parts(told(attempt)) if not verdict.satisfies else {},
    )


def record_of_undo(decided: GateRecord, failed: UndoFailed) -> GateRecord:
    """The failed undo of that drill."""
    return replace(
        decided,
        gate=f"{decided.gate}{UNDO}",
        verdict=Verdict.FAIL if failed.known else Verdict.UNKNOWN,
        summary=" ".join(str(failed).split()),
        facts={},
        title=UNDO_TITLE,
        deviation=None,
        found=in_parts(str(failed)),
    )


def in_parts(text: str) -> dict[str, Any]:
    """A message as the log keeps it beside the summary, which is cut."""
    whole = cast("Message", message([text]))
    kept = map(Finding, filter(None, whole.findings[:_ROWS]))
    findings = [_filled(**vars(each) | {"rows": each.rows[:_ROWS]}) for each in kept]
    more = len(whole.findings[_ROWS:])
    parts = _filled(findings=findings, since=whole.since, consequence=whole.consequence, more=more)
    return REDACTOR.fields(parts)


def _filled(**parts: Any) -> dict[str, Any]:
    return {name: part for name, part in parts.items() if part}


def first_and_last(answers: Sequence[Answer]) -> list[Answer]:
    """Of what a wait asked again and again, the first answer and the last, as they are shown."""
    by_request: dict[Request, list[Answer]] = {}
    for answer in answers:
        by_request.setdefault(answer.request, []).append(answer)
    ends = {id(each) for found in by_request.values() for each in (found[0], found[-1])}
    return [_shown(answer) for answer in answers if id(answer) in ends]


def _shown(answer: Answer) -> Answer:
    if isinstance(answer, Response):
        return replace(answer, body=withheld(answer.body))
    if isinstance(answer, Output | Executed):
        return replace(answer, stdout=withheld(answer.stdout), stderr=withheld(answer.stderr))
    return answer
