"""What a run tells first: drills of earlier runs that were not finished, and what is true now."""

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
from rke2_acceptance.drills.locks import DrillLocks, describe_lock_owner
from rke2_acceptance.drills.notes import (
    format_cause_lines,
    format_notes,
    split_into_findings,
    summarize_finding,
)
from rke2_acceptance.drills.units import DrillUnits
from rke2_acceptance.inventory.installation import COMMAND
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.commands import KUBECTL
from rke2_acceptance.queries.findings import Finding, check_all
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
    from rke2_acceptance.session.run import Run

_RECOVERED_MESSAGE = (
    "the control planes are healthy, no unit of a drill is left, nor its lock or latch"
)
_MAX_PROBLEMS = 4


class _LeftoverFinding(Finding):
    """A unit or a flag: it is told with its details, which say whose it is."""


class _LockFinding(_LeftoverFinding):
    """The lock of a dead run. It blocks further drills and does not affect the cluster."""

    holder: str


class _LatchFinding(_LeftoverFinding):
    """The latch. It blocks further drills and does not affect the cluster."""


def recover_unfinished_drills(run: Run) -> None:
    """Undo what dead runs left on workers and of edits; ask what is true then, and record it.

    It never fails: what cannot be asked is told as that.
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
    hurt = [(drill, _find_target_worker(drill, run.cluster)) for drill in drills]
    left: list[str] = []
    for drill, worker in hurt:
        if worker and not drill.recovered:
            run.notes += undo_worker_drill(
                create_undo_context(run, drill), worker, drained=drill.started_drain
            )
        elif undone := undo_object_edit(run, drill):
            told, settled = undone
            (run.notes if settled else left).append(told)
    run.client.clear_cache()
    workers = list(dict.fromkeys(worker for _, worker in hurt if worker))
    found, unknown = inspect_cluster_after_drill(
        run.cluster, run.client, workers, dead_run_ids=[each.run for each in drills]
    )
    state = "failed" if found else "unknown" if unknown or left else "done"
    now = [*found, *unknown, *left] or [_format_recovered_message(workers)]
    only_locks = all(isinstance(each, _LockFinding | _LatchFinding) for each in now)
    # A FREEZE ends only when a person clears the latch.
    if only_locks and not any(drill.is_frozen for drill in drills):
        _report_locks(run, drills, now)
    else:
        _report_cluster(run, drills, state, now)
    run.client.clear_cache()


def _record_check(run: Run, drill: UnfinishedDrill, **fields: object) -> None:
    run.log_step(
        INSPECTED_AFTERWARDS, gate=drill.gate, of=drill.run, last=drill.steps[-1].seq, **fields
    )


def _report_locks(run: Run, drills: Sequence[UnfinishedDrill], locks: Sequence[str]) -> None:
    """Record and say that the cluster has recovered, and how to unlock further drills."""
    holder = next((each.holder for each in locks if isinstance(each, _LockFinding)), "")
    latch = any(isinstance(each, _LatchFinding) for each in locks)
    for drill in drills:
        leftover = LeftoverLocks(drill.gate, holder, latch)
        steps = [
            shlex.join([COMMAND.gates, *build_unlock_options(leftover)]),
            *_suggest_secret_check(drill),
        ]
        left = {"recovered": True, "lock_of": holder, "latch": latch}
        _record_check(run, drill, state="failed", now=locks, next=steps, **left)
        run.notes += format_notes(str(drill), describe_leftover(leftover), hint="\n".join(steps))


def _report_cluster(
    run: Run, drills: Sequence[UnfinishedDrill], state: str, observations: Sequence[str]
) -> None:
    """Record and say what the cluster looks like after each of the drills."""
    # The lock and the latch must stay until the cluster has recovered, so they get no advice yet.
    problems = split_into_findings(
        *(each for each in observations if not isinstance(each, _LockFinding | _LatchFinding))
    )
    # Advice that fits a gate is wrong in the middle of a restore.
    restoring = any(drill.installed_start_guard or drill.is_frozen for drill in drills)
    advice = [] if restoring else [each.hint for each in problems]
    details = (
        format_cause_lines(e)
        if isinstance(e, _LeftoverFinding)
        else map(summarize_finding, split_into_findings(e))
        for e in observations
    )
    seen = dict.fromkeys(chain.from_iterable(details))
    headlines = list(map(summarize_finding, problems[:_MAX_PROBLEMS])) if state != "done" else []
    for drill in drills:
        steps = list(_suggest_next_steps(drill, run.cluster)) if state != "done" else []
        _record_check(run, drill, state=state, now=observations, next=steps, problems=headlines)
        run.notes += format_notes(str(drill), *seen, hint="\n".join([*steps, *advice]))


def list_abandoned_drills(run: Run) -> list[UnfinishedDrill]:
    """Return the unfinished drills of dead runs. A run that may be alive is left alone."""
    drills = find_unfinished_drills(run.ledger.read().lines)
    return [
        each for each in drills if each.run != run.ledger.run and not may_be_running(run, each.run)
    ]


def _find_target_worker(drill: UnfinishedDrill, cluster: Cluster) -> Node | None:
    """The worker it was to hurt; None for a drill on a control plane."""
    return next((node for node in cluster.workers if node.name == drill.target), None)


def _format_recovered_message(workers: Sequence[Node]) -> str:
    names = " and ".join(node.name for node in workers)
    return f"{names} schedulable and Ready, {_RECOVERED_MESSAGE}" if workers else _RECOVERED_MESSAGE


def _suggest_secret_check(drill: UnfinishedDrill) -> Iterator[str]:
    """Yield how to find out whether an exposed Secret was deleted, if the drill was deleting it."""
    if drill.changed_api_objects and getattr(
        gates.find_gate(drill.gate), "has_cleanup_stop", False
    ):
        yield f"it changed no host: `{COMMAND.gates} --gate={drill.gate}` says what there is now"


def _suggest_next_steps(drill: UnfinishedDrill, cluster: Cluster) -> Iterator[str]:
    worker = _find_target_worker(drill, cluster)
    if drill.is_frozen:
        yield "FREEZE: its reset may have begun; start nothing, kill nothing"
        yield "call the lead, who decides on the runbook's recovery options (F6-3)"
    elif worker and drill.started_drain:
        yield f"unless somebody else has cordoned {worker.name} since, uncordon it"
        yield f"on {cluster.first_control_plane.name}: `{KUBECTL} uncordon {worker.name}`"
    elif drill.changed_api_objects:
        yield from _suggest_secret_check(drill)
    elif drill.installed_start_guard:
        yield "the databases are untouched; if a server is stopped, start it so:"
        yield from format_manual_unseal_hint(cluster, drill.run).splitlines()
    elif worker is None and drill.made_changes:
        yield "the databases are untouched: what is stopped or masked may be unmasked and started"


def inspect_cluster_after_drill(
    cluster: Cluster,
    client: Client,
    workers: Sequence[Node],
    *,
    include_leftovers: bool = True,
    dead_run_ids: Collection[str] = (),
) -> tuple[list[str], list[str]]:
    """Return what is not as it should be, and what could not be checked.

    With `include_leftovers`, that includes the units of drills, the latch, and a lock that one of the `dead_run_ids`
    runs holds.
    """
    found: list[str] = []
    unknown: list[str] = []
    nodes, units = cluster.control_planes, DrillUnits(cluster, client)
    looks: list[Callable[[], Iterable[str]]] = [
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
        lambda: check_vip_on_preferred_server(Vip(cluster, client).status(), cluster),
        lambda: check_control_plane_health(cluster, client),
        lambda: (
            _check_no_lock_or_latch(DrillLocks(cluster, client, {}), dead_run_ids)
            if include_leftovers
            else ()
        ),
    ]
    for each in looks:
        try:
            found.extend(each())
        except InconclusiveError as undecided:
            unknown.append(str(undecided))
    return list(dict.fromkeys(found)), list(dict.fromkeys(unknown))


def _check_services_active(units: DrillUnits, node: Node) -> Iterator[str]:
    services = units.services(node)
    for unit in (services.keepalived, services.server):
        if unit.active != "active" or unit.file_state != "enabled":
            seen = f"{unit.name} is {unit.active} and {unit.file_state or unit.load}"
            yield Finding(seen, where=node.name, expected="must be active and enabled")


def _check_worker_available(heartbeat: NodeHeartbeat, node: Node) -> Findings:
    sign = heartbeat.for_node(node)
    return check_all(
        lambda: check_node_schedulable(sign.node, node),
        lambda: check_nodes_ready([sign], heartbeat.cluster.limits),
    )


def _check_no_drill_units(units: DrillUnits, node: Node) -> Iterator[str]:
    if left := units.leftovers(node):
        look = f"on {node.name}: `systemctl list-units --all 'rke2-undo-*' 'rke2-drill-*'`"
        yield _LeftoverFinding(
            f"{node.name} still has units of a drill", details=map(str, left), hint=look
        )


def _check_no_lock_or_latch(locks: DrillLocks, dead_run_ids: Collection[str]) -> Iterator[str]:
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
