"""Runs the built-in health checks as a gate of a roll, and decides which failures stop it."""

from __future__ import annotations

import shlex
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from rke2_acceptance.drills.locks import DrillLocks
from rke2_acceptance.health.rolls import CHART_INSTALLER_PREFIX
from rke2_acceptance.inventory.health_checks import CHECKS, explain_left_out, find_check
from rke2_acceptance.inventory.installation import COMMAND
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.context import WARNINGS
from rke2_acceptance.queries.findings import (
    Diagnose,
    Finding,
    Findings,
    Level,
    PermanentFinding,
    Urgency,
    check_all,
    combine_findings,
    require_no_findings,
)
from rke2_acceptance.queries.kube.nodes import Nodes
from rke2_acceptance.queries.polling import WaitPolicy, check_eventually
from rke2_acceptance.report.health.cards import group_by_cause
from rke2_acceptance.rolls.checks.context import find_acceptance
from rke2_acceptance.rolls.checks.maintenance import is_repaired
from rke2_acceptance.rolls.events import RollKind

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from rke2_acceptance.report.health.cards import Problem
    from rke2_acceptance.rolls.checks.context import RollContext

_MIXED_VERSIONS: Final = frozenset({"H15.mixed", "H15.binary"})
_NEVER_ACCEPTED: Final = frozenset(
    {"H7.nospace", "H7.alarm", "H8.alarm", "H10.alarm", "H10.quorum"}
)
_MAX_DETAILS: Final = 4


def require_health_before(roll: RollContext) -> None:
    """Raise unless no undo is open, and every failure is accepted or is what the roll repairs."""
    state = roll.state
    failures = _run_health_checks(roll, excuse_roll=not roll.is_opening)
    unaccepted = _drop_accepted(roll, failures, state.accepted)
    # What the roll itself has broken must not be excused by an acceptance from before it began.
    earlier = state.facts.get("health", {}) if state.has_started else {}
    added = {
        name: reason
        for name, reason in state.accepted.items()
        if name not in earlier.get("acceptances", ())
    }
    added_ids = [finding.id for finding in failures if _find_acceptance(finding, added)]
    accepted_ids = list(dict.fromkeys([*earlier.get("failures", ()), *added_ids]))
    roll.saved["health"] = {"failures": accepted_ids, "acceptances": list(state.accepted)}
    blocking = [
        finding
        for finding in unaccepted
        if finding.code in _NEVER_ACCEPTED
        or not (is_repaired(finding, state) or _is_ended_by_upgrade(finding, roll))
    ]
    require_no_findings(
        check_all(
            lambda: _check_no_open_undo(roll),
            lambda: _report(blocking),
        )
    )


def require_no_new_failures(roll: RollContext) -> None:
    """Wait until health has only the failures with which `before` passed, or else raise.

    A whole check that was accepted in `before` is not accepted for what it has found since.
    """
    before = roll.state.facts.get("health", {})
    accepted = {
        name: reason
        for name, reason in roll.state.accepted.items()
        if "=" in name or name not in before.get("acceptances", ())
    }

    def check() -> Findings:
        failures = _run_health_checks(roll, excuse_roll=False)
        new = [finding for finding in failures if finding.id not in before.get("failures", ())]
        new = _drop_accepted(roll, new, accepted)
        findings = _report(new)
        # Waiting does not renew a certificate or make a backup.
        is_permanent = all(finding.urgency is Urgency.AT_RISK for finding in new)
        return tuple(map(PermanentFinding, findings)) if is_permanent else findings

    policy = WaitPolicy("roll", roll.limits.roll_recovery, roll.limits.roll_poll)
    findings = check_eventually(check, roll.wait, policy, "health has no new failure")
    require_no_findings(findings)
    _note_outdated_pins(roll)


def _run_health_checks(roll: RollContext, *, excuse_roll: bool) -> list[Finding]:
    """Run all checks that apply, record the outcome, and return the failures and UNKNOWN findings.

    A waiver lets a health run pass, but it does not accept the failure for a roll.
    """
    reasons = {check.id: explain_left_out(roll.cluster, check.id) for check in CHECKS}
    left_out = {
        key: why for key, why in reasons.items() if why and not roll.cluster.discovery_errors
    }
    findings = roll.check_health(*reasons, excuse_roll=excuse_roll)
    roll.facts["health_checks"] = [key for key in reasons if key not in left_out]
    roll.facts["health_left_out"] = left_out
    roll.facts["health_findings"] = [f"{f.level} {f.code} {f.headline}" for f in findings]
    return [
        finding.copy_with(level=Level.FAIL) if finding.waived else finding
        for finding in findings
        if finding.level is not Level.WARN or finding.code in _NEVER_ACCEPTED
    ]


