"""Formats the notes that a run shows in addition to its verdicts.

A report consists of a headline, what was observed, and what to do next. Each note is one line.
"""

from collections.abc import Sequence
from typing import Final, Self

from rke2_acceptance.cluster.queries.findings import (
    NO_HINT,
    Finding,
    Hint,
    get_hint_label,
    split_into_findings,
)

OBSERVED_LABEL: Final = "observed"


class LabeledNote(str):  # noqa: SLOT000
    """A note that belongs to the headline before it. As a string, it reads `label: text`.

    Attributes:
        label: `observed`, or the label of a hint.
        text: The note without its label.
    """

    label: str
    text: str

    def __new__(cls, label: str, text: str) -> Self:
        """Return a note that keeps its label and its text as separate attributes."""
        note = super().__new__(cls, f"{label}: {text}")
        note.label, note.text = label, text
        return note


def summarize_finding(finding: Finding) -> str:
    """Return a finding's location, observation and expectation, without its details and hint."""
    return Finding(finding.observed, where=finding.where, expected=finding.expected)


def format_cause_lines(*causes: object) -> list[str]:
    """Return one line for the summary of each finding in the causes, and one for each detail."""
    return [
        line
        for finding in split_into_findings(*causes)
        for line in (summarize_finding(finding), *finding.details)
    ]


def format_notes(
    headline: str, *causes: object, hint: Hint | Sequence[Hint] = NO_HINT
) -> list[str]:
    """Return the notes that report a problem: the headline, the observations and the hints.

    Args:
        headline: The first note.
        causes: Messages or exceptions that describe the problem.
        hint: One or more hints, which follow those of the causes. Repeated lines are dropped.
    """
    observations = [LabeledNote(OBSERVED_LABEL, line) for line in format_cause_lines(*causes)]
    hints = [finding.hint for finding in split_into_findings(*causes)]
    hints += [hint] if isinstance(hint, str) else hint
    steps: dict[str, LabeledNote] = {}
    for text in hints:
        for step in filter(None, text.split("\n")):
            steps.setdefault(step, LabeledNote(get_hint_label(text), step))
    return [headline, *observations, *steps.values()]
