"""Runs the built-in health checks as a gate of a roll, and decides which failures stop it."""

import shlex
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from rke2_acceptance.cluster.inventory.health_checks import CHECKS, explain_left_out, find_check
from rke2_acceptance.cluster.queries.context import WARNINGS, node_cause
from rke2_acceptance.cluster.queries.finding_catalog import (
    list_further_steps,
    list_shown_repair_steps,
)
from rke2_acceptance.cluster.queries.findings import (
    Diagnose,
    Finding,
    Findings,
    Hint,
    Level,
    PermanentFinding,
    ProvisionalFinding,
    Urgency,
    check_all,
    combine_findings,
    require_no_findings,
)
from rke2_acceptance.cluster.queries.kube.nodes import Nodes
from rke2_acceptance.cluster.queries.kube.workloads import HELM_JOB_PREFIX
from rke2_acceptance.common.findings.catalog import has_policy
from rke2_acceptance.common.findings.catalog.policy import Policy
from rke2_acceptance.common.workstation.installation import COMMAND_NAME
from rke2_acceptance.components.etcd.status import EtcdStatus, list_etcd_versions
from rke2_acceptance.components.nodes.pins import format_pin_line
from rke2_acceptance.drills.locks import DrillLocks
from rke2_acceptance.operations.disruption.acceptances import find_acceptance
from rke2_acceptance.operations.health.registry import HOST_CHECKS
from rke2_acceptance.operations.roll_checks.disruption import may_be_broken
from rke2_acceptance.operations.roll_checks.maintenance import is_repaired
from rke2_acceptance.operations.roll_checks.new_failures import (
    CounterWatch,
    find_gate_acceptance,
    is_ended_by_upgrade,
    is_left_to_configuration_gate,
    is_left_to_rejoin_gate,
    is_left_to_workload_gates,
    is_yet_to_be_repaired,
)
from rke2_acceptance.operations.roll_checks.next_node import list_hosts_to_check
from rke2_acceptance.procedures.rolls.rules import format_skip_option
from rke2_acceptance.records.report.findings import split_accept_options
from rke2_acceptance.records.report.problems import group_by_cause
lazy from rke2_acceptance.operations.roll_checks.context import RollContext
lazy from rke2_acceptance.records.report.problems import Problem

_ALL_CHECKS: Final = tuple(check.id for check in CHECKS)
_MAX_DETAILS: Final = 4
_NEVER_ACCEPTED: Final = (
    "lost quorum and etcd alarms cannot be accepted or waived, so repair etcd first"
)
_NOT_CHECKED: Final = (
    "a check could not run, so repair the cause first; docs/upgrades.md says how to go on without"
    " that check"
)


def require_health_before(roll: RollContext) -> None:
    """Raise unless no undo is open, and every failure is accepted or is what the roll repairs."""
    state = roll.state
    failures = _select_failures(
        roll, _ALL_CHECKS, roll.check_health(*_ALL_CHECKS, excuse_roll=not roll.is_opening)
    )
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
        if _is_never_accepted(finding)
        or not (is_repaired(finding, state) or is_ended_by_upgrade(finding, roll))
    ]
    require_no_findings(
        check_all(
            lambda: _check_no_open_undo(roll),
            lambda: _report(blocking),
        )
    )


def require_healthy_between_nodes(roll: RollContext) -> None:
    """Wait until the cluster, its servers, the last node and the next one have no new failure.

    A node that is about to be repaired may have broken anything in the cluster, even the API, so
    then only the other hosts are asked.
    """
    check_ids = HOST_CHECKS if may_be_broken(roll) else _ALL_CHECKS
    _wait_for_health(roll, _NewFailures(check_ids, list_hosts_to_check(roll)))


def require_healthy_node(roll: RollContext) -> None:
    """Wait until the changed node's own host has no new failure. `next` checks the cluster."""
    _wait_for_health(roll, _NewFailures(HOST_CHECKS, {roll.node.name}, excuse_roll=False))


def require_no_new_failures(roll: RollContext) -> None:
    """Wait until the cluster and all nodes have no new failure, or else raise."""
    _wait_for_health(roll, _NewFailures(_ALL_CHECKS, None))
    _note_outdated_pins(roll)


def _wait_for_health(roll: RollContext, check: _NewFailures) -> None:
    """Repeat the check within the step's timeout, and raise unless it passes."""
    is_node_step = roll.check.startswith("node.")
    within = roll.limits.roll_node if is_node_step else roll.limits.roll_recovery
    roll.require_eventually(check, description="health has no new failure", within=within)


