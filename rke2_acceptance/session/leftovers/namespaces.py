"""What dead runs of this log left on the cluster is removed before the cluster is judged.

Only that: what another run makes just now, and what runs made that this log does not know, stays.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from datetime import timedelta
from functools import partial
from typing import TYPE_CHECKING, Any

from rke2_acceptance.applylog.alive import alive
from rke2_acceptance.applylog.canonical import moment
from rke2_acceptance.applylog.errors import LedgerError
from rke2_acceptance.applylog.record import Kind
from rke2_acceptance.asking.answers import excerpt
from rke2_acceptance.asking.kube.namespaces import Namespaces
from rke2_acceptance.asking.waits import eventually
from rke2_acceptance.gates.gate import Phase
from rke2_acceptance.inventory.verdicts import Undecided
from rke2_acceptance.session.leftovers import volumes
from rke2_acceptance.short_lived.removal import Doomed, Removal
from rke2_acceptance.short_lived.tool_namespaces import ADOPT, Adoption

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Sequence

    from rke2_acceptance.applylog.record import Line
    from rke2_acceptance.asking.kube.namespaces import Namespace
    from rke2_acceptance.asking.requests import Request
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.session.run import Run


@dataclass(slots=True)
class Leftovers:
    """Whose short-lived namespaces there are.

    Attributes:
        dead: of runs of this log that are dead: to be removed.
        living: of runs of this log that are alive.
        others: of runs that this log does not know.
    """

    dead: list[Doomed] = field(default_factory=list)
    living: list[Namespace] = field(default_factory=list)
    others: list[Namespace] = field(default_factory=list)


@dataclass(frozen=True, slots=True)
class _Adopted:
    """A tool's namespaces that a run of this log let be made and did not see gone."""

    run: str
    adoption: Adoption
    line: Line

    def made(self, namespace: Namespace, skew: float) -> bool:
        """Whether it came to be while the tool may have been running."""
        if namespace.created is None:
            return False
        began, within = moment(self.line.at), self.line.fields.get("within")
        lasts = within if isinstance(within, int | float) else 0.0
        early = namespace.created < began - timedelta(seconds=skew + 1)
        late = namespace.created > began + timedelta(seconds=skew + lasts)
        return not (early or late)


def requests(phase: Phase, cluster: Cluster) -> Sequence[Request]:
    """What tells it; nothing before phase E, when the API is not asked with the kubeconfig yet."""
    return Namespaces.listed.requests(cluster) if phase.position >= Phase.E.position else ()


def leftovers(
    lines: Iterable[Line],
    there: Sequence[Namespace],
    own: str,
    is_alive: Callable[[str], bool],
    skew: float,
) -> Leftovers:
    """Sort what is there by whose it is.

    Args:
        lines: the log.
        there: all namespaces.
        own: this run, which has made nothing yet.
        is_alive: whether a run of this log is.
        skew: seconds that the API's clock may differ.
    """
    known, adopted = _read(lines, own)
    found = Leftovers()
    for each in there:
        if each.run is None or each.run == own:
            continue
        if each.run not in known:
            found.others.append(each)
        elif is_alive(each.run):
            found.living.append(each)
        else:
            found.dead.append(Doomed(each.name, each.run, each.uid))
    taken = {each.name for each in found.dead}
    for tool in adopted:
        made = (each for each in there if each.run is None and tool.made(each, skew))
        of_it = [each for each in tool.adoption.of(made, tool.run) if each.name not in taken]
        if of_it and not is_alive(tool.run):
            found.dead += of_it
            taken |= {each.name for each in of_it}
    return found


def _read(lines: Iterable[Line], own: str) -> tuple[set[str], list[_Adopted]]:
    """The other runs of the log, and the tools whose namespaces were not seen gone."""
    known: set[str] = set()
    adopted: dict[tuple[str, str], _Adopted] = {}
    for line in lines:
        if line.run == own:
            continue
        known.add(line.run)
        prefix, before = line.fields.get("prefix"), line.fields.get("before")
        if line.kind is not Kind.STEP or line.fields.get("step") != ADOPT:
            continue
        if not isinstance(prefix, str) or not prefix:
            continue
        if line.fields.get("state") == "done":
            adopted.pop((line.run, prefix), None)
        elif isinstance(before, list):
            adoption = Adoption(prefix, frozenset(map(str, before)))
            adopted[line.run, prefix] = _Adopted(line.run, adoption, line)
    return known, list(adopted.values())


def sweep(run: Run) -> bool:
    """Remove what dead runs left, and tell of it; whether the cluster was changed.

    It never fails: what could not be asked or removed is told as that.
    """
    own, living = run.ledger.run, partial(may_live, run)
    claimed = volumes.unfinished(run.ledger.read().lines, own, living)
    try:
        there = Namespaces(run.cluster, run.asker).listed()
    except Undecided as undecided:
        if claimed or _may_have_left(run):
            run.notes.append(f"what earlier runs may have left could not be asked: {undecided}")
        return False
    found = leftovers(run.ledger.read().lines, there, own, living, run.cluster.limits.clock_skew)
    run.notes.extend(_left_alone(found))
    removed = _remove(run, found)
    volumes.see_gone(run, claimed, fresh=removed)
    return removed


def _remove(run: Run, found: Leftovers) -> bool:
    """Remove what dead runs left; whether there was anything."""
    if not found.dead:
        return False
    names = [f"{each.name} (run {each.run})" for each in found.dead]
    try:
        _removal(run).remove(found.dead)
    except Undecided as undecided:
        run.notes.append(f"a dead run left {', '.join(names)}, and not all is removed: {undecided}")
    else:
        run.notes.append(f"a dead run had left {', '.join(names)}; it is removed, and gone")
    finally:
        run.live.clear()
    return True


def _removal(run: Run) -> Removal:
    def log(what: str, /, **fields: Any) -> bool:
        return run.write(Kind.STEP, gate=None, step=what, **fields)

    wait = partial(eventually, on_wait=run.live.waiting)
    return Removal(run.cluster, run.asker, run.asker.forget, log, wait)


def may_live(run: Run, other: str) -> bool:
    """Whether another run of the log is alive, for all that can be told."""
    try:
        return alive(run.ledger.folder, other)
    except LedgerError:
        # What cannot be told is left alone.
        return True


def _left_alone(found: Leftovers) -> Iterator[str]:
    for each in found.living:
        yield f"namespace {each.name} is of run {each.run}, which is running: it is left alone"
    for each in found.others:
        yield (
            f"namespace {excerpt(each.name)} is of run {excerpt(each.run or '')}, which is not in "
            "this log (another controller's?): it is left alone; if that run is dead: "
            f"kubectl delete namespace {each.name}"
        )


def _may_have_left(run: Run) -> bool:
    """Whether an earlier run made something that the log does not say is gone."""
    made: set[tuple[str, str]] = set()
    for line in run.ledger.read().lines:
        step = str(line.fields.get("step", ""))
        if line.kind is not Kind.STEP or line.run == run.ledger.run:
            continue
        if step.startswith("make Namespace ") and line.fields.get("state") == "sending":
            made.add((line.run, step.removeprefix("make ")))
        elif step.startswith("remove Namespace ") and line.fields.get("state") == "done":
            made.discard((str(line.fields.get("of")), step.removeprefix("remove ")))
    return bool(made)
