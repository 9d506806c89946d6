"""Tells from the findings of repeated checks whether what they wait for is advancing."""

from collections.abc import Sequence
from dataclasses import dataclass, field

from rke2_acceptance.cluster.queries.findings import Finding


@dataclass
class ProgressDetector:
    """Compares each sample of one wait with the best that the wait has seen.

    A sample is progress if it has fewer findings than any before it, or if a count in a finding's
    `remaining` is lower than ever before. A state that flaps only returns to where it has been, and
    the wording of a finding is ignored, so neither flapping nor ageing is progress.
    """

    _fewest_findings: int | None = None
    _lowest_counts: dict[tuple[str, str], int] = field(default_factory=dict)

    def has_advanced(self, findings: Sequence[str]) -> bool:
        """Remember a conclusive sample, and return whether it is progress."""
        has_advanced = self._fewest_findings is not None and len(findings) < self._fewest_findings
        if has_advanced or self._fewest_findings is None:
            self._fewest_findings = len(findings)
        for key, count in _sum_remaining(findings).items():
            if count < self._lowest_counts.setdefault(key, count):
                self._lowest_counts[key] = count
                has_advanced = True
        return has_advanced


def _sum_remaining(findings: Sequence[str]) -> dict[tuple[str, str], int]:
    """Return how much is left to do, by the place of a finding and by what is counted."""
    counts: dict[tuple[str, str], int] = {}
    for finding in findings:
        if isinstance(finding, Finding):
            for unit, count in finding.remaining:
                key = (finding.where, unit)
                counts[key] = counts.get(key, 0) + count
    return counts
