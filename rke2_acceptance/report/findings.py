"""The findings of records, safe to show, and told together: what is alike on many hosts, once."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any, Self

from rke2_acceptance.applylog.escaping import escape_invisible, to_single_line
from rke2_acceptance.inventory.verdicts import Verdict
from rke2_acceptance.queries.findings import HINT_TYPES, Finding, mentions_all

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from rke2_acceptance.applylog.record import GateRecord

_HOST_COMMAND_HINT = re.compile(r"([a-z ]+; )?on ([\w.-]+(?:, [\w.-]+)*): (.+)")


class OmittedRow(str):  # noqa: SLOT000
    """The row that stands for findings which the log does not keep.

    Whoever folds rows further adds its `number`, so that the count on the screen stays right.
    """

    number: int

    def __new__(cls, number: int) -> Self:
        """Return the row for that many findings."""
        row = super().__new__(cls, f"and {number} more")
        row.number = number
        return row


_LOG_KEYS = {
    "observed": "seen",
    "where": "where",
    "expected": "right",
    "cause": "cause",
    "code": "code",
}


def get_record_findings(record: GateRecord) -> list[Finding]:
    """Its findings, safe to show; of a record without parts, its summary as one."""
    found = [
        Finding(
            **{name: to_single_line(str(each.get(key, ""))) for name, key in _LOG_KEYS.items()},
            hint=HINT_TYPES.get(str(each.get("hint_label")), str)(
                "\n".join(map(to_single_line, str(each.get("look", "")).split("\n")))
            ),
            details=(
                escape_invisible(str(row)).replace("\n", " ").strip()
                for row in as_list(each.get("rows"))
            ),
        )
        for each in as_list(record.found.get("findings"))
        if isinstance(each, dict)
    ]
    seen, _, look = to_single_line(record.summary).partition("; next: ")
    return found or [Finding(seen, hint=look)]


def as_list(value: object) -> list[Any]:
    """What a log has where a list belongs, if it is one."""
    return value if isinstance(value, list) else []


def format_finding_headline(finding: Finding) -> str:
    """Where, what is seen and what is right, without details and advice."""
    in_rows = mentions_all(" ".join(finding.details), finding.where)
    return Finding(
        finding.observed, where="" if in_rows else finding.where, expected=finding.expected
    )


def unique_nonempty(texts: Iterable[str]) -> list[str]:
    """Without the empty ones and the repeated."""
    return list(filter(None, dict.fromkeys(texts)))


def join_abbreviated(items: Sequence[str]) -> str:
    """`a, b and c`; of more than five, four and how many more."""
    *first, last = [*items[:4], f"{len(items) - 4} more"] if items[5:] else items
    return f"{', '.join(first)} and {last}" if first else last


def summarize_findings(records: Sequence[GateRecord]) -> tuple[str, dict[str, list[str]]]:
    """The first finding as a headline; its details, the other findings, and where to look."""
    by_cause: dict[str, Finding] = {}
    for record in records:
        for each in get_record_findings(record):
            by_cause.setdefault((record.verdict is Verdict.UNKNOWN and each.cause) or each, each)
    alike: dict[tuple[str, ...], list[Finding]] = {}
    for each in by_cause.values():
        texts = (each.observed, each.expected, *each.details)
        alike.setdefault(tuple(text.replace(each.where, "") for text in texts), []).append(each)
    details: dict[str, list[str]] = {}
    for first, *others in alike.values():
        elsewhere = unique_nonempty(each.where for each in others if each.where != first.where)
        same = [f"the same on {join_abbreviated(elsewhere)}"] if elsewhere else []
        details.setdefault(format_finding_headline(first), []).extend(
            [*filter(None, first.details), *same]
        )
    (headline, seen), *rest = details.items()
    seen += [line for text, rows in rest for line in (text, *(f"- {row}" for row in rows))]
    if more := sum(n for record in records if isinstance(n := record.found.get("more"), int)):
        seen.append(OmittedRow(more))
    # What was waited for is the headline's opposite, and the wait is over.
    since = to_single_line(str(records[0].found.get("since", ""))).partition(", waiting until ")[0]
    return headline, {"seen": seen, "since": [since], "look": _merge_hints(by_cause.values())}


def _merge_hints(findings: Iterable[Finding]) -> list[str]:
    """A command that is the same on several hosts stands once."""
    hosts: dict[tuple[str, str], list[str]] = {}
    for line in unique_nonempty(line for each in findings for line in each.hint.split("\n")):
        on = _HOST_COMMAND_HINT.fullmatch(line)
        before, where, command = on.groups("") if on else ("", "", line)
        hosts.setdefault((before, command), []).extend(where.split(", ") if where else ())
    return [
        f"{before}on {join_abbreviated(unique_nonempty(where))}: {command}" if where else command
        for (before, command), where in hosts.items()
    ]
