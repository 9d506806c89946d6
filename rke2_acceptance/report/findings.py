"""The findings of records, safe to show, and told together: what is alike on many hosts, once."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any, Self

from rke2_acceptance.applylog.visible import one_line, visible
from rke2_acceptance.asking.findings import Finding, names
from rke2_acceptance.inventory.verdicts import Verdict

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from rke2_acceptance.applylog.record import GateRecord

_ON_HOSTS = re.compile(r"([a-z ]+; )?on ([\w.-]+(?:, [\w.-]+)*): (.+)")


class Omitted(str):  # noqa: SLOT000
    """The row that stands for findings which the log does not keep.

    Whoever folds rows further adds its `number`, so that the count on the screen stays right.
    """

    number: int

    def __new__(cls, number: int) -> Self:
        """Return the row for that many findings."""
        row = super().__new__(cls, f"and {number} more")
        row.number = number
        return row


def findings_of(record: GateRecord) -> list[Finding]:
    """Its findings, safe to show; of a record without parts, its summary as one."""
    found = [
        Finding(
            **{
                part: one_line(str(each.get(part, "")))
                for part in ("seen", "where", "right", "cause")
            },
            look="\n".join(map(one_line, str(each.get("look", "")).split("\n"))),
            rows=(visible(str(row)).replace("\n", " ").strip() for row in listed(each.get("rows"))),
        )
        for each in listed(record.found.get("findings"))
        if isinstance(each, dict)
    ]
    seen, _, look = one_line(record.summary).partition("; next: ")
    return found or [Finding(seen, look=look)]


def listed(value: object) -> list[Any]:
    """What a log has where a list belongs, if it is one."""
    return value if isinstance(value, list) else []


def stated(found: Finding) -> str:
    """Where, what is seen and what is right, without details and advice."""
    in_rows = names(" ".join(found.rows), found.where)
    return Finding(found.seen, where="" if in_rows else found.where, right=found.right)


def once(texts: Iterable[str]) -> list[str]:
    """Without the empty ones and the repeated."""
    return list(filter(None, dict.fromkeys(texts)))


def some(things: Sequence[str]) -> str:
    """`a, b and c`; of more than five, four and how many more."""
    *first, last = [*things[:4], f"{len(things) - 4} more"] if things[5:] else things
    return f"{', '.join(first)} and {last}" if first else last


def told(records: Sequence[GateRecord]) -> tuple[str, dict[str, list[str]]]:
    """The first finding as a headline; its details, the other findings, and where to look."""
    by_cause: dict[str, Finding] = {}
    for record in records:
        for each in findings_of(record):
            by_cause.setdefault((record.verdict is Verdict.UNKNOWN and each.cause) or each, each)
    alike: dict[tuple[str, ...], list[Finding]] = {}
    for each in by_cause.values():
        texts = (each.seen, each.right, *each.rows)
        alike.setdefault(tuple(text.replace(each.where, "") for text in texts), []).append(each)
    details: dict[str, list[str]] = {}
    for first, *others in alike.values():
        elsewhere = once(each.where for each in others if each.where != first.where)
        same = [f"the same on {some(elsewhere)}"] if elsewhere else []
        details.setdefault(stated(first), []).extend([*filter(None, first.rows), *same])
    (headline, seen), *rest = details.items()
    seen += [line for text, rows in rest for line in (text, *(f"- {row}" for row in rows))]
    if more := sum(n for record in records if isinstance(n := record.found.get("more"), int)):
        seen.append(Omitted(more))
    # What was waited for is the headline's opposite, and the wait is over.
    since = one_line(str(records[0].found.get("since", ""))).partition(", waiting until ")[0]
    return headline, {"seen": seen, "since": [since], "look": _looks(by_cause.values())}


def _looks(findings: Iterable[Finding]) -> list[str]:
    """A command that is the same on several hosts stands once."""
    hosts: dict[tuple[str, str], list[str]] = {}
    for line in once(line for each in findings for line in each.look.split("\n")):
        on = _ON_HOSTS.fullmatch(line)
        before, where, command = on.groups("") if on else ("", "", line)
        hosts.setdefault((before, command), []).extend(where.split(", ") if where else ())
    return [
        f"{before}on {some(once(where))}: {command}" if where else command
        for (before, command), where in hosts.items()
    ]
