"""Takes each way of disrupting a node up to its first change, on a lab in this process."""

from contextlib import nullcontext, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from types import SimpleNamespace
from unittest.mock import MagicMock, patch

from rke2_acceptance.cluster.inventory.health_checks import CHECKS, explain_left_out
from rke2_acceptance.cluster.queries.context import Context
from rke2_acceptance.cluster.queries.findings import Level
from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.components.control_plane.outage import ControlPlaneOutage
from rke2_acceptance.components.restore_drill.preflight import require_restore_preconditions
from rke2_acceptance.drills.command_drill import CommandDrill
from rke2_acceptance.drills.locks import DrillRefusedError
from rke2_acceptance.drills.run_drill import run_drill
from rke2_acceptance.operations.disruption.model import Question
from rke2_acceptance.operations.health.context import HealthContext
from rke2_acceptance.operations.health.registry import run_health_check
from rke2_acceptance.procedures.rolls.events import EventType, RollKind
from rke2_acceptance.session.changes.drill_activity import DrillActivity
from rke2_acceptance.session.changes.health import DRILL_HEALTH_CHECKS
from rke2_acceptance.session.changes.server_guard import ServerGuard
from selftests.components.gate_runner import run_gate
from selftests.drills.refusals.harness import Hosts
from selftests.drills.runbook_drills import build_drain, build_outage, build_reboot
from selftests.operations.restore.harness import AGENT, FIRST, SECOND, LabClient
from selftests.operations.rolls.harness import RollLab

STOP = "systemctl stop rke2-server"
RESTART = "systemctl restart rke2-server"
STOP_KEEPALIVED = "systemctl stop keepalived"
KILLALL = "rke2-killall.sh"
REBOOT = "systemctl reboot"
DRAIN = f"kubectl drain {AGENT}"
_HEALTH_CHECKS = [check.id for check in CHECKS]


@dataclass
class Outcome:
    """The messages that refused a disruption, and those that only warned about it."""

    refusals: list = field(default_factory=list)
    warnings: list = field(default_factory=list)


class Client(LabClient):
    """Adds what drills and rolls need from their client."""

    bastion = SimpleNamespace(list_hosts_behind=lambda _name: ())

    @property
    def cluster(self):
        return self._lab.cluster

    def clear_cache(self):
        self._cache.clear()


class _AllowedError(Exception):
    """The drill is about to arm its undo, which is its first change."""


def build_context(lab, outcome, accepted=None):
    client = Client(lab)
    context = replace(
        Hosts(lab.cluster).build_context(checks=DRILL_HEALTH_CHECKS),
        client=client,
        clear_cache=client.clear_cache,
        add_note=outcome.warnings.append,
        accepted=accepted,
    )
    context.require_safe_killall = MagicMock(side_effect=_AllowedError)
    return context


def try_drill(lab, build_drill, target, accepted=None):
    """Run a drill without its own preconditions, which would hide some of the obstacles."""
    outcome = Outcome()
    drill = build_drill(build_context(lab, outcome, accepted))
    node = lab.cluster.node(target)
    drill.check_health = tuple
    drill.prepare = lambda: node
    drill.list_candidates = lambda: [node]
    if not isinstance(drill, CommandDrill):
        drill.undo = partial(drill.undo_by_starting, "rke2-server", node, 60)
    if isinstance(drill, ControlPlaneOutage):
        drill.target = node
    try:
        with suppress(_AllowedError):
            run_drill(drill, MagicMock())
    except DrillRefusedError as refusal:
        outcome.refusals.append(str(refusal))
    return outcome


def try_outage(lab, accepted=None):
    return try_drill(lab, build_outage, SECOND, accepted)


def try_drain(lab):
    return try_drill(lab, partial(build_drain, record=MagicMock()), AGENT)


def try_reboot(lab):
    return try_drill(lab, partial(build_reboot, record=MagicMock()), AGENT)


def try_command_drill(command, lab, *, target=SECOND, undo="true", accepted=None):
    commands = {"fault_command": command, "undo_command": undo, "probe": "true"}
    build_drill = partial(CommandDrill, node=lab.cluster.node(target), **commands)
    return try_drill(lab, build_drill, target, accepted)


def try_restore_drill(lab):
    outcome = Outcome()
    context = build_context(lab, outcome)
    context.require = MagicMock()
    try:
        require_restore_preconditions(context, MagicMock())
    except DrillRefusedError as refusal:
        outcome.refusals.append(str(refusal))
    return outcome


def start_plain_drill(lab, outcome, **options):
    warn = outcome.warnings.append
    guard = ServerGuard(lab.cluster, Client(lab), warn, show_warning=warn, **options)
    guard.measure_before_test()
    return DrillActivity(False, guard, SimpleNamespace(exclude=nullcontext))


def announce_command(activity, target, command):
    activity.record_requests([HostCommand(target, command, 1.0)])


def try_plain_drill(command, lab, *, target=SECOND, **options):
    outcome = Outcome()
    try:
        announce_command(start_plain_drill(lab, outcome, **options), target, command)
    except DrillRefusedError as refusal:
        outcome.refusals.append(str(refusal))
    return outcome


def try_roll(kind, lab):
    """Run each gate of `next` by itself, so that one failure blocks no other gate."""
    outcome = Outcome()
    rolls = RollLab(None, None, Client(lab))
    rolls.create_roll(kind)
    rolls.record(EventType.OPENED, facts={"versions": {SECOND: lab.cluster.versions["rke2"]}})
    rolls.baseline = {"claims": {}, "nodes": {}}
    with patch.object(Context, "warn", outcome.warnings.append):
        for question in Question:
            if question is Question.LAST_AGENT and len(lab.cluster.workers) == 1:
                continue
            limits = {"roll_recovery": 0.0, "roll_settle": 0.0}
            result = rolls.run_step("next", SECOND, gates=[question], limits=limits)
            outcome.refusals += result.failures.values()
    return outcome


def try_replacement(lab):
    """Run health as `before` does, ahead of the removal, and then the gates of `next`."""
    outcome = try_roll(RollKind.REPLACE, lab)
    rolls = RollLab(None, None, Client(lab))
    rolls.create_roll(RollKind.REPLACE, nodes=[SECOND])
    _sort(rolls.build_context("before.health").check_health(*_HEALTH_CHECKS), outcome)
    return outcome


def try_health(lab):
    outcome, client = Outcome(), Client(lab)
    for check_id in _HEALTH_CHECKS:
        if not explain_left_out(lab.cluster, check_id):
            context = HealthContext.without_history(lab.cluster, client, check_id)
            _sort(run_health_check(context), outcome)
    return outcome


def _sort(findings, outcome):
    outcome.refusals += [finding for finding in findings if finding.level is Level.FAIL]
    outcome.warnings += [finding for finding in findings if finding.level is Level.WARN]


def try_gates(lab):
    """Run the read-only gates about the servers and the nodes."""
    outcome, client = Outcome(), Client(lab)
    client.forget = client.clear_cache
    client.inconclusive_requests = {}
    client.record_evidence = MagicMock()
    for gate in ("C.1", "C.2", "C.3", "C.4", "D2.nodes"):
        result = run_gate(client, gate, FIRST)
        outcome.refusals += [result.text] if result.verdict == "FAIL" else []
        outcome.warnings += result.facts.get("remarks", [])
    return outcome


def try_restore(lab, *, is_rollback=False):
    lab.hand_over("rollback" if is_rollback else "restore")
    outcome = Outcome()
    with patch.object(Context, "warn", outcome.warnings.append):
        outcome.refusals += lab.before(is_rollback=is_rollback).failures.values()
    return outcome
