"""Runs the built-in health checks as a gate of a roll, and decides which failures stop it."""

from __future__ import annotations

import dataclasses
import runpy
import shlex
from contextlib import suppress
from datetime import UTC, datetime
from fnmatch import fnmatchcase
from functools import cache
from typing import TYPE_CHECKING, Any, Final

import msgspec
from msgspec.structs import replace

from rke2_acceptance.applylog.active_drills import find_running_drills
from rke2_acceptance.applylog.health.results import RESULTS, VALUES, Finding, Level, Urgency
from rke2_acceptance.drills.locks import DrillLocks
from rke2_acceptance.health.batch import collect_requests
from rke2_acceptance.health.causes import ETCD_QUORUM_CAUSE
from rke2_acceptance.health.context import HealthContext
from rke2_acceptance.health.rolls import CHART_INSTALLER_PREFIX
from rke2_acceptance.inventory.health.catalog import CHECKS, explain_left_out, find_check
from rke2_acceptance.inventory.installation import COMMAND, SUITE_DIR
from rke2_acceptance.inventory.verdicts import CheckFailedError, InconclusiveError
from rke2_acceptance.queries import findings as gates
from rke2_acceptance.queries.kube.nodes import Nodes
from rke2_acceptance.queries.query import DryRunClient, Query
from rke2_acceptance.queries.settling import WaitPolicy, check_eventually
from rke2_acceptance.report.health.causes import group_by_cause
from rke2_acceptance.roll_checks.maintenance.repairs import is_repaired
from rke2_acceptance.rolls.events import RollKind
from rke2_acceptance.rolls.state import NodeStatus

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

    from rke2_acceptance.report.health.causes import Problem
    from rke2_acceptance.roll_checks.context import RollContext
    from rke2_acceptance.session.run_state import RunState

_PINS_OF_RKE2: Final = frozenset({"rke2", "kubernetes", "etcd"})
_MIXED_VERSIONS: Final = frozenset({"H15.mixed", "H15.binary"})
_NEVER_ACCEPTED: Final = frozenset(
    {"H7.nospace", "H7.alarm", "H8.alarm", "H10.alarm", "H10.quorum"}
)
_MAX_DETAILS: Final = 4


def require_health_before(roll: RollContext, run: RunState) -> None:
    """Raise unless no undo is open, and every failure is accepted or is what the roll repairs."""
    state = roll.state
    failures = _run_health_checks(roll, run, excuse_roll=not roll.is_opening)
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
    gates.require_no_findings(
        gates.check_all(
            lambda: _check_no_open_undo(roll, run),
            lambda: _report(blocking),
        )
    )


def require_no_new_failures(roll: RollContext, run: RunState) -> None:
    """Wait until health has only the failures with which `before` passed, or else raise.

    A whole check that was accepted in `before` is not accepted for what it has found since.
    """
    before, attempts = roll.state.facts.get("health", {}), 0
    accepted = {
        name: reason
        for name, reason in roll.state.accepted.items()
        if "=" in name or name not in before.get("acceptances", ())
    }

    def check() -> gates.Findings:
        nonlocal attempts
        if (attempts := attempts + 1) > 1:
            run.client.clear_cache()
        failures = _run_health_checks(roll, run, excuse_roll=False)
        new = [finding for finding in failures if finding.id not in before.get("failures", ())]
        new = _drop_accepted(roll, new, accepted)
        findings = _report(new)
        # Waiting does not renew a certificate or make a backup.
        is_permanent = all(finding.urgency is Urgency.AT_RISK for finding in new)
        return tuple(map(gates.PermanentFinding, findings)) if is_permanent else findings

    policy = WaitPolicy("roll", roll.limits.roll_recovery, roll.limits.roll_poll)
    findings = check_eventually(check, roll.wait, policy, "health has no new failure")
    gates.require_no_findings(findings)
    _note_outdated_pins(roll)


def plan_health_checks(roll: RollContext) -> Query[gates.Findings]:
    """Show the checks' first requests to `--plan`. A real run sends them in bundles instead."""
    if isinstance(roll.client, DryRunClient):
        yield collect_requests(roll.cluster, [check.id for check in CHECKS])
    return ()


