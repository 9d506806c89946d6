"""What a run tells first: drills of earlier runs that were not finished, and what is true now."""

from __future__ import annotations

from functools import partial
from itertools import chain
from typing import TYPE_CHECKING

from rke2_acceptance.applylog.counting.unfinished import unfinished
from rke2_acceptance.asking.commands import KUBECTL
from rke2_acceptance.asking.findings import Finding, all_of
from rke2_acceptance.asking.milestones import LOOKED_AFTER
from rke2_acceptance.drills.locks import Locks, held_by
from rke2_acceptance.drills.notes import in_short, noted, parts, rows_of
from rke2_acceptance.drills.units import DrillUnits
from rke2_acceptance.inventory.installation import COMMAND
from rke2_acceptance.inventory.verdicts import Undecided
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
    from collections.abc import Callable, Iterable, Iterator, Sequence

    from rke2_acceptance.applylog.counting.unfinished import Unfinished
    from rke2_acceptance.asking.findings import Findings
    from rke2_acceptance.asking.requests import Asker
    from rke2_acceptance.inventory.cluster import Cluster, Node
    from rke2_acceptance.session.run import Run

_WHOLE = "the control planes are healthy, no unit of a drill is left, neither lock nor latch is set"


class _Trace(Finding):
    """A unit or a flag: it is told with its details, which say whose it is."""


def tell(run: Run) -> None:
    """Undo what dead runs left on workers and of edits; ask what is true then, and record it.

    It never fails: what cannot be asked is told as that.
    """
    for drill in of_others(run):
        if drill.sealing and _abandoned(run, drill):
            run.notes += seals.free(context_of(run, drill), drill)
    if not (drills := of_others(run)):
        return
    hurt = [(drill, _worker(drill, run.cluster)) for drill in drills]
    left: list[str] = []
    for drill, worker in hurt:
        if worker and _abandoned(run, drill):
            run.notes += undo_on_worker(context_of(run, drill), worker, drained=drill.drained)
        elif undone := undo_edit(run, drill):
            told, settled = undone
            (run.notes if settled else left).append(told)
    run.asker.forget()
    workers = list(dict.fromkeys(worker for _, worker in hurt if worker))
    found, unknown = look(run.cluster, run.asker, workers)
    unknown += left
    state = "failed" if found else "unknown" if unknown else "done"
    now = [*found, *unknown] or [_whole(workers)]
    # Advice that fits a gate is wrong in the middle of a restore.
    restoring = any(drill.sealing or drill.froze for drill in drills)
    advice = [] if restoring else [each.look for each in parts(*now)]
    for drill, worker in hurt:
        next_steps = list(_next_steps(drill, worker, run.cluster)) if state != "done" else []
        about = {"gate": drill.gate, "of": drill.run, "last": drill.steps[-1].seq}
        run.step(LOOKED_AFTER, state=state, now=now, next=next_steps, **about)
        details = (rows_of(e) if isinstance(e, _Trace) else map(in_short, parts(e)) for e in now)
        seen = dict.fromkeys(chain.from_iterable(details))
        run.notes += noted(str(drill), *seen, look="\n".join([*next_steps, *advice]))
    run.asker.forget()


def of_others(run: Run) -> list[Unfinished]:
    """The unfinished drills of other runs."""
    return [each for each in unfinished(run.ledger.read().lines) if each.run != run.ledger.run]


def _abandoned(run: Run, drill: Unfinished) -> bool:
    """Whether its undo is this run's to finish: a run that may be alive is left alone."""
    return not drill.recovered and not may_live(run, drill.run)


def _worker(drill: Unfinished, cluster: Cluster) -> Node | None:
    """The worker it was to hurt; None for a drill on a control plane."""
    return next((node for node in cluster.workers if node.name == drill.target), None)


def _whole(workers: Sequence[Node]) -> str:
    names = " and ".join(node.name for node in workers)
    return f"{names} schedulable and Ready, {_WHOLE}" if workers else _WHOLE


def _next_steps(drill: Unfinished, worker: Node | None, cluster: Cluster) -> Iterator[str]:
    if not drill.ended:
        yield f"if run {drill.run} is still running, leave it alone"
    if drill.froze:
        yield "FREEZE: its reset may have begun; start nothing, kill nothing"
        yield "call the lead, who decides on the runbook's recovery options (F6-3)"
    elif worker and drill.drained:
        yield f"unless somebody else has cordoned {worker.name} since, uncordon it"
        yield f"on {cluster.first_control_plane.name}: `{KUBECTL} uncordon {worker.name}`"
    elif drill.objects:
        yield f"it changed no host: `{COMMAND.gates} --gate={drill.gate}` says what there is now"
    elif drill.sealing:
        yield "the databases are untouched; if a server is stopped, start it so:"
        yield from by_hand(cluster, drill.run).splitlines()
    elif worker is None and drill.changed:
        yield "the databases are untouched: what is stopped or masked may be unmasked and started"


def look(
    cluster: Cluster, asker: Asker, workers: Sequence[Node], *, traces: bool = True
) -> tuple[list[str], list[str]]:
    """What is not as it should be, and what could not be asked; `traces`: units and flags too."""
    found: list[str] = []
    unknown: list[str] = []
    nodes, units = cluster.control_planes, DrillUnits(cluster, asker)
    looks: list[Callable[[], Iterable[str]]] = [
        *(partial(_services, units, node) for node in nodes),
        *(partial(_units, units, node) for node in (*nodes, *workers) if traces),
        *(partial(_takes_pods, NodeHeartbeat(cluster, asker), node) for node in workers),
        lambda: held_by_the_best(Vip(cluster, asker).holding(), cluster),
        lambda: unhealthy(cluster, asker),
        lambda: map(_Trace, _flags(Locks(cluster, asker, {}))) if traces else (),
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


def _flags(flags: Locks) -> Iterator[str]:
    names = flags.names()
    if "lock" in names:
        yield held_by(flags.holder())
    if "latch" in names:
        yield flags.latched()
    if "STOP" in names:
        yield flags.stopped()
