"""Recovers and reports the drills that earlier runs did not finish, at the start of a run."""

import shlex
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from functools import partial
from itertools import chain

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.cluster.queries.commands import KUBECTL
from rke2_acceptance.cluster.queries.findings import (
    Diagnose,
    Finding,
    Fix,
    Hint,
    check_all,
    format_findings,
    split_into_findings,
)
from rke2_acceptance.cluster.queries.kube.nodes import Nodes
from rke2_acceptance.cluster.queries.milestones import ARMING, INSPECTED_AFTERWARDS
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.workstation.installation import COMMAND, COMMAND_NAME
from rke2_acceptance.components.argocd.drift_edit import EDIT_STEP, ConfigMapEdit
from rke2_acceptance.components.control_plane.health import check_control_plane_health
from rke2_acceptance.components.nodes.readiness import NodeHeartbeat, check_nodes_ready
from rke2_acceptance.components.nodes.restore_guard import FOLLOW_THE_RESTORE, RestoreGuards
from rke2_acceptance.components.restore_drill.seal import format_manual_unseal_hint
from rke2_acceptance.components.vip.vip import Vip, check_vip_on_preferred_server
from rke2_acceptance.components.workers.drain_drill import (
    build_uncordon_step,
    build_uncordon_undo,
    format_plain_uncordon,
)
from rke2_acceptance.components.workers.worker_drill import check_node_schedulable
from rke2_acceptance.drills.advice import adapt_advice
from rke2_acceptance.drills.locks import DrillLocks, describe_lock_owner
from rke2_acceptance.drills.notes import format_cause_lines, format_notes, summarize_finding
from rke2_acceptance.drills.recovery import Recovery
from rke2_acceptance.drills.step import build_unit_cleanup_requests, format_step_unit_glob
from rke2_acceptance.drills.units import DrillUnits, check_no_failed_undo
from rke2_acceptance.procedures import gates
from rke2_acceptance.records.applylog.state.drills import (
    UNDO_SUFFIX,
    LeftoverLocks,
    find_running_drills,
    find_unfinished_drills,
)
from rke2_acceptance.records.standing.drill_advice import build_unlock_options, describe_leftover
from rke2_acceptance.session.leftovers.objects import may_be_running
from rke2_acceptance.session.leftovers.restore_drill import recover_aborted_restore
from rke2_acceptance.session.leftovers.undo_context import create_undo_context
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.queries.findings import Findings
lazy from rke2_acceptance.cluster.queries.requests import Client
lazy from rke2_acceptance.drills.context import DrillContext
lazy from rke2_acceptance.records.applylog.record import GateRecord
lazy from rke2_acceptance.records.applylog.state.drills import UnfinishedDrill
lazy from rke2_acceptance.session.run_state import RunState

_RECOVERED_MESSAGE = "the servers are healthy, and no drill unit, lock or latch remains"
_MAX_PROBLEMS = 4


def undo_worker_drill(context: DrillContext, node: Node, *, drained: bool) -> list[str]:
    """Remove a dead run's steps, uncordon its worker, and disarm its undo timer.

    This undo was authorized and armed together with the fault. The node is uncordoned only if the
    timer is still waiting and the run may have `drained` it. Otherwise someone else cordoned it.

    It never raises. The returned notes say what was done or what failed, and there are none if
    nothing was left behind.
    """
    undo, units = (
        build_uncordon_undo(
            node, context.cluster, context.run, context.gate, format_plain_uncordon(node)
        ),
        context.units,
    )
    drill_name, nodes = f"{context.gate} of run {context.run}", (undo.node, node)
    try:
        leftovers = [
            unit
            for host in nodes
            for unit in context.retry_once(partial(units.leftovers.refresh, host))
        ]
        timer = context.retry_once(lambda: units.undo_units.refresh(undo.node, undo.unit))
    except InconclusiveError as error:
        return format_notes(f"could not determine what {drill_name} left behind", error)
    has_leftovers = any(f"-{context.run}-" in unit.name for unit in leftovers)
    has_leftovers, armed = context.or_placeholder(
        lambda: (has_leftovers, timer.armed), (True, True)
    )
    if not has_leftovers:
        return []
    recovery = Recovery(context)
    with context.recovering(undo.after):
        for host in nodes:
            recovery.attempt(partial(_remove_steps, context, host))
        if armed and drained:
            recovery.attempt(partial(_uncordon, recovery, node))
        if armed and not recovery.errors:
            recovery.attempt(partial(context.disarm, undo))
    if recovery.errors:
        return format_notes(f"the undo of {drill_name} FAILED", *recovery.errors)
    uncordoned = f"{node.name} was uncordoned, and " if armed and drained else ""
    return [f"{drill_name} has been undone: {uncordoned}its units were removed"]


