"""The effects of a repair's steps, in the form in which the log stores them beside the steps.

A view of the log hides a stored step by its effects. `changes-etcd` covers every change of a
Kubernetes object, so steps that change etcd's members or database also declare
`changes-etcd-itself`.

A finding's `effects` lists the effects of each line of its hint, and a health finding or an
explanation has it for each step of `fix`. An explanation whose `fix` joins two steps also has them
apart, in `steps`. The fact `remark_effects` lists the effects of each hint in a gate's `remarks`.
"""

from collections.abc import Iterable, Mapping
from typing import Any, Final

from rke2_acceptance.cluster.queries.context import WARNINGS
from rke2_acceptance.cluster.queries.finding_catalog import list_repair_steps
from rke2_acceptance.cluster.queries.findings import Finding, as_fix

EFFECTS: Final = "effects"
"""The key with the names of each step's effects, in order. Releases up to 0.10 did not log it."""
WARNING_EFFECTS: Final = "remark_effects"
"""The key in a gate's `facts` with the names of the effects of each warning's hint, in order."""
AWAITS: Final = "awaits "
"""Among a notice's effects, this precedes the id of the finding whose card has to come first."""


def serialize_effects(steps: Iterable[str]) -> list[list[str]]:
    """Return the names of each step's effects. The list of a step that declares none is empty."""
    return [
        sorted(map(str, step.effects)) + ([AWAITS + step.awaits] if step.awaits else [])
        for step in map(as_fix, steps)
    ]


def serialize_warnings(facts: Mapping[str, Any]) -> dict[str, Any]:
    """Return a gate's facts with its warnings as plain text, and the effects of their hints."""
    warnings = facts.get(WARNINGS)
    if not isinstance(warnings, list) or not any(isinstance(item, Finding) for item in warnings):
        return dict(facts)
    texts = [str.__str__(item) if isinstance(item, Finding) else item for item in warnings]
    effects = list(map(_list_warning_effects, warnings))
    if all(names is None for names in effects):
        return {**facts, WARNINGS: texts}
    return {**facts, WARNINGS: texts, WARNING_EFFECTS: effects}


def _list_warning_effects(warning: object) -> list[str] | None:
    """Return the effects of all steps of a warning's hint, or None if it has no known hint."""
    if not (isinstance(warning, Finding) and warning.hint):
        return None
    return sorted({name for names in serialize_hint_effects(warning) for name in names or ()})


def serialize_hint_effects(finding: Finding) -> list[list[str] | None]:
    """Return the effects of each line of a finding's hint, or None if it is no part of a repair."""
    steps = list_repair_steps(finding) if finding.fix else ()
    by_line = {
        line: effects
        for step, effects in zip(steps, serialize_effects(steps), strict=True)
        for line in filter(None, step.split("\n"))
    }
    lines = finding.hint.split("\n") if finding.hint else []
    if by_line.keys() <= set(lines):
        return list(map(by_line.get, lines))
    # The hint has escaped a newline that it quotes, so its lines differ from those of the steps.
    all_effects = sorted({name for effects in by_line.values() for name in effects})
    return [all_effects for _ in lines]
