"""Findings, which are the problems that a check reports. A check without findings passes."""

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
"""The messages that a check returns for the operator. An empty tuple means that it passed."""


def mentions_all(text: str, where: str) -> bool:
    """Return whether the text mentions every name in the comma-separated list `where`.

    A name that appears only as part of a path or of a longer name does not count.
    """
    names = filter(None, where.split(", "))
    return all(re.search(rf"(?<![\w/-]){re.escape(name)}(?![\w-])", text) for name in names)


def _escape_quoted_newlines(hint: str, observed: str) -> str:
    """Escape the newlines that a hint copies from observed text, such as an object's name.

    Every other newline in the hint starts its next step, which the operator may copy and run.
    """
    if "\n" not in hint:
        return hint
    hint_type = type(hint) if isinstance(hint, Diagnose | Fix) else str
    for quoted in set(re.findall(r"\S?(?:\n|\\n)+\w{0,3}", observed)):
        raw = quoted.replace("\\n", "\n")
        hint = hint.replace(raw, raw.replace("\n", "\\n"))
    return hint_type(hint)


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
    """A problem that makes a check fail or inconclusive.

    A finding is a string that contains the complete message. It also keeps the parts of the message
    as attributes, so that reports can lay them out.

    Attributes:
        observed: What was observed, for example `2 nodes hold the VIP 10.72.0.20`.
        where: The host or object, or a comma-separated list of them. The message starts with it
            unless `observed` or `details` already mention it.
        expected: What was expected. It follows `observed` after a comma, as in `expected 1`.
        hint: What to do next, with commands that can be copied whole. Wrap it in `Diagnose` if it
            only reads, or in `Fix` if it changes something.
        cause: A root cause that may affect several gates. Findings with an equal cause are reported
            once.
        details: Supporting information, one line per item.
        code: A `FindingCode` if the suite itself reacts to this finding, so that its behaviour
            does not depend on the wording. It is not part of the message.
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
        """Create a finding. If `observed` is a finding, the omitted parts are copied from it."""
        arguments = {
            "where": where,
            "expected": expected,
            "hint": hint,
            "cause": cause,
            "code": code,
            "details": tuple(details),
        }
        inherited = (
            vars(observed) if isinstance(observed, Finding) else {"observed": str.__str__(observed)}
        )
        parts: dict[str, Any] = (
            arguments | inherited | {name: value for name, value in arguments.items() if value}
        )
        observed_text = " ".join([parts["observed"], *parts["details"]])
        parts["hint"] = _escape_quoted_newlines(parts["hint"], f"{parts['where']} {observed_text}")
        mentions_location = mentions_all(observed_text, parts["where"])
        pieces = (
            "" if mentions_location else f"{parts['where']}: ",
            parts["observed"],
            parts["expected"] and f", {parts['expected']}",
            f" ({'; '.join(parts['details'])})" if parts["details"] else "",
            parts["hint"] and f"; next: {parts['hint']}",
        )
        finding = super().__new__(cls, "".join(pieces))
        vars(finding).update(parts)
        return finding

    def __str__(self) -> str:
        # Returning self preserves the attributes when the finding is the text of an exception.
        return self


class PermanentFinding(Finding):
    """A finding that cannot resolve by itself, so `check_eventually` does not wait for it."""


class ProvisionalFinding(Finding):
    """A finding that only says that a healthy state has not yet lasted long enough."""


class FindingsMessage(str):  # noqa: SLOT000
    """Several findings joined into one string, which the console can still list separately.

    Attributes:
        findings: The individual findings.
        consequence: What follows from the findings.
        since: How long and how often the check was retried.
    """

    findings: Findings = ()
    consequence = ""
    since = ""

    def __str__(self) -> str:
        return self


class Wait(Protocol):
    """The signature of `polling.poll_until` when it reports progress to the terminal."""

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
        """Call `observe` repeatedly, and return the first value for which `until` is true.

        Args:
            observe: Takes one sample.
            until: Returns whether a sample is acceptable.
            within: The timeout in seconds.
            every: The pause between samples in seconds.
            description: The awaited condition, for the terminal and for messages.
            shared: The name of a timeout that the gates of a phase share. It starts when the first
                of them begins to wait.

        Raises:
            CheckFailedError: The last sample was not acceptable.
            InconclusiveError: The last sample could not be taken.
        """
        ...


def combine_findings(findings: Iterable[str], inconclusive: Iterable[str]) -> Findings:
    """Return the findings without duplicates. A failure outranks an inconclusive result.

    Args:
        findings: The problems that were found.
        inconclusive: The reasons why parts of the check could not be evaluated.

    Raises:
        InconclusiveError: There are no findings, but part of the check was inconclusive.
    """
    findings, inconclusive = tuple(dict.fromkeys(findings)), tuple(dict.fromkeys(inconclusive))
    if inconclusive and not findings:
        raise InconclusiveError(format_findings(inconclusive))
    return findings


def check_all(*checks: Callable[[], Findings]) -> Findings:
    """Run all checks and return their combined findings.

    An inconclusive check does not hide the findings of the others.

    Raises:
        InconclusiveError: There are no findings, but at least one check was inconclusive.
    """
    findings: list[str] = []
    inconclusive: list[str] = []
    for check in checks:
        try:
            findings.extend(check())
        except InconclusiveError as error:
            inconclusive.append(str(error))
    return combine_findings(findings, inconclusive)


def format_findings(findings: Iterable[str], consequence: str = "", since: str = "") -> str:
    """Join findings into one `FindingsMessage` for use as the text of an exception.

    Args:
        findings: The findings. Nested messages are flattened.
        consequence: What follows from the findings. The message starts with it.
        since: How long and how often the check was retried. The message ends with it.
    """
    all_findings = tuple(findings)
    nested = [finding for finding in all_findings if isinstance(finding, FindingsMessage)]
    text = "; ".join(filter(None, (*all_findings, since)))
    message = FindingsMessage(f"{consequence}: {text}" if consequence else text)
    message.findings = tuple(
        part for finding in all_findings for part in getattr(finding, "findings", (finding,))
    )
    message.consequence = ": ".join(
        filter(
            None,
            dict.fromkeys(
                [consequence, *(nested_message.consequence for nested_message in nested)]
            ),
        )
    )
    message.since = since or next((finding.since for finding in nested if finding.since), "")
    return message


def require_no_findings(findings: Findings, consequence: str = "") -> None:
    """Fail if there are any findings.

    Args:
        findings: The result of a check.
        consequence: What follows from a failure. The message starts with it.

    Raises:
        CheckFailedError: There is at least one finding.
    """
    if findings:
        raise CheckFailedError(format_findings(findings, consequence))


def wait_for(check: Callable[[], Findings], wait: Wait, limits: Limits, description: str) -> None:
    """Run a check and, if it fails, retry it until it passes or `limits.vip_settle` expires.

    If the first attempt is inconclusive, it is not retried, because retrying does not make an
    unreachable host respond.

    Args:
        check: Returns the current findings.
        wait: Polls and shows progress on the terminal.
        limits: Provides the timeout and the polling interval.
        description: The awaited condition, for the terminal and for messages.

    Raises:
        CheckFailedError: The last attempt still had findings.
        InconclusiveError: The first or the last attempt was inconclusive.
    """
    if check():
        wait(
            lambda: format_findings(check()),
            not_,
            within=limits.vip_settle,
            every=limits.vip_poll,
            description=description,
        )