def _is_ended_by_upgrade(finding: Finding, roll: RollContext) -> bool:
    """Return whether the roll is an upgrade, and the finding comes from mixed versions."""
    if roll.state.kind is not RollKind.UPGRADE:
        return False
    if finding.check in {"H17", "H19"} and finding.where.startswith(CHART_INSTALLER_PREFIX):
        # RKE2's charts cannot be installed for as long as a server has the old version.
        with suppress(InconclusiveError):
            nodes = roll.query(Nodes).via_api().nodes
            servers = {node.name for node in roll.cluster.control_planes}
            return len({node.kubelet for node in nodes if node.name in servers}) > 1
    return finding.code in _MIXED_VERSIONS


def _drop_accepted(
    roll: RollContext, findings: Iterable[Finding], accepted: Mapping[str, str]
) -> list[Finding]:
    """Return the findings that were not accepted, and record the others as warnings."""
    roll.facts[WARNINGS] = []
    remaining = []
    for finding in findings:
        if reason := _find_acceptance(finding, accepted):
            roll.warn(f"accepted ({reason}): {finding.code}: {finding.headline}")
        else:
            remaining.append(finding)
    return remaining


def _find_acceptance(finding: Finding, accepted: Mapping[str, str]) -> str | None:
    """Return the reason of an acceptance, by `NAME` or `NAME=OBJECT`, that covers the finding."""
    if finding.code in _NEVER_ACCEPTED:
        return None
    check = find_check(finding.check)
    names = [finding.code, *((check.id, check.name) if check else ())]
    return find_acceptance(accepted, names, [finding.where])


def _report(findings: Sequence[Finding]) -> Findings:
    """Return one finding for each cause, or raise `InconclusiveError` if none is a failure."""
    problems = tuple(map(_describe_problem, group_by_cause(findings)))
    # Beside a failure, what is UNKNOWN is listed too, so that one run shows all that is in the way.
    if any(finding.level is Level.FAIL for finding in findings):
        return problems
    return combine_findings((), problems)


def _describe_problem(problem: Problem) -> Finding:
    """Return a gate's finding with the problem's advice and the options that would accept it."""
    main, members = problem.main, [*problem.findings, *problem.symptoms]
    details = [*main.details, *(f"{other.code}: {other.headline}" for other in members[1:])]
    if details[_MAX_DETAILS + 1 :]:
        details[_MAX_DETAILS:] = [f"and {len(details) - _MAX_DETAILS} more"]
    if any(finding.code in _NEVER_ACCEPTED for finding in members):
        advice = "lost quorum and etcd alarms cannot be accepted or waived, so repair etcd first"
    else:
        options = " ".join(dict.fromkeys(map(_format_option, members)))
        advice = f"to accept it for this roll, add {options}"
    return Finding(
        f"{main.code}: {main.headline}",
        where=main.where,
        details=details,
        hint="\n".join((*main.diagnose, *main.fix, advice)),
        cause=main.cause,
    )


def _format_option(finding: Finding) -> str:
    """Return the option that accepts exactly this finding."""
    check = find_check(finding.check)
    has_code = check and finding.code in {*check.codes, f"{check.id}.unknown"}
    # The option allows no spaces in an object's name, but `?` matches any character.
    subject = finding.where.replace(" ", "?") or "*"
    name = f"{finding.code if has_code else finding.check}={subject}"
    return f"--accept={shlex.quote(f'{name}: REASON')}"


def _check_no_open_undo(roll: RollContext) -> Findings:
    """Return a finding for each open undo in this log, and for the latch that any run may set."""
    hint = Diagnose(f"{COMMAND.log} status")
    findings = [
        Finding(f"the undo {undo.gate} is still open", details=[undo.summary], hint=hint)
        for undo in roll.list_open_undos()
    ]
    locks = DrillLocks(roll.cluster, roll.client, {})
    if not findings and "latch" in locks.list_flags():
        findings.append(locks.describe_latch())
    return tuple(findings)


def _note_outdated_pins(roll: RollContext) -> None:
    """Advise updating the inventory if health would now fail because of its versions."""
    registered = roll.query(Nodes).via_api().nodes
    running = {"rke2": registered[0].kubelet, "kubernetes": registered[0].kubelet.partition("+")[0]}
    pins = roll.cluster.versions
    changes = [
        f"`versions: {key}` to {version}"
        for key, version in running.items()
        if pins.get(key, version).removeprefix("v") != version.removeprefix("v")
    ]
    if changes:
        etcd = " Compare `versions: etcd` too." if "etcd" in pins else ""
        roll.note(
            f"The health check H15 will fail until you update {roll.cluster.source.name}: "
            f"change {' and '.join(changes)}.{etcd}"
        )
