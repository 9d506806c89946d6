"""Secrets, namespaces and volumes of this log's dead runs go before the cluster is judged.

Only those: what a living run makes, and what runs made that this log does not know, stays. Nothing
here fails: what cannot be asked or removed is told in the run's notes.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final

from rke2_acceptance.applylog.alive import may_be_alive
from rke2_acceptance.applylog.canonical import moment
from rke2_acceptance.applylog.record import Kind, Line
from rke2_acceptance.asking.answers import excerpt
from rke2_acceptance.asking.kube.namespaces import Namespace, Namespaces
from rke2_acceptance.asking.requests import KUBERNETES, Request
from rke2_acceptance.asking.waits import eventually
from rke2_acceptance.drills.notes import noted
from rke2_acceptance.gates.gate import Phase
from rke2_acceptance.inventory.verdicts import Undecided
from rke2_acceptance.short_lived.removal import ADOPT, Adoption, Doomed
from rke2_acceptance.short_lived.trial import Trial
from rke2_acceptance.subjects.ceph.csi.volumes import (
    CLAIMED,
    Volumes,
    left_behind,
    left_in,
    nothing_to_wait_for,
)
from rke2_acceptance.subjects.secrets.own_secret import MAKE, REMOVE, SPACE, OwnSecret

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.session.run import Run

SECRET: Final = MAKE, REMOVE
NAMESPACE: Final = "make Namespace ", "remove Namespace "
VOLUMES: Final = CLAIMED, CLAIMED
TOOL: Final = ADOPT, ADOPT
"""Each kind of thing by its steps: the one that is `sending` first, the one that is `done` last."""


def not_seen_gone(lines: Iterable[Line], own: str, kind: tuple[str, str]) -> dict[str, Line]:
    """What other runs may have made and nobody saw gone: its name, and the line announcing it."""
    found: dict[str, Line] = {}
    for line in (each for each in lines if each.kind is Kind.STEP):
        state = line.fields.get("state")
        if state == "sending" and line.run != own and (name := _name(line, kind[0])):
            found[name] = line
        elif state == "done":
            found.pop(_name(line, kind[1]), None)
    return found


def _name(line: Line, title: str) -> str:
    """What a step of that title is about; empty for another step."""
    match line.fields:
        case {"step": step, "space": str(space)} if step == title == CLAIMED:
            return space
        case {"step": step, "prefix": str(prefix)} if step == title == ADOPT and prefix:
            return f"{prefix}* of {line.run}"
        case {"step": str(step)} if step.startswith(title) and title not in {CLAIMED, ADOPT}:
            return step.removeprefix(title)
    return ""


def may_live(run: Run, other: str) -> bool:
    """Whether another run of the log is alive, for all that can be told."""
    return may_be_alive(run.ledger.folder, other)


def _trial(run: Run) -> Trial:
    """A trial of no gate: it looks and removes as the dead run's own would have."""
    wait = partial(eventually, on_wait=run.live.waiting)
    return Trial(run.cluster, run.asker, run.ledger.run, "", run.asker.forget, run.step, wait)


def _remove(run: Run, what: str, remove: Callable[[], None], gone: str) -> None:
    try:
        remove()
    except Undecided as undecided:
        run.notes += noted(f"a dead run {what}, and it is NOT removed", undecided)
    else:
        run.notes.append(f"a dead run {what}; it is {gone}")
    finally:
        run.live.clear()


def sweep_secrets(run: Run) -> None:
    """Remove the Secrets of gate 0.8. They may be there before phase E, so the log alone tells."""
    for name, line in not_seen_gone(run.ledger.read().lines, run.ledger.run, SECRET).items():
        told = f"Secret {SPACE}/{name} (run {line.run})"
        if may_live(run, line.run):
            run.notes.append(f"{told} is of a run that may be alive, and is left alone")
            continue
        secret = OwnSecret(run.cluster, run.asker, run.ledger.run, run.step)
        _remove(run, f"may have left {told}", partial(secret.remove_of, name, line.run), "gone")
        run.asker.forget()


def namespace_requests(phase: Phase, cluster: Cluster) -> Sequence[Request]:
    """What tells of namespaces; nothing before phase E, when there is no kubeconfig yet."""
    return Namespaces.listed.requests(cluster) if phase.position >= Phase.E.position else ()