def _run_health_checks(roll: RollContext, run: RunState, *, excuse_roll: bool) -> list[Finding]:
    """Run all checks that apply in one batch, and return their failures and UNKNOWN findings.

    The checks use the history in the log, but add nothing to it.
    """
    # The inventory names either the old version or the new one, and the roll's gates check both.
    versions = {key: pin for key, pin in roll.cluster.versions.items() if key not in _PINS_OF_RKE2}
    cluster = dataclasses.replace(roll.cluster, versions=versions)
    left_out = {check.id: explain_left_out(cluster, check.id) for check in CHECKS}
    check_ids = [key for key, reason in left_out.items() if not reason or cluster.discovery_errors]
    run.client.prefetch(collect_requests(cluster, check_ids))
    now, log = datetime.now(UTC), run.ledger.read()
    drills = find_running_drills(run.ledger.folder, run.ledger.run)
    # Like a drill, the restart of each server may cause an election and a restart of containers.
    changed = roll.state.list_nodes(NodeStatus.RESERVED, NodeStatus.PASSED, NodeStatus.FAILED)
    restarts = sum(node.name in changed for node in cluster.control_planes)
    history = replace(log.health, drills=log.health.drills + restarts)
    facts: dict[str, dict[str, Any]] = {key: {} for key in check_ids}
    for key in check_ids:
        previous = log.checks.get(key)
        context = HealthContext(
            cluster,
            run.client,
            check=key,
            now=now,
            facts=facts[key],
            previous_facts=previous.facts if previous else {},
            history=history.get(run.identity, key),
            drill_count=history.count_drills(key),
            running_drills=drills,
            roll=roll.state if excuse_roll else None,
        )
        # A check records all of its findings before it raises.
        with suppress(CheckFailedError, InconclusiveError):
            _load_health_tests()[key](context)
    findings = msgspec.convert([row for key in facts for row in facts[key][RESULTS]], list[Finding])
    failures = [
        replace(finding, level=Level.FAIL) if finding.waived else finding
        for finding in findings
        if finding.level is not Level.WARN or finding.code in _NEVER_ACCEPTED
    ]
    if not any(finding.code == "H10.quorum" for finding in failures):
        failures += _check_quorum(facts.get("H8"))
    roll.facts["health_checks"] = check_ids
    roll.facts["health_left_out"] = {key: left_out[key] for key in left_out if key not in facts}
    roll.facts["health_findings"] = [f"{f.level} {f.code} {f.headline}" for f in findings]
    return failures


def _check_quorum(consistency_facts: Mapping[str, Any] | None) -> Iterator[Finding]:
    """Yield a finding unless H8 saw a majority of members that have a leader.

    Otherwise accepting the findings about each unreachable member would accept lost quorum.
    """
    for row in (consistency_facts or {}).get(VALUES, ()):
        if row["name"] == "etcd_members_with_leader" and 2 * row["value"] <= row["minimum"]:
            message = f"only {row['value']:g} of {row['minimum']:g} members report a leader"
            expected = "so etcd may have lost its quorum"
            level, urgency = Level.UNKNOWN, Urgency.CLUSTER_DOWN
            yield Finding(
                "H10.quorum", "etcd", message, level, urgency, expected, cause=ETCD_QUORUM_CAUSE
            )


@cache
def _load_health_tests() -> dict[str, Callable[[HealthContext], None]]:
    """Return the test function of each built-in health check, by its id."""
    functions = runpy.run_path(str(SUITE_DIR / "tests" / "health" / "test_health.py")).values()
    return {
        mark.args[0]: function
        for function in functions
        for mark in getattr(function, "pytestmark", ())
        if mark.name == "health_check"
    }


def _is_ended_by_upgrade(finding: Finding, roll: RollContext) -> bool:
    """Return whether the roll is an upgrade, and the finding comes from mixed versions."""
    if roll.state.kind is not RollKind.UPGRADE:
        return False
    if finding.check in {"H17", "H19"} and finding.subject.startswith(CHART_INSTALLER_PREFIX):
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
    reasons = {finding: _find_acceptance(finding, accepted) for finding in findings}
    remarks = (
        f"accepted ({reason}): {finding.code}: {finding.headline}"
        for finding, reason in reasons.items()
        if reason
    )
    roll.facts["remarks"] = list(dict.fromkeys(remarks))
    return [finding for finding, reason in reasons.items() if not reason]


def _find_acceptance(finding: Finding, accepted: Mapping[str, str]) -> str | None:
    """Return the reason of an acceptance, by `NAME` or `NAME=OBJECT`, that covers the finding."""
    if finding.code in _NEVER_ACCEPTED:
        return None
    for entry, reason in accepted.items():
        name, has_object, subject = entry.partition("=")
        check = find_check(name)
        is_named = check.id == finding.check if check else name.lower() == finding.code.lower()
        is_covered = subject == finding.subject or fnmatchcase(finding.subject, subject)
        if is_named and (is_covered or not has_object):
            return reason
    return None


def _report(findings: Sequence[Finding]) -> gates.Findings:
    """Return one finding for each cause, or raise `InconclusiveError` if none is a failure."""
    problems = tuple(map(_describe_problem, group_by_cause(findings)))
    # Beside a failure, what is UNKNOWN is listed too, so that one run shows all that is in the way.
    if any(finding.level is Level.FAIL for finding in findings):
        return problems
    return gates.combine_findings((), problems)


def _describe_problem(problem: Problem) -> gates.Finding:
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
    return gates.Finding(
        f"{main.code}: {main.headline}",
        where=main.subject,
        details=details,
        hint="\n".join((*main.diagnose, *main.fix, advice)),
        cause=main.cause,
    )


def _format_option(finding: Finding) -> str:
    """Return the option that accepts exactly this finding."""
    check = find_check(finding.check)
    has_code = check and finding.code in {*check.codes, f"{check.id}.unknown"}
    # The option allows no spaces in an object's name, but `?` matches any character.
    subject = finding.subject.replace(" ", "?") or "*"
    name = f"{finding.code if has_code else finding.check}={subject}"
    return f"--accept={shlex.quote(f'{name}: REASON')}"


def _check_no_open_undo(roll: RollContext, run: RunState) -> gates.Findings:
    """Return a finding for each open undo in this log, and for the latch that any run may set."""
    hint = gates.Diagnose(f"{COMMAND.log} status")
    findings = [
        gates.Finding(f"the undo {undo.gate} is still open", details=[undo.summary], hint=hint)
        for undo in run.ledger.read().open_undos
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
