"""Volumes of dead runs' claims: seen to be gone, or told, before the cluster is judged."""

from __future__ import annotations

from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING

from rke2_acceptance.applylog.record import Kind
from rke2_acceptance.asking.requests import KUBERNETES
from rke2_acceptance.asking.waits import eventually
from rke2_acceptance.inventory.verdicts import Undecided
from rke2_acceptance.subjects.ceph.csi.claimed import CLAIMED, left_in, nothing_to_wait_for
from rke2_acceptance.subjects.ceph.csi.volumes import Volumes
from rke2_acceptance.subjects.ceph.csi.volumes_judge import left_behind

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from rke2_acceptance.applylog.record import Line
    from rke2_acceptance.asking.requests import Request
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.session.run import Run
    from rke2_acceptance.subjects.ceph.csi.volumes import Volume


@dataclass(frozen=True, slots=True)
class Claimed:
    """The namespace in which a run claimed volumes."""

    space: str
    run: str


def unfinished(
    lines: Iterable[Line], own: str, is_alive: Callable[[str], bool]
) -> tuple[Claimed, ...]:
    """Where dead runs of the log claimed volumes that nobody has seen gone."""
    found: dict[str, Claimed] = {}
    for line in lines:
        space = line.fields.get("space")
        if line.kind is not Kind.STEP or line.fields.get("step") != CLAIMED:
            continue
        if not isinstance(space, str) or line.run == own:
            continue
        if line.fields.get("state") == "sending":
            found[space] = Claimed(space, line.run)
        elif line.fields.get("state") == "done":
            found.pop(space, None)
    return tuple(each for each in found.values() if not is_alive(each.run))


def requests(cluster: Cluster) -> Sequence[Request]:
    """What tells it, for the plan."""
    return Volumes.listed.requests(cluster)


def see_gone(run: Run, claimed: Sequence[Claimed], *, fresh: bool) -> None:
    """See that none of their volumes is left, and tell of those that are. It never fails.

    Args:
        run: the run that looks.
        claimed: where there may be some.
        fresh: their claims have just been removed, so that the driver may still be at it.
    """
    spaces = {each.space: each.run for each in claimed}
    if not spaces:
        return
    seen: list[tuple[Volume, ...]] = []

    def look() -> tuple[Volume, ...]:
        try:
            there = Volumes(run.cluster, run.asker).listed.again()
        except Undecided:
            run.asker.forget()
            raise
        seen[:] = [left_in(there, spaces)]
        return seen[0]

    limits = run.cluster.limits
    names = " and ".join(spaces)
    wait = partial(eventually, on_wait=run.live.waiting)
    try:
        wait(
            look,
            nothing_to_wait_for,
            within=limits.trial_removal if fresh else 0.0,
            every=limits.trial_poll,
            what=f"no volume of {names} is left",
        )
    except Undecided as undecided:
        run.notes.append(f"whether volumes of {names} are left could not be asked: {undecided}")
        return
    except AssertionError:
        pass
    finally:
        run.live.clear()
    _tell(run, spaces, seen[0])


def _tell(run: Run, spaces: dict[str, str], left: Sequence[Volume]) -> None:
    for space, of in spaces.items():
        mine = left_in(left, {space})
        state = "failed" if mine else "done"
        run.write(
            Kind.STEP, gate=None, step=CLAIMED, state=state, host=KUBERNETES, space=space, of=of
        )
        if mine:
            run.notes.append(f"dead run {of}: {left_behind(mine)}")
