"""What a run tells first: drills of earlier runs that were not finished, and what is true now."""

from __future__ import annotations

import shlex
from functools import partial
from itertools import chain
from typing import TYPE_CHECKING

from rke2_acceptance import gates
from rke2_acceptance.applylog.counting.undos import LeftoverLocks
from rke2_acceptance.applylog.counting.unfinished import unfinished
from rke2_acceptance.applylog.running import running_drills
from rke2_acceptance.asking.commands import KUBECTL
from rke2_acceptance.asking.findings import Finding, all_of
from rke2_acceptance.asking.milestones import LOOKED_AFTER
from rke2_acceptance.drills.locks import Locks, held_by
from rke2_acceptance.drills.notes import in_short, noted, parts, rows_of
from rke2_acceptance.drills.units import DrillUnits
from rke2_acceptance.inventory.installation import COMMAND
from rke2_acceptance.inventory.verdicts import Undecided
from rke2_acceptance.report.drill_advice import describe_leftover, unlock_options
from rke2_acceptance.session.leftovers import seals
from rke2_acceptance.session.leftovers.changed_objects import context_of, undo_edit, undo_on_worker
from rke2_acceptance.session.leftovers.objects import may_live
from rke2_acceptance.subjects.control_plane.health import unhealthy
from rke2_acceptance.subjects.nodes.node_heartbeat import NodeHeartbeat
from rke2_acceptance.subjects.nodes.readiness import ready
from rke2_acceptance.subjects.restore.seal import by_hand
from rke2_acceptance.subjects.vip.vip import Vip, held_by_the_best
from rke2_acceptance.subjects.workers.cordon import schedulable

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable, Iterator, Sequence

    from rke2_acceptance.applylog.counting.unfinished import Unfinished
    from rke2_acceptance.asking.findings import Findings
    from rke2_acceptance.asking.requests import Asker
    from rke2_acceptance.inventory.cluster import Cluster, Node
    from rke2_acceptance.session.run import Run

_WHOLE = "the control planes are healthy, no unit of a drill is left, nor its lock or latch"
_MAX_PROBLEMS = 4


class _Trace(Finding):
    """A unit or a flag: it is told with its details, which say whose it is."""


class _Lock(_Trace):
    """The lock of a dead run. It blocks further drills and does not affect the cluster."""

    holder: str


class _Latch(_Trace):
    """The latch. It blocks further drills and does not affect the cluster."""


def tell(run: Run) -> None:
    """Undo what dead runs left on workers and of edits; ask what is true then, and record it.

    It never fails: what cannot be asked is told as that.
    """
    if running_drills(run.ledger.folder, run.ledger.run):
        # Its faults would be mistaken for what a dead run left.
        return
    for drill in of_others(run):
        if drill.sealing and not drill.recovered:
            run.notes += seals.free(context_of(run, drill), drill)
    if not (drills := of_others(run)):
        return
    hurt = [(drill, _worker(drill, run.cluster)) for drill in drills]
    left: list[str] = []
    for drill, worker in hurt:
        if worker and not drill.recovered:
            run.notes += undo_on_worker(context_of(run, drill), worker, drained=drill.drained)
        elif undone := undo_edit(run, drill):
            told, settled = undone
            (run.notes if settled else left).append(told)
    run.asker.forget()
    workers = list(dict.fromkeys(worker for _, worker in hurt if worker))
    found, unknown = look(run.cluster, run.asker, workers, dead=[each.run for each in drills])
    state = "failed" if found else "unknown" if unknown or left else "done"
    now = [*found, *unknown, *left] or [_whole(workers)]
    only_locks = all(isinstance(each, _Lock | _Latch) for each in now)
    # A FREEZE ends only when a person clears the latch.
    if only_locks and not any(drill.froze for drill in drills):
        _report_locks(run, drills, now)
    else:
        _report_cluster(run, drills, state, now)
    run.asker.forget()


def _record_check(run: Run, drill: Unfinished, **fields: object) -> None:
    run.step(LOOKED_AFTER, gate=drill.gate, of=drill.run, last=drill.steps[-1].seq, **fields)


def _report_locks(run: Run, drills: Sequence[Unfinished], locks: Sequence[str]) -> None:
    """Record and say that the cluster has recovered, and how to unlock further drills."""
    holder = next((each.holder for each in locks if isinstance(each, _Lock)), "")
    latch = any(isinstance(each, _Latch) for each in locks)
    for drill in drills:
        leftover = LeftoverLocks(drill.gate, holder, latch)
        steps = [shlex.join([COMMAND.gates, *unlock_options(leftover)]), *_secret_step(drill)]
        left = {"recovered": True, "lock_of": holder, "latch": latch}
        _record_check(run, drill, state="failed", now=locks, next=steps, **left)
        run.notes += noted(str(drill), describe_leftover(leftover), look="\n".join(steps))


