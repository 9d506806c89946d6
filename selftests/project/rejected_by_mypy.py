"""Mistakes that would silently drop the declarations of a `Fix`, and that mypy must reject.

Nothing runs this file. mypy checks it with the package, and in strict mode it reports a
`type: ignore` that is not needed. So `make types` fails if one of these lines is ever accepted.
"""

from rke2_acceptance.cluster.queries.assertions import explain_failure
from rke2_acceptance.cluster.queries.findings import (
    Finding,
    Findings,
    Fix,
    combine_findings,
    reword,
)


def lose_declarations(fix: Fix, finding: Finding) -> None:
    Finding("x", hint=f"on a: {fix}")  # type: ignore[arg-type]
    Finding("x", hint=fix + ".")  # type: ignore[arg-type]
    Finding("x", hint="; ".join(finding.fix))  # type: ignore[arg-type]
    Finding("x", fix=[fix.replace("a", "b")])  # type: ignore[list-item]
    finding.copy_with(hint=finding.hint.strip())  # type: ignore[arg-type]
    finding.copy_with(fix=(f"on a: {fix}",))  # type: ignore[arg-type]
    explain_failure("a", f"on a: {fix}")  # type: ignore[arg-type]
    combine_findings([f"on a: {finding}"], [])  # type: ignore[list-item]


def lose_parts(finding: Finding) -> Findings:
    return (f"on a: {finding}",)  # type: ignore[return-value]


def keep_declarations(fix: Fix, finding: Finding) -> Findings:
    return (
        Finding("x", fix=[reword(fix, f"on a: {fix}")]),
        finding.copy_with(hint=reword(finding.hint, finding.hint.strip())),
    )