@dataclass
class _NewFailures:
    """A check for the failures that `before` did not pass with, and that the roll does not explain.

    Attributes:
        hosts: The nodes on which the checks of single nodes run, or None for all.
    """

    check_ids: Sequence[str]
    hosts: Collection[str] | None
    excuse_roll: bool = True
    _failing_ids: Sequence[str] = ()
    _counters: CounterWatch = field(default_factory=CounterWatch)

    def __call__(self, roll: RollContext) -> Findings:
        """Return a finding for each cause. While some checks fail, only those are repeated."""
        new = self._find(roll, self._failing_ids) if self._failing_ids else []
        new = new or self._find(roll, self.check_ids)
        failing = {finding.check for finding in new}
        self._failing_ids = [check_id for check_id in self.check_ids if check_id in failing]
        findings = _report(new)
        if all(has_policy(finding.code, Policy.COUNTER) for finding in new):
            return tuple(map(ProvisionalFinding, findings))
        return tuple(map(PermanentFinding, findings)) if all(map(_is_lasting, new)) else findings

    def _find(self, roll: RollContext, check_ids: Sequence[str]) -> list[Finding]:
        """Run these health checks, and return their findings that stop the roll."""
        findings = roll.check_health(
            *check_ids, hosts=self.hosts, excuse_roll=self.excuse_roll, after_change=True
        )
        before = roll.state.facts.get("health", {})
        known_ids = set(before.get("failures", ()))
        # A whole check that was accepted in `before` is not accepted for what it has found since.
        accepted = {
            name: reason
            for name, reason in roll.state.accepted.items()
            if "=" in name or name not in before.get("acceptances", ())
        }
        failures = [
            finding
            for finding in _select_failures(roll, check_ids, findings)
            if finding.id not in known_ids
            if _is_never_accepted(finding) or not is_yet_to_be_repaired(finding, roll)
        ]
        new = []
        for finding in _drop_accepted(roll, failures, accepted):
            if reason := self._explain(finding, roll):
                roll.warn(f"{finding.code}: {finding.headline} ({reason})")
            else:
                new.append(finding)
        return new

    def _explain(self, finding: Finding, roll: RollContext) -> str:
        """Return why a new failure is only a warning, or "" if it stops the roll."""
        if reason := find_gate_acceptance(finding, roll.state.accepted):
            return f"accepted: {reason}"
        if is_left_to_workload_gates(finding, roll):
            return "only pods that the roll has lost stop it"
        is_counter = has_policy(finding.code, Policy.COUNTER)
        if is_counter and self._counters.has_stopped_rising(finding, roll):
            return "the count has stopped rising"
        return ""


def _is_never_accepted(finding: Finding) -> bool:
    """Return whether the finding stops a roll whatever was accepted or waived."""
    return has_policy(finding.code, Policy.NEVER_ACCEPTED)


def _is_lasting(finding: Finding) -> bool:
    """Return whether waiting is pointless: it renews no certificate and makes no backup."""
    is_risk = finding.level is Level.FAIL and finding.urgency is Urgency.AT_RISK
    return is_risk and not has_policy(finding.code, Policy.SETTLES)


def _select_failures(
    roll: RollContext, check_ids: Sequence[str], findings: Sequence[Finding]
) -> list[Finding]:
    """Record the outcome of these checks, and return their failures and UNKNOWN findings.

    A waiver covers a finding here too, unless it is one that can never be accepted.
    """
    reasons = {check_id: explain_left_out(roll.cluster, check_id) for check_id in check_ids}
    left_out = {
        key: why for key, why in reasons.items() if why and not roll.cluster.discovery_errors
    }
    roll.facts["health_checks"] = [key for key in reasons if key not in left_out]
    roll.facts["health_left_out"] = left_out
    roll.facts["health_findings"] = [f"{f.level} {f.code} {f.headline}" for f in findings]
    return [
        finding.copy_with(level=Level.FAIL) if finding.waived else finding
        for finding in findings
        if finding.level is not Level.WARN or _is_never_accepted(finding)
        if not (
            is_left_to_configuration_gate(finding, roll) or is_left_to_rejoin_gate(finding, roll)
        )
    ]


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
    if _is_never_accepted(finding):
        return None
    check = find_check(finding.check)
    names = [finding.code, *((check.id, check.name) if check else ())]
    if finding.level is Level.UNKNOWN:
        # Accepting what a check finds does not accept that it cannot run.
        accepted = {
            entry: reason
            for entry, reason in accepted.items()
            if "=" in entry or entry == finding.code
        }
    reason = find_acceptance(accepted, names, [finding.where])
    if reason is None and finding.code == "H19.release":
        # Such a chart was reported as `H19.failed`, by its own name, before this code existed.
        chart = finding.where.replace(f"/{HELM_JOB_PREFIX}", "/", 1)
        return find_acceptance(accepted, [*names, "H19.failed"], [chart])
    return reason