def _remove_steps(context: DrillContext, node: Node) -> None:
    """Remove the step units of the context's run from a node, and verify that they are gone."""
    pattern = format_step_unit_glob(context.run, context.gate)
    context.log("remove its steps", state="sending", host=node.name, units=pattern)
    for request in build_unit_cleanup_requests(node, pattern, context.cluster.limits.command):
        context.client.refresh([request])
    context.require(partial(context.check_no_step_units, node))
    context.log("remove its steps", state="done", host=node.name)


def _uncordon(recovery: Recovery, node: Node) -> None:
    """Uncordon the node, and wait until it is schedulable."""
    context, cluster = recovery.context, recovery.context.cluster
    recovery.change_all([build_uncordon_step(node, cluster, format_plain_uncordon(node))])
    context.wait_until_passes(
        lambda: check_node_schedulable(Nodes(cluster, context.client).node_object(node), node),
        f"{node.name} is schedulable again",
        within=cluster.limits.kubectl,
    )


def undo_object_edit(run: RunState, drill: UnfinishedDrill) -> tuple[str, bool] | None:
    """Revert a dead run's edit of an object, and return a message and whether that succeeded.

    It never raises. It returns None if there was no edit or the run may still be alive.
    """
    lines = (line.fields for line in drill.steps if line.fields.get("step") == EDIT_STEP)
    edits = [edit for fields in lines if (edit := ConfigMapEdit.from_log_fields(fields))]
    if drill.recovered or not edits or may_be_running(run, drill.run):
        return None
    drill_name = f"{drill.gate} of run {drill.run}"
    try:
        return f"{drill_name}: {edits[-1].revert(create_undo_context(run, drill))}", True
    except InconclusiveError as error:
        finding = Finding(
            f"{drill_name}: its edit may not have been reverted", hint=edits[-1].manual_revert_hint
        )
        return format_findings([finding, str(error)]), False


class _LeftoverFinding(Finding):
    """A leftover unit or flag. It is shown with its details, which identify its owner."""


class _FailedTimerFinding(Finding):
    """An undo that has failed when its timer ran it, so that waiting no longer helps."""


class _StoppedServiceFinding(Finding):
    """A service that is stopped or masked."""

    start_command: str


class _LockFinding(_LeftoverFinding):
    """The lock of a dead run. It blocks further drills and does not affect the cluster."""

    holder: str


class _LatchFinding(_LeftoverFinding):
    """The latch. It blocks further drills and does not affect the cluster."""


def recover_unfinished_drills(run: RunState) -> None:
    """Undo what dead runs changed, check the cluster's current state, and log the result.

    It never raises. Whatever cannot be queried is reported as unknown.
    """
    if find_running_drills(run.ledger.folder, run.ledger.run):
        # Its faults would be mistaken for what a dead run left.
        return
    for drill in list_abandoned_drills(run):
        if drill.installed_start_guard and not (drill.recovered or drill.is_cleared):
            run.notes += recover_aborted_restore(create_undo_context(run, drill), drill)
    # Healthy servers say nothing about what a user's drill has changed.
    own_undos = run.ledger.read().open_undos_of_users
    for undo in {undo.gate: undo for undo in own_undos}.values():
        _report_alarm(run, undo)
    drills = list_abandoned_drills(run)
    if own_undos:
        # The alarm's latch would be taken for a harmless leftover of another drill of a user.
        drills = [drill for drill in drills if gates.is_built_in(drill.gate)]
    if not drills:
        return
    targets = [(drill, _find_target_worker(drill, run.cluster)) for drill in drills]
    unreverted: list[str] = []
    for drill, worker in targets:
        # A user's drill has an undo timer of its own, which must be left to fire.
        if worker and gates.is_built_in(drill.gate) and not drill.recovered:
            run.notes += undo_worker_drill(
                create_undo_context(run, drill), worker, drained=drill.started_drain
            )
        elif undone := undo_object_edit(run, drill):
            message, reverted = undone
            (run.notes if reverted else unreverted).append(message)
    run.client.clear_cache()
    workers = list(dict.fromkeys(worker for _, worker in targets if worker))
    findings, inconclusive = inspect_cluster_after_drill(
        run.cluster, run.client, workers, dead_run_ids=[drill.run for drill in drills]
    )
    state = "failed" if findings else "unknown" if inconclusive or unreverted else "done"
    observations = [*findings, *inconclusive, *unreverted] or [_format_recovered_message(workers)]
    only_locks = all(
        isinstance(observation, _LockFinding | _LatchFinding) for observation in observations
    )
    # A FREEZE ends only when a person clears the latch.
    if only_locks and not any(drill.is_frozen for drill in drills):
        _report_locks(run, drills, observations)
    else:
        _report_cluster(run, drills, state, observations)
    run.client.clear_cache()


