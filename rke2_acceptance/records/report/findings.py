"""Summarizes the findings of logged records for display, and merges those that many hosts share."""

import re
from collections.abc import Container, Iterable, Sequence
from typing import Any, Final, Self

from rke2_acceptance.cluster.queries.findings import (
    HINT_TYPES,
    Finding,
    MixedHint,
    get_hint_label,
)
from rke2_acceptance.cluster.queries.polling import CONDITION_SEPARATOR
from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.common.messages.text import join_abbreviated, split_names
from rke2_acceptance.records.applylog.escaping import to_single_line
from rke2_acceptance.records.applylog.findings import format_finding_headline, get_record_findings
lazy from rke2_acceptance.records.applylog.record import GateRecord

HINT_LABELS: Final = frozenset({*HINT_TYPES, "next"})
"""The labels under which a card shows hints."""

_HOST_COMMAND_HINT = re.compile(r"([a-z ]+; )?on ([\w.-]+(?:, [\w.-]+)*): (.+)")
_MAX_ACCEPT_OPTIONS: Final = 3


class OmittedRow(str):  # noqa: SLOT000
    """The row that stands for findings which the log does not keep.

    Code that shortens the rows further adds `number` to its own count, so the total stays right.
    """

    number: int

    def __new__(cls, number: int) -> Self:
        """Return the row for that many findings."""
        row = super().__new__(cls, f"and {number} more")
        row.number = number
        return row


class SameElsewhereRow(str):  # noqa: SLOT000
    """The row that names the further hosts which have the same finding."""

    hosts: list[str]

    def __new__(cls, hosts: list[str]) -> Self:
        """Return the row for these hosts."""
        row = super().__new__(cls, f"the same on {join_abbreviated(hosts)}")
        row.hosts = hosts
        return row


def label_steps(finding: Finding) -> dict[str, Sequence[str]]:
    """Return the lines of a finding's hint under the labels that a card gives them."""
    if isinstance(finding.hint, MixedHint):
        return {"diagnose": finding.diagnose, "fix": finding.fix}
    return {get_hint_label(finding.hint): finding.hint.split("\n")} if finding.hint else {}


def as_list(value: object) -> list[Any]:
    """Return the value if it is a list, and an empty list otherwise."""
    return value if isinstance(value, list) else []


def unique_nonempty(texts: Iterable[str]) -> list[str]:
    """Return the texts in order, without empty ones and duplicates."""
    return list(filter(None, dict.fromkeys(texts)))


def split_accept_options(options: Sequence[str]) -> list[Sequence[str]]:
    """Return the `--accept` options in groups that are short enough for one line each."""
    starts = range(0, len(options), _MAX_ACCEPT_OPTIONS)
    return [options[start : start + _MAX_ACCEPT_OPTIONS] for start in starts]


def summarize_findings(
    records: Sequence[GateRecord], *, omit_hints_for: Container[str] = ()
) -> tuple[str, dict[str, list[str]]]:
    """Return the first finding as a headline, and a card's rows with everything else.

    Args:
        records: The records that share the card.
        omit_hints_for: The codes of the findings whose hints are left out.
    """
    by_cause: dict[str, Finding] = {}
    for record in records:
        for finding in get_record_findings(record):
            key = (record.verdict is Verdict.UNKNOWN and finding.cause) or finding
            by_cause.setdefault(key, finding)
    (headline, observed), *others = _merge_similar_findings(by_cause.values()).items()
    observed += [line for text, rows in others for line in (text, *(f"- {row}" for row in rows))]
    counts = (record.found.get("more") for record in records)
    if omitted := sum(count for count in counts if isinstance(count, int)):
        observed.append(OmittedRow(omitted))
    # The condition that was waited for is just the opposite of the headline, so it is cut off.
    since = to_single_line(str(records[0].found.get("since", ""))).partition(CONDITION_SEPARATOR)[0]
    hints = _build_hint_rows(
        finding for finding in by_cause.values() if finding.code not in omit_hints_for
    )
    return headline, {"observed": observed, "since": [since], **hints}


def _merge_similar_findings(findings: Iterable[Finding]) -> dict[str, list[str]]:
    """Return details by headline, with one entry for findings that differ only in their host."""
    groups: dict[tuple[str, ...], list[Finding]] = {}
    for finding in findings:
        texts = (finding.observed, finding.expected, *finding.details)
        key = tuple(text.replace(finding.where, "") for text in texts)
        groups.setdefault(key, []).append(finding)
    details: dict[str, list[str]] = {}
    for first, *others in groups.values():
        hosts = unique_nonempty(other.where for other in others if other.where != first.where)
        same_elsewhere = [SameElsewhereRow(hosts)] if hosts else []
        details.setdefault(format_finding_headline(first), []).extend(
            [*filter(None, first.details), *same_elsewhere]
        )
    return details


def _build_hint_rows(findings: Iterable[Finding]) -> dict[str, list[str]]:
    """Return the lines of the hints, grouped under the labels `diagnose`, `fix` and `next`."""
    by_label: dict[str, list[tuple[str, ...]]] = {}
    for finding in findings:
        for label, steps in label_steps(finding).items():
            by_label.setdefault(label, []).append(tuple(steps))
    return {label: _merge_host_commands(label, hints) for label, hints in by_label.items()}


def _merge_host_commands(label: str, hints: Iterable[tuple[str, ...]]) -> list[str]:
    """Return the hints' lines, with a command that is advised for several hosts listed once.

    A repair of several commands is not merged, because each has to follow the one before it.
    """
    by_command: dict[tuple[object, str, str], list[str]] = {}
    for steps in hints:
        matches = [_HOST_COMMAND_HINT.fullmatch(line) for line in steps]
        is_sequence = label != "diagnose" and len({match[3] for match in matches if match}) > 1
        for index, (line, match) in enumerate(zip(steps, matches, strict=True)):
            prefix, where, command = match.groups("") if match else ("", "", line)
            position = (steps, index) if is_sequence and match else None
            by_command.setdefault((position, prefix, command), []).extend(split_names(where))
    return [
        f"{prefix}on {join_abbreviated(unique_nonempty(hosts))}: {command}" if hosts else command
        for (_, prefix, command), hosts in by_command.items()
        if command
    ]
