"""What a run tells beside its verdicts: a headline, what is seen, what to do; a note a line."""

from __future__ import annotations

from rke2_acceptance.queries.findings import Finding


def split_into_findings(*causes: object) -> list[Finding]:
    """The findings of these texts and errors, one by one."""
    texts = map(str, causes)
    return [Finding(each) for text in texts for each in getattr(text, "findings", [text]) if each]


def summarize_finding(finding: Finding) -> str:
    """Where, what is seen and what is right: without details and advice."""
    return Finding(finding.observed, where=finding.where, expected=finding.expected)


def format_cause_lines(*causes: object) -> list[str]:
    """What each of them has seen, and its details, a line each."""
    return [
        row
        for each in split_into_findings(*causes)
        for row in (summarize_finding(each), *each.details)
    ]


def format_notes(headline: str, *causes: object, hint: str = "") -> list[str]:
    """The notes that tell it; what its causes advise comes before `hint`."""
    seen = [f"seen: {row}" for row in format_cause_lines(*causes)]
    steps = "\n".join([*(each.hint for each in split_into_findings(*causes)), hint]).split("\n")
    return [headline, *seen, *(f"look: {step}" for step in dict.fromkeys(steps) if step)]
