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


def noted(headline: str, *causes: object, look: str = "") -> list[str]:
    """The notes that tell it; what its causes advise comes before `look`."""
    found = parts(*causes)
    seen = [f"seen: {row}" for each in found for row in (in_short(each), *each.rows)]
    steps = "\n".join([*(each.look for each in found), look]).split("\n")
    return [headline, *seen, *(f"look: {step}" for step in dict.fromkeys(steps) if step)]