def sweep_namespaces(run: Run) -> bool:
    """Remove namespaces, and see their volumes gone; whether the cluster was changed."""
    lines, own, lives = run.ledger.read().lines, run.ledger.run, partial(may_live, run)
    claimed = claimed_by_dead(lines, own, lives)
    try:
        there = Namespaces(run.cluster, run.asker).listed()
    except Undecided as undecided:
        if claimed or not_seen_gone(lines, own, NAMESPACE):
            run.notes += noted("nobody knows whether earlier runs left namespaces", undecided)
        return False
    # The log is read again: a run that began meanwhile may have made one of them.
    dead, notes = sort_out(
        run.ledger.read().lines, there, own, lives, run.cluster.limits.clock_skew
    )
    run.notes += [line for note in notes.values() for line in note.splitlines()]
    if dead:
        names = ", ".join(f"{each.name} (run {each.run})" for each in dead)
        remove = partial(_trial(run).removal().remove, dead)
        _remove(run, f"had left {names}", remove, "removed, and gone")
    if claimed:
        # The driver may still be at it only if the claims have just been removed.
        _see_volumes_gone(run, claimed, run.cluster.limits.trial_removal if dead else 0.0)
    return bool(dead)


def sort_out(
    lines: Sequence[Line],
    there: Sequence[Namespace],
    own: str,
    lives: Callable[[str], bool],
    skew: float,
) -> tuple[list[Doomed], dict[str, str]]:
    """The namespaces of dead runs, and by name why those of other runs are left alone."""
    dead, notes, runs = {}, {}, {line.run for line in lines}
    for each in there:
        name, of = each.name, each.run
        if of is None or of == own:
            continue
        if of not in runs:
            notes[name] = (
                f"namespace {excerpt(name)} is left alone: its run is not in this log\n"
                f"seen: run {excerpt(of)} made it, perhaps on another controller\n"
                f"look: if that run is dead: `kubectl delete namespace {name}`"
            )
        elif lives(of):
            notes[name] = f"namespace {name} is of run {of}, which is running: it is left alone"
        else:
            dead[name] = Doomed(name, of, each.uid)
    for line in not_seen_gone(lines, own, TOOL).values():
        if (made := _made_by_tool(line, there, skew)) and not lives(line.run):
            dead |= {each.name: each for each in made if each.name not in dead}
    return list(dead.values()), notes


def _made_by_tool(line: Line, there: Sequence[Namespace], skew: float) -> list[Doomed]:
    """Those without a label that came to be while it may have run, by a clock `skew` s off."""
    before, within = line.fields.get("before"), line.fields.get("within")
    if not isinstance(before, list):
        return []
    began, lasts = moment(line.at), within if isinstance(within, int | float) else 0.0
    meanwhile = (
        each
        for each in there
        if each.run is None and each.created
        if -skew - 1 <= (each.created - began).total_seconds() <= lasts + skew
    )
    return Adoption(str(line.fields["prefix"]), frozenset(map(str, before))).of(meanwhile, line.run)


def claimed_by_dead(
    lines: Iterable[Line], own: str, lives: Callable[[str], bool]
) -> dict[str, str]:
    """Namespace to dead run, where that claimed volumes which nobody has seen gone."""
    claimed = not_seen_gone(lines, own, VOLUMES)
    return {space: line.run for space, line in claimed.items() if not lives(line.run)}


def _see_volumes_gone(run: Run, spaces: dict[str, str], within: float) -> None:
    names = " and ".join(spaces)
    try:
        left = _trial(run).last(
            lambda: left_in(Volumes(run.cluster, run.asker).listed.again(), spaces),
            nothing_to_wait_for,
            within=within,
            what=f"no volume of {names} is left",
        )
    except Undecided as undecided:
        run.notes += noted(f"nobody knows whether volumes of {names} are left", undecided)
        return
    finally:
        run.live.clear()
    for space, of in spaces.items():
        its = left_in(left, {space})
        run.step(CLAIMED, state="failed" if its else "done", host=KUBERNETES, space=space, of=of)
        if its:
            run.notes += noted(f"dead run {of} left a volume", left_behind(its))