def _report_cluster(run: Run, drills: Sequence[Unfinished], state: str, now: Sequence[str]) -> None:
    """Record and say what the cluster looks like after each of the drills."""
    # The lock and the latch must stay until the cluster has recovered, so they get no advice yet.
    problems = parts(*(each for each in now if not isinstance(each, _Lock | _Latch)))
    # Advice that fits a gate is wrong in the middle of a restore.
    restoring = any(drill.sealing or drill.froze for drill in drills)
    advice = [] if restoring else [each.look for each in problems]
    details = (rows_of(e) if isinstance(e, _Trace) else map(in_short, parts(e)) for e in now)
    seen = dict.fromkeys(chain.from_iterable(details))
    headlines = list(map(in_short, problems[:_MAX_PROBLEMS])) if state != "done" else []
    for drill in drills:
        steps = list(_next_steps(drill, run.cluster)) if state != "done" else []
        _record_check(run, drill, state=state, now=now, next=steps, problems=headlines)
        run.notes += noted(str(drill), *seen, look="\n".join([*steps, *advice]))


def of_others(run: Run) -> list[Unfinished]:
    """Return the unfinished drills of dead runs. A run that may be alive is left alone."""
    drills = unfinished(run.ledger.read().lines)
    return [each for each in drills if each.run != run.ledger.run and not may_live(run, each.run)]


def _worker(drill: Unfinished, cluster: Cluster) -> Node | None:
    """The worker it was to hurt; None for a drill on a control plane."""
    return next((node for node in cluster.workers if node.name == drill.target), None)


def _whole(workers: Sequence[Node]) -> str:
    names = " and ".join(node.name for node in workers)
    return f"{names} schedulable and Ready, {_WHOLE}" if workers else _WHOLE


def _secret_step(drill: Unfinished) -> Iterator[str]:
    """Yield how to find out whether an exposed Secret was deleted, if the drill was deleting it."""
    if drill.objects and getattr(gates.find(drill.gate), "remedied", False):
        yield f"it changed no host: `{COMMAND.gates} --gate={drill.gate}` says what there is now"


def _next_steps(drill: Unfinished, cluster: Cluster) -> Iterator[str]:
    worker = _worker(drill, cluster)
    if drill.froze:
        yield "FREEZE: its reset may have begun; start nothing, kill nothing"
        yield "call the lead, who decides on the runbook's recovery options (F6-3)"
    elif worker and drill.drained:
        yield f"unless somebody else has cordoned {worker.name} since, uncordon it"
        yield f"on {cluster.first_control_plane.name}: `{KUBECTL} uncordon {worker.name}`"
    elif drill.objects:
        yield from _secret_step(drill)
    elif drill.sealing:
        yield "the databases are untouched; if a server is stopped, start it so:"
        yield from by_hand(cluster, drill.run).splitlines()
    elif worker is None and drill.changed:
        yield "the databases are untouched: what is stopped or masked may be unmasked and started"


def look(
    cluster: Cluster,
    asker: Asker,
    workers: Sequence[Node],
    *,
    traces: bool = True,
    dead: Collection[str] = (),
) -> tuple[list[str], list[str]]:
    """Return what is not as it should be, and what could not be checked.

    With `traces`, that includes the units of drills, the latch, and a lock that one of the `dead`
    runs holds.
    """
    found: list[str] = []
    unknown: list[str] = []
    nodes, units = cluster.control_planes, DrillUnits(cluster, asker)
    looks: list[Callable[[], Iterable[str]]] = [
        *(partial(_services, units, node) for node in nodes),
        *(partial(_units, units, node) for node in (*nodes, *workers) if traces),
        *(partial(_takes_pods, NodeHeartbeat(cluster, asker), node) for node in workers),
        lambda: held_by_the_best(Vip(cluster, asker).holding(), cluster),
        lambda: unhealthy(cluster, asker),
        lambda: _flags(Locks(cluster, asker, {}), dead) if traces else (),
    ]
    for each in looks:
        try:
            found.extend(each())
        except Undecided as undecided:
            unknown.append(str(undecided))
    return list(dict.fromkeys(found)), list(dict.fromkeys(unknown))


def _services(units: DrillUnits, node: Node) -> Iterator[str]:
    services = units.services(node)
    for unit in (services.keepalived, services.server):
        if unit.active != "active" or unit.file_state != "enabled":
            seen = f"{unit.name} is {unit.active} and {unit.file_state or unit.load}"
            yield Finding(seen, where=node.name, right="must be active and enabled")


def _takes_pods(vitals: NodeHeartbeat, node: Node) -> Findings:
    sign = vitals.of_one(node)
    return all_of(
        lambda: schedulable(sign.node, node), lambda: ready([sign], vitals.cluster.limits)
    )


def _units(units: DrillUnits, node: Node) -> Iterator[str]:
    if left := units.leftovers(node):
        look = f"on {node.name}: `systemctl list-units --all 'rke2-undo-*' 'rke2-drill-*'`"
        yield _Trace(f"{node.name} still has units of a drill", rows=map(str, left), look=look)


def _flags(flags: Locks, dead: Collection[str]) -> Iterator[str]:
    names = flags.names()
    if "lock" in names:
        owner = flags.holder()
        # A run that is killed while it takes the lock leaves one without an owner.
        if (holder := str(owner.get("run", [*dead, ""][0]))) in dead:
            lock = _Lock(held_by(owner))
            lock.holder = holder
            yield lock
    if "latch" in names:
        yield _Latch(flags.latched())