def _report(findings: Sequence[Finding]) -> Findings:
    """Return one finding for each cause, or raise `InconclusiveError` if none is a failure."""
    # Without a healthy etcd, most checks cannot run, and accepting that would not help.
    is_etcd_broken = any(_is_never_accepted(finding) for finding in findings)
    causes = group_by_cause(findings)
    # The problems with one code share a card, which has room for only a few lines of options.
    by_code: dict[str, list[Finding]] = {}
    for cause in causes:
        by_code.setdefault(cause.main.code, []).extend((*cause.findings, *cause.symptoms))
    offers = {
        code: _NEVER_ACCEPTED if is_etcd_broken else _offer_acceptance(members)
        for code, members in by_code.items()
    }
    problems = tuple(_describe_problem(cause, offers.pop(cause.main.code, "")) for cause in causes)
    # Beside a failure, what is UNKNOWN is listed too, so that one run shows all that is in the way.
    if any(finding.level is Level.FAIL for finding in findings):
        return problems
    return combine_findings((), problems)


def _describe_problem(problem: Problem, advice: str) -> Finding:
    """Return a gate's finding with the problem's steps, followed by the advice on accepting it."""
    main, members = problem.main, [*problem.findings, *problem.symptoms]
    details = [*main.details, *(f"{other.code}: {other.headline}" for other in members[1:])]
    if details[_MAX_DETAILS + 1 :]:
        details[_MAX_DETAILS:] = [f"and {len(details) - _MAX_DETAILS} more"]
    if main.cause == node_cause(main.where):
        advice = f"to go on without this node, add {format_skip_option(main.where)}\n{advice}"
    diagnose = (*main.diagnose, *list_further_steps(main))
    fix = list_shown_repair_steps(main)
    finding = Finding(
        f"{main.code}: {main.headline}",
        where=main.where,
        details=details,
        code=main.code,
        cause=main.cause,
        subjects=main.subjects,
        remaining={
            f"{member.where}: {unit}": count
            for member in members
            for unit, count in member.remaining
        },
    )
    check = f"to run only this check: `{COMMAND_NAME} health {main.check}`"
    hint = Hint("\n".join((*diagnose, *fix, check, *advice.splitlines())))
    return finding.copy_with(hint=hint, diagnose=diagnose, fix=fix)


def _offer_acceptance(findings: Sequence[Finding]) -> str:
    """Return the lines with the options that accept a problem's failures."""
    # Accepting only the failures would lead to the next stop, at the checks that could not run.
    if any(finding.level is Level.UNKNOWN for finding in findings):
        return _NOT_CHECKED
    options = split_accept_options(list(dict.fromkeys(map(_format_option, findings))))
    return "\n".join(
        f"{'and also' if index else 'to accept it for this roll, add'} {' '.join(group)}"
        for index, group in enumerate(options)
    )


def _format_option(finding: Finding) -> str:
    """Return the option that accepts exactly this finding."""
    check = find_check(finding.check)
    has_code = check and finding.code in check.codes
    # The option allows no spaces in an object's name, but `?` matches any character.
    subject = finding.where.replace(" ", "?") or "*"
    name = f"{finding.code if has_code else finding.check}={subject}"
    return f"--accept={shlex.quote(f'{name}: REASON')}"


def _check_no_open_undo(roll: RollContext) -> Findings:
    """Return a finding for each open undo or restore in this log, and for any run's latch."""
    hint = Diagnose(f"{COMMAND_NAME} log status")
    findings = [
        Finding(f"the undo {undo.gate} is still open", details=[undo.summary], hint=hint)
        for undo in roll.list_open_undos()
    ]
    if restore_id := roll.get_open_restore():
        observed = f"the restore {restore_id} is still open, or its end could not be confirmed"
        findings.append(Finding(observed, hint=Diagnose(f"{COMMAND_NAME} restore status")))
    locks = DrillLocks(roll.cluster, roll.client, {})
    if not findings and "latch" in locks.list_flags():
        findings.append(locks.describe_latch())
    return tuple(findings)


def _note_outdated_pins(roll: RollContext) -> None:
    """Advise updating the inventory if health would now fail because of its versions."""
    nodes = roll.query(Nodes).via_api().nodes
    registered = [node for node in nodes if node.name not in roll.state.skipped]
    running = {"rke2": registered[0].kubelet, "kubernetes": registered[0].kubelet.partition("+")[0]}
    pins = roll.cluster.versions
    changes = [
        format_pin_line(key, version)
        for key, version in running.items()
        if pins.get(key, version).removeprefix("v") != version.removeprefix("v")
    ]
    if not changes:
        return
    reminder = ""
    if "etcd" in pins:
        members = list_etcd_versions(roll.query(EtcdStatus).via_all_servers())
        versions = {version for _, version in members}
        if len(versions) != 1:
            reminder = " Compare `etcd` too."
        elif versions != {pins["etcd"].removeprefix("v")}:
            changes.append(format_pin_line("etcd", versions.pop()))
    roll.note(
        "The health check H15 and the gates will fail until you edit `versions` in "
        f"{roll.cluster.source.name}: set {', '.join(changes)}.{reminder}"
    )