def _report_alarm(run: RunState, undo: GateRecord) -> None:
    """Remind the operator of a user's drill, and log whether one of its timers has failed."""
    gate_id = undo.gate.removesuffix(UNDO_SUFFIX)
    gate = gates.find_gate(gate_id)
    location = f"; its test is at {gate.declared_at}" if gate else ""
    run.notes.append(f"check yourself what {gate_id} may have left{location}")
    log = run.ledger.read()
    hosts = [
        line.fields.get("host")
        for line in log.lines
        if (line.fields.get("step"), line.fields.get("gate")) == (ARMING, gate_id)
    ]
    units = DrillUnits(run.cluster, run.client)
    try:
        advice = _describe_failed_timers(
            finding
            for node in run.cluster.nodes
            if node.name in hosts
            for finding in check_no_failed_undo(units.leftovers(node), node)
        )
    except InconclusiveError as error:
        run.notes += format_notes(f"the undo timer of {gate_id} could not be checked", error)
        return
    if advice != log.undo_tracker.failed_timers.get(gate_id, []):
        fields = {"gate": gate_id, "of": undo.run, "failed_timers": advice}
        run.log_step(INSPECTED_AFTERWARDS, state="failed" if advice else "unknown", **fields)


def _describe_failed_timers(findings: Iterable[Finding]) -> list[str]:
    """Return the lines that say which timers have failed to undo a drill, and what to do."""
    return [line for finding in findings for line in (finding.observed, *finding.hint.splitlines())]


def _record_check(run: RunState, drill: UnfinishedDrill, **fields: object) -> None:
    """Log the result of checking the cluster after an unfinished drill."""
    run.log_step(
        INSPECTED_AFTERWARDS, gate=drill.gate, of=drill.run, last=drill.steps[-1].seq, **fields
    )


def _report_locks(run: RunState, drills: Sequence[UnfinishedDrill], locks: Sequence[str]) -> None:
    """Log and report that the cluster has recovered, and how to unlock further drills."""
    holder = next((lock.holder for lock in locks if isinstance(lock, _LockFinding)), "")
    latch = any(isinstance(lock, _LatchFinding) for lock in locks)
    for drill in drills:
        leftover = LeftoverLocks(drill.gate, holder, latch)
        steps = [
            Fix(shlex.join([COMMAND.gates, *build_unlock_options(leftover)])),
            *_suggest_secret_check(drill),
        ]
        fields = {"recovered": True, "lock_of": holder, "latch": latch}
        _record_check(run, drill, state="failed", now=locks, next=steps, **fields)
        run.notes += format_notes(str(drill), describe_leftover(leftover), hint=steps)


