"""What a run tells beside its verdicts: a headline, what is seen, what to do; a note a line."""

from __future__ import annotations

from rke2_acceptance.asking.findings import Finding


def parts(*causes: object) -> list[Finding]:
    """The findings of these texts and errors, one by one."""
    texts = map(str, causes)
    return [Finding(each) for text in texts for each in getattr(text, "findings", [text]) if each]


def in_short(found: Finding) -> str:
    """Where, what is seen and what is right: without details and advice."""
    return Finding(found.seen, where=found.where, right=found.right)


def rows_of(*causes: object) -> list[str]:
    """What each of them has seen, and its details, a line each."""
    return [row for each in parts(*causes) for row in (in_short(each), *each.rows)]


def noted(headline: str, *causes: object, look: str = "") -> list[str]:
    """The notes that tell it; what its causes advise comes before `look`."""
    seen = [f"seen: {row}" for row in rows_of(*causes)]
    steps = "\n".join([*(each.look for each in parts(*causes)), look]).split("\n")
    return [headline, *seen, *(f"look: {step}" for step in dict.fromkeys(steps) if step)]
