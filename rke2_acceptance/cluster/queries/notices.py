"""The steps that the suite adds to a repair."""

from rke2_acceptance.cluster.queries.findings import Finding, Fix, reword
from rke2_acceptance.common.findings.repairs import Effect, Notice


def build_notice(notice: Notice, text: str, effect: Effect = Effect.HARMLESS) -> Fix:
    """Return a step that the suite adds to a repair."""
    step = Fix(text, effect)
    step.notice = notice
    return step


def add_alternative(finding: Finding, step: str) -> Finding:
    """Return the finding with a last step that changes nothing, such as an option to go on."""
    if finding.fix:
        return finding.copy_with(fix=(*finding.fix, Fix(step, Effect.HARMLESS)))
    return finding.copy_with(hint=reword(finding.hint, f"{finding.hint}\n{step}".lstrip()))