def _report_cluster(
    run: RunState, drills: Sequence[UnfinishedDrill], state: str, observations: Sequence[str]
) -> None:
    """Log and report the state of the cluster after each of the drills."""
    # The lock and the latch must stay until the cluster has recovered, so they get no advice yet.
    problems = split_into_findings(
        *(
            observation
            for observation in observations
            if not isinstance(observation, _LockFinding | _LatchFinding)
        )
    )
    # The findings' usual hints would be wrong in the middle of a restore.
    restoring = any(drill.installed_start_guard or drill.is_frozen for drill in drills)
    starts = [] if restoring else _suggest_service_starts(run, drills, observations)
    advice = [] if restoring else [adapt_advice(run.cluster, problem.hint) for problem in problems]
    if starts:
        # The stopped services explain the other problems, whose advice would contradict the start.
        advice = [
            observation.hint
            for observation in observations
            if isinstance(observation, _FailedTimerFinding)
        ]
    details = (
        format_cause_lines(observation)
        if isinstance(observation, _LeftoverFinding)
        else map(summarize_finding, split_into_findings(observation))
        for observation in observations
    )
    lines = dict.fromkeys(chain.from_iterable(details))
    headlines = list(map(summarize_finding, problems[:_MAX_PROBLEMS])) if state != "done" else []
    timers = _describe_failed_timers(
        observation for observation in observations if isinstance(observation, _FailedTimerFinding)
    )
    fields = {"problems": headlines}
    if timers and not restoring:
        fields["failed_timers"] = timers
    for drill in drills:
        steps = [*_suggest_next_steps(drill, run.cluster), *starts] if state != "done" else []
        _record_check(run, drill, state=state, now=observations, next=steps, **fields)
        run.notes += format_notes(str(drill), *lines, hint=[*steps, *advice])


def list_abandoned_drills(run: RunState) -> list[UnfinishedDrill]:
    """Return the unfinished drills of dead runs. A run that may be alive is left alone."""
    drills = find_unfinished_drills(run.ledger.read().lines)
    return [
        drill
        for drill in drills
        if drill.run != run.ledger.run and not may_be_running(run, drill.run)
    ]


def _find_target_worker(drill: UnfinishedDrill, cluster: Cluster) -> Node | None:
    """Return the worker that the drill targeted, or None if it targeted no worker."""
    return next((node for node in cluster.workers if node.name == drill.target), None)


def _format_recovered_message(workers: Sequence[Node]) -> str:
    """Return the message that the cluster and the given workers recovered from a drill."""
    names = " and ".join(node.name for node in workers)
    return f"{names} schedulable and Ready, {_RECOVERED_MESSAGE}" if workers else _RECOVERED_MESSAGE


def _suggest_secret_check(drill: UnfinishedDrill) -> Iterator[Hint]:
    """Yield how to find out whether an exposed Secret was deleted, if the drill was deleting it."""
    if drill.changed_api_objects and getattr(
        gates.find_gate(drill.gate), "has_cleanup_stop", False
    ):
        yield Diagnose(
            f"it changed no host: `{COMMAND.gates} --gate={drill.gate}` shows the current state"
        )


def _suggest_next_steps(drill: UnfinishedDrill, cluster: Cluster) -> Iterator[Hint]:
    """Yield the steps that the operator should take after an unfinished drill."""
    worker = _find_target_worker(drill, cluster)
    if drill.is_frozen:
        yield Hint("FREEZE: its reset may have started; do not start or kill anything")
        yield Hint(f"call the lead, who decides on the runbook's recovery options ({drill.gate})")
        yield Hint(f"`{COMMAND_NAME} restore status` shows which of them are safe now")
    elif worker and drill.started_drain:
        yield Fix(f"uncordon {worker.name}, unless another operator has cordoned it since")
        command = f"on {cluster.api_servers[0].name}: `{KUBECTL} uncordon {worker.name}`"
        yield adapt_advice(cluster, Fix(command))
    elif drill.changed_api_objects:
        yield from _suggest_secret_check(drill)
    elif drill.installed_start_guard and not drill.is_cleared:
        yield Fix("the databases are untouched; if a server is stopped, start it as follows:")
        yield from map(Fix, format_manual_unseal_hint(cluster, drill.run).splitlines())


def list_start_commands(findings: Iterable[str], hosts: Collection[str | None]) -> list[str]:
    """Return the commands that start the stopped services which were found on these hosts."""
    return [
        finding.start_command
        for finding in findings
        if isinstance(finding, _StoppedServiceFinding) and finding.where in hosts
    ]


def _suggest_service_starts(
    run: RunState, drills: Sequence[UnfinishedDrill], observations: Sequence[str]
) -> list[Hint]:
    """Return how to start the services that built-in drills have stopped, and that are not back."""
    targets = {
        drill.target for drill in drills if drill.made_changes and gates.is_built_in(drill.gate)
    }
    commands = [Fix(command) for command in list_start_commands(observations, targets)]
    if not commands:
        return []
    if RestoreGuards(run.cluster, run.client).is_any_guarded(run.cluster.control_planes):
        return [Hint(FOLLOW_THE_RESTORE)]
    return [Fix("the databases are untouched, so it is safe to start the services:"), *commands]


