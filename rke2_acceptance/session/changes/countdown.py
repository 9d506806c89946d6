"""Before the first change to a real cluster: what will happen, who answers for it, time to stop."""

from __future__ import annotations

import re
import time
from typing import TYPE_CHECKING, Final

from rke2_acceptance.asking.commands import KUBECTL, UNIT_KUBECTL
from rke2_acceptance.asking.requests import KUBERNETES, HostCommand, KubeChange, line_of
from rke2_acceptance.drills.placeholders import shown
from rke2_acceptance.drills.plan import Asked, Remark
from rke2_acceptance.inventory.installation import COMMAND
from rke2_acceptance.session.outcomes import Interrupted

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from rke2_acceptance.drills.authorization import Authorization
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.session.commands.dry_run import Section
    from rke2_acceptance.session.output.live import LiveLine

_TIMER = re.compile(r" --on-active=(?P<after>\d+)s ")
_JOB: Final = " -- "
_WIDTH: Final = 100


def count_down(live: LiveLine, cluster: str, seconds: float) -> None:
    """Let the time pass in which nothing has been changed yet.

    Raises:
        Interrupted: somebody stopped it.
    """
    end = time.monotonic() + seconds
    try:
        while (left := end - time.monotonic()) > 0:
            live.say(f"{cluster}: the first change in {left:.0f} s; Ctrl-C: nothing is changed")
            time.sleep(min(left, 0.2))
    except KeyboardInterrupt as signal:
        raise Interrupted(
            f"interrupted before the first change ({str(signal) or 'SIGINT'}): nothing was changed"
        ) from None
    finally:
        live.clear()


def announcement(cluster: Cluster, given: Authorization, plan: Iterable[Section]) -> Iterator[str]:
    """What the authorization covers and what will be changed, in short."""
    what = f"{', '.join(sorted(given.scope))} until {given.until:%Y-%m-%d %H:%M:%S}Z"
    yield f"{cluster.name} is a real cluster. {given.name} authorizes {what}."
    yield f"This run of {given.operator} changes:"
    for section in plan:
        if section.gate and section.gate.id in given.scope:
            yield f"{section.key}  {section.gate.title}"
            yield from (f"  {shown(line)}" for line in _in_short(section))
    yield f"{COMMAND.gates} --plan with the same selection shows every command."


def _in_short(section: Section) -> Iterator[str]:
    for change in section.changes:
        for host, command in _commands([change]):
            if not _TIMER.search(command):
                yield f"{change.change}, {host}: {_doing(command)}"
    remarks = (entry for entry in section.entries if isinstance(entry, Remark))
    yield from (f"expected: {remark.text}" for remark in remarks if remark.outage)
    yield from _undo(section)


def _doing(command: str) -> str:
    """A command in short: of one that runs as a unit, what the unit does."""
    job = command.partition(_JOB)[2] or command
    for kubectl in (KUBECTL, UNIT_KUBECTL):
        job = job.replace(kubectl, "kubectl")
    return job if len(job) <= _WIDTH else f"{job[: _WIDTH - 1]}…"


def _undo(section: Section) -> Iterator[str]:
    for host, command in _commands(section.changes):
        if timer := _TIMER.search(command):
            yield f"undo: by this run; if it dies, by {host} itself within {timer['after']} s"
    conditions: dict[str, list[str]] = {}
    for each in section.entries:
        if isinstance(each, Asked) and each.change and each.only_if:
            when = f"{'undo' if each.undoes else 'only'}, if {each.only_if}"
            hosts = ", ".join(host for host, _ in _commands([each]))
            conditions.setdefault(when, []).append(f"{each.change} on {hosts}")
    for when, steps in conditions.items():
        yield f"{when}: {', '.join(steps)}"


def _commands(entries: Iterable[Asked]) -> Iterator[tuple[str, str]]:
    for entry in entries:
        for request in entry.requests:
            if isinstance(request, HostCommand):
                yield request.host, request.command
            elif isinstance(request, KubeChange):
                yield KUBERNETES, line_of(request)
