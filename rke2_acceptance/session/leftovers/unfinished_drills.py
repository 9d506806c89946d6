"""Recovers and reports the drills that earlier runs did not finish, at the start of a run."""

from __future__ import annotations

import shlex
from functools import partial
from itertools import chain
from typing import TYPE_CHECKING

from rke2_acceptance import gates
from rke2_acceptance.applylog.active_drills import find_running_drills
from rke2_acceptance.applylog.state.undos import LeftoverLocks
from rke2_acceptance.applylog.state.unfinished_drills import find_unfinished_drills
from rke2_acceptance.components.control_plane.health import check_control_plane_health
from rke2_acceptance.components.nodes.node_heartbeat import NodeHeartbeat
from rke2_acceptance.components.nodes.readiness import check_nodes_ready
from rke2_acceptance.components.restore.seal import format_manual_unseal_hint
from rke2_acceptance.components.vip.vip import Vip, check_vip_on_preferred_server
from rke2_acceptance.components.workers.cordon import check_node_schedulable
from rke2_acceptance.drills.advice import adapt_advice
from rke2_acceptance.drills.locks import DrillLocks, describe_lock_owner
from rke2_acceptance.drills.notes import format_cause_lines, format_notes, summarize_finding
from rke2_acceptance.drills.units import DrillUnits
from rke2_acceptance.inventory.installation import COMMAND
from rke2_acceptance.inventory.parts import Part
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.commands import KUBECTL
from rke2_acceptance.queries.findings import Diagnose, Finding, Fix, check_all, split_into_findings
from rke2_acceptance.queries.milestones import INSPECTED_AFTERWARDS
from rke2_acceptance.report.drill_advice import build_unlock_options, describe_leftover
from rke2_acceptance.session.leftovers import aborted_restore
from rke2_acceptance.session.leftovers.changed_objects import (
    create_undo_context,
    undo_object_edit,
    undo_worker_drill,
)
from rke2_acceptance.session.leftovers.objects import may_be_running

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable, Iterator, Sequence

    from rke2_acceptance.applylog.state.unfinished_drills import UnfinishedDrill
    from rke2_acceptance.inventory.cluster import Cluster, Node
    from rke2_acceptance.queries.findings import Findings
    from rke2_acceptance.queries.requests import Client
    from rke2_acceptance.session.run_state import RunState

_RECOVERED_MESSAGE = "the control-plane nodes are healthy, and no drill unit, lock or latch remains"
_MAX_PROBLEMS = 4


class _LeftoverFinding(Finding):
    """A leftover unit or flag. It is shown with its details, which identify its owner."""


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
        if drill.installed_start_guard and not drill.recovered:
            run.notes += aborted_restore.recover_aborted_restore(
                create_undo_context(run, drill), drill
            )
    if not (drills := list_abandoned_drills(run)):
        return
    targets = [(drill, _find_target_worker(drill, run.cluster)) for drill in drills]
    unreverted: list[str] = []
    for drill, worker in targets:
        if worker and not drill.recovered:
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
    advice = [] if restoring else [adapt_advice(run.cluster, problem.hint) for problem in problems]
    details = (
        format_cause_lines(observation)
        if isinstance(observation, _LeftoverFinding)
        else map(summarize_finding, split_into_findings(observation))
        for observation in observations
    )
    lines = dict.fromkeys(chain.from_iterable(details))
    headlines = list(map(summarize_finding, problems[:_MAX_PROBLEMS])) if state != "done" else []
    for drill in drills:
        steps = list(_suggest_next_steps(drill, run.cluster)) if state != "done" else []
        _record_check(run, drill, state=state, now=observations, next=steps, problems=headlines)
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


def _suggest_secret_check(drill: UnfinishedDrill) -> Iterator[str]:
    """Yield how to find out whether an exposed Secret was deleted, if the drill was deleting it."""
    if drill.changed_api_objects and getattr(
        gates.find_gate(drill.gate), "has_cleanup_stop", False
    ):
        yield Diagnose(
            f"it changed no host: `{COMMAND.gates} --gate={drill.gate}` shows the current state"
        )


def _suggest_next_steps(drill: UnfinishedDrill, cluster: Cluster) -> Iterator[str]:
    """Yield the steps that the operator should take after an unfinished drill."""
    worker = _find_target_worker(drill, cluster)
    if drill.is_frozen:
        yield "FREEZE: its reset may have started; do not start or kill anything"
        yield f"call the lead, who decides on the runbook's recovery options ({drill.gate})"
    elif worker and drill.started_drain:
        yield Fix(f"uncordon {worker.name}, unless another operator has cordoned it since")
        command = f"on {cluster.api_servers[0].name}: `{KUBECTL} uncordon {worker.name}`"
        yield adapt_advice(cluster, Fix(command))
    elif drill.changed_api_objects:
        yield from _suggest_secret_check(drill)
    elif drill.installed_start_guard:
        yield Fix("the databases are untouched; if a server is stopped, start it as follows:")
        yield from map(Fix, format_manual_unseal_hint(cluster, drill.run).splitlines())
    elif worker is None and drill.made_changes:
        yield Fix("the databases are untouched: it is safe to unmask and start the services")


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
            yield Finding(observed, where=node.name, expected="expected active and enabled")


def _check_worker_available(heartbeat: NodeHeartbeat, node: Node) -> Findings:
    """Return findings unless the worker is schedulable and Ready."""
    status = heartbeat.for_node(node)
    return check_all(
        lambda: check_node_schedulable(status.node, node),
        lambda: check_nodes_ready([status], heartbeat.cluster.limits),
    )


def _check_no_drill_units(units: DrillUnits, node: Node) -> Iterator[str]:
    """Yield a finding if the node has units of any drill."""
    if leftovers := units.leftovers(node):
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
