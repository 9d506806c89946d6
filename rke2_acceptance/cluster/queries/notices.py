"""The steps that the suite adds to a repair, which rules recognize by their kind."""

from rke2_acceptance.cluster.queries.findings import Fix
from rke2_acceptance.common.findings.repairs import Effect, Notice


def build_notice(notice: Notice, text: str, effect: Effect = Effect.HARMLESS) -> Fix:
    """Return a step that the suite adds to a repair."""
    step = Fix(text, effect)
    step.notice = notice
    return step
