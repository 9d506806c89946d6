"""What a judgement is: the findings against a claim, none if it holds."""

from __future__ import annotations

import re
from operator import not_
from typing import TYPE_CHECKING, Any, Final, Protocol, Self, TypeAlias, TypeVar

from rke2_acceptance.inventory.verdicts import CheckFailedError, InconclusiveError

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from rke2_acceptance.inventory.cluster import Limits

T = TypeVar("T")

Findings: TypeAlias = "tuple[str, ...]"
"""Sentences for the person on call: host, seen, expected, next step. Empty: the claim holds."""


def mentions_all(text: str, where: str) -> bool:
    """Whether the text names each of these places, and not only within a path or longer name."""
    places = filter(None, where.split(", "))
    return all(re.search(rf"(?<![\w/-]){re.escape(each)}(?![\w-])", text) for each in places)


def _escape_quoted_newlines(advice: str, observed: str) -> str:
    """Spell out the newlines that the advice copies from what was observed, as in an object's name.

    Every other newline in the advice starts its next step, which the operator may copy and run.
    """
    if "\n" not in advice:
        return advice
    kind = type(advice) if isinstance(advice, Diagnose | Fix) else str
    for quoted in set(re.findall(r"\S?(?:\n|\\n)+\w{0,3}", observed)):
        raw = quoted.replace("\\n", "\n")
        advice = advice.replace(raw, raw.replace("\n", "\\n"))
    return kind(advice)


class Diagnose(str):  # noqa: SLOT000
    """A hint that only reads, such as a command that shows a log. It is labelled `diagnose`."""


class Fix(str):  # noqa: SLOT000
    """A hint that changes something, on the cluster or in a file. It is labelled `fix`."""


HINT_TYPES: Final[dict[str, type[str]]] = {"diagnose": Diagnose, "fix": Fix}
"""The kinds of hints, by the label that the log and the console give them."""


def get_hint_label(hint: str) -> str:
    """Return `diagnose` or `fix`, or `next` for a hint that does not say which it is."""
    return next((label for label, kind in HINT_TYPES.items() if isinstance(hint, kind)), "next")


class Finding(str):  # noqa: SLOT000
    """What speaks against a claim, or leaves it open: one sentence that still has its parts.

    Attributes:
        observed: what is so: `2 nodes hold the VIP 10.72.0.20`.
        where: the host or object, or several with commas; said first unless `observed` names it.
        expected: what would be right, as it follows a comma: `must be 1`.
        hint: what to look at or to do, with commands that can be copied whole.
        cause: what several gates may suffer from, the same words in each: it is told once.
        details: the details, a line each.
    """

    observed: str
    where: str
    expected: str
    hint: str
    cause: str
    code: str
    details: tuple[str, ...]

    def __new__(
        cls,
        observed: str,
        *,
        where: str = "",
        expected: str = "",
        hint: str = "",
        cause: str = "",
        code: str = "",
        details: Iterable[str] = (),
    ) -> Self:
        """Of a `observed` that is a finding itself, the parts that are not given are kept."""
        given = {
            "where": where,
            "expected": expected,
            "hint": hint,
            "cause": cause,
            "code": code,
            "details": tuple(details),
        }
        kept = (
            vars(observed) if isinstance(observed, Finding) else {"observed": str.__str__(observed)}
        )
        parts: dict[str, Any] = given | kept | {name: each for name, each in given.items() if each}
        told = " ".join([parts["observed"], *parts["details"]])
        parts["hint"] = _escape_quoted_newlines(parts["hint"], f"{parts['where']} {told}")
        named = mentions_all(told, parts["where"])
        pieces = (
            "" if named else f"{parts['where']}: ",
            parts["observed"],
            parts["expected"] and f", {parts['expected']}",
            f" ({'; '.join(parts['details'])})" if parts["details"] else "",
            parts["hint"] and f"; next: {parts['hint']}",
        )
        found = super().__new__(cls, "".join(pieces))
        vars(found).update(parts)
        return found

    def __str__(self) -> str:
        # So it stays whole as the text of an exception.
        return self


class PermanentFinding(Finding):
    """A finding that no waiting changes."""


class ProvisionalFinding(Finding):
    """A finding that holds only because its watch is not over: nothing else speaks against it."""


class FindingsMessage(str):  # noqa: SLOT000
    """Several findings as one text; the screen tells them one by one."""

    findings: Findings = ()
    consequence = ""
    since = ""

    def __str__(self) -> str:
        return self


class Wait(Protocol):
    """`rke2_acceptance.queries.polling.poll_until`, bound to the terminal's live line."""

    def __call__(
        self,
        observe: Callable[[], T],
        until: Callable[[T], bool],
        *,
        within: float,
        every: float,
        description: str,
        shared: str = "",
    ) -> T:
        """The first value for which `until` holds.

        What has the same `shared` name shares its time with the other gates of the phase: it
        began when the first of them began to wait.
        """
        ...


def combine_findings(findings: Iterable[str], inconclusive: Iterable[str]) -> Findings:
    """The findings; something unknown beside a known no changes nothing.

    Raises:
        InconclusiveError: nothing speaks against the claim, but something needed is not known.
    """
    findings, inconclusive = tuple(dict.fromkeys(findings)), tuple(dict.fromkeys(inconclusive))
    if inconclusive and not findings:
        raise InconclusiveError(format_findings(inconclusive))
    return findings


def check_all(*checks: Callable[[], Findings]) -> Findings:
    """The findings of all; a look that cannot decide does not hide what another one found.

    Raises:
        InconclusiveError: nothing was found, but a look could not decide.
    """
    found: list[str] = []
    unknown: list[str] = []
    for look in checks:
        try:
            found.extend(look())
        except InconclusiveError as undecided:
            unknown.append(str(undecided))
    return combine_findings(found, unknown)


def format_findings(findings: Iterable[str], consequence: str = "", since: str = "") -> str:
    """The findings as the text of an exception, behind what follows from them."""
    found = tuple(findings)
    inner = [each for each in found if isinstance(each, FindingsMessage)]
    text = "; ".join(filter(None, (*found, since)))
    told = FindingsMessage(f"{consequence}: {text}" if consequence else text)
    told.findings = tuple(part for each in found for part in getattr(each, "findings", (each,)))
    told.consequence = ": ".join(
        filter(None, dict.fromkeys([consequence, *(e.consequence for e in inner)]))
    )
    told.since = since or next((each.since for each in inner if each.since), "")
    return told


def require_no_findings(findings: Findings, consequence: str = "") -> None:
    """Nothing may speak against the claim.

    Raises:
        CheckFailedError: something does; it is told behind the consequence.
    """
    if findings:
        raise CheckFailedError(format_findings(findings, consequence))


def wait_for(check: Callable[[], Findings], wait: Wait, limits: Limits, description: str) -> None:
    """Look once; after a known no, look again until it settles or the VIP's limit is over.

    What could not be asked is not waited for: asking again does not make a host answer.

    Raises:
        CheckFailedError: the last look still found something.
        InconclusiveError: the last look could not decide.
    """
    if check():
        wait(
            lambda: format_findings(check()),
            not_,
            within=limits.vip_settle,
            every=limits.vip_poll,
            description=description,
        )