def inspect_cluster_after_drill(
    cluster: Cluster,
    client: Client,
    workers: Sequence[Node],
    *,
    include_leftovers: bool = True,
    dead_run_ids: Collection[str] = (),
) -> tuple[list[str], list[str]]:
    """Check the cluster, and return the findings and the errors of inconclusive checks.

    With `include_leftovers`, the findings include the units of drills, the latch, and a lock that a
    run in `dead_run_ids` holds.
    """
    findings: list[str] = []
    inconclusive: list[str] = []
    nodes, units = cluster.control_planes, DrillUnits(cluster, client)
    checks: list[Callable[[], Iterable[str]]] = [
        *(partial(_check_services_active, units, node) for node in nodes),
        *(
            partial(_check_no_drill_units, units, node)
            for node in (*nodes, *workers)
            if include_leftovers
        ),
        *(
            partial(_check_worker_available, NodeHeartbeat(cluster, client), node)
            for node in workers
        ),
        lambda: (
            check_vip_on_preferred_server(Vip(cluster, client).status(), cluster)
            if cluster.has(Part.KEEPALIVED)
            else ()
        ),
        lambda: check_control_plane_health(cluster, client),
        lambda: (
            _check_no_lock_or_latch(DrillLocks(cluster, client, {}), dead_run_ids)
            if include_leftovers
            else ()
        ),
    ]
    for check in checks:
        try:
            findings.extend(check())
        except InconclusiveError as error:
            inconclusive.append(str(error))
    return list(dict.fromkeys(findings)), list(dict.fromkeys(inconclusive))


def _check_services_active(units: DrillUnits, node: Node) -> Iterator[str]:
    """Yield a finding unless rke2-server, and keepalived if it has it, are active and enabled."""
    services = units.services(node)
    has_keepalived = units.cluster.has(Part.KEEPALIVED) and node.runs_api_server
    for unit in (services.keepalived, services.server) if has_keepalived else (services.server,):
        if unit.active != "active" or unit.file_state != "enabled":
            observed = f"{unit.name} is {unit.active} and {unit.file_state or unit.load}"
            expected = "expected active and enabled"
            is_masked = unit.file_state.startswith("masked")
            if not is_masked and unit.active not in {"inactive", "failed"}:
                yield Finding(observed, where=node.name, expected=expected)
                continue
            systemctl = "sudo systemctl" if node.login.sudo else "systemctl"
            scope = " --runtime" if unit.file_state == "masked-runtime" else ""
            unmask = f"{systemctl} unmask{scope} {unit.name} && " if is_masked else ""
            finding = _StoppedServiceFinding(observed, where=node.name, expected=expected)
            start = f"{systemctl} start --no-block {unit.name}"
            finding.start_command = f"on {node.name}: {unmask}{start}"
            yield finding


def _check_worker_available(heartbeat: NodeHeartbeat, node: Node) -> Findings:
    """Return findings unless the worker is schedulable and Ready."""
    status = heartbeat.for_node(node)
    return check_all(
        lambda: check_node_schedulable(status.node, node),
        lambda: check_nodes_ready([status], heartbeat.cluster.limits),
    )


def _check_no_drill_units(units: DrillUnits, node: Node) -> Iterator[Finding]:
    """Yield a finding if the node has units of any drill."""
    if leftovers := units.leftovers(node):
        for failure in check_no_failed_undo(leftovers, node):
            yield _FailedTimerFinding(failure.observed, where=node.name, hint=failure.hint)
        hint = Diagnose(
            f"on {node.name}: `systemctl list-units --all 'rke2-undo-*' 'rke2-drill-*'`"
        )
        yield _LeftoverFinding(
            f"{node.name} still has units of a drill", details=map(str, leftovers), hint=hint
        )


def _check_no_lock_or_latch(locks: DrillLocks, dead_run_ids: Collection[str]) -> Iterator[str]:
    """Yield a finding for the latch, and for a lock that one of the dead runs holds."""
    names = locks.list_flags()
    if "lock" in names:
        owner = locks.read_lock_owner()
        # A run that is killed while it takes the lock leaves one without an owner.
        if (holder := str(owner.get("run", [*dead_run_ids, ""][0]))) in dead_run_ids:
            lock = _LockFinding(describe_lock_owner(owner))
            lock.holder = holder
            yield lock
    if "latch" in names:
        yield _LatchFinding(locks.describe_latch())
