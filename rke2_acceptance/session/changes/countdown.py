"""Announces the first change to a real cluster, and gives the operator time to cancel it."""

from __future__ import annotations

import re
import time
from typing import TYPE_CHECKING, Final

from rke2_acceptance.drills.placeholders import render_placeholders
from rke2_acceptance.drills.plan import PlannedRequests, PlanNote
from rke2_acceptance.inventory.installation import COMMAND
from rke2_acceptance.queries.commands import KUBECTL, UNIT_KUBECTL
from rke2_acceptance.queries.requests import (
    KUBERNETES,
    HostCommand,
    KubeChange,
    format_kube_request,
)
from rke2_acceptance.session.outcomes import RunInterruptedError
from rke2_acceptance.transport.adaptation import adapt_command

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from rke2_acceptance.drills.authorization import Authorization
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.session.commands.dry_run import PlanSection
    from rke2_acceptance.session.output.live import LiveLine

_UNDO_TIMER_PATTERN = re.compile(r" --on-active=(?P<after>\d+)s ")
_UNIT_COMMAND_SEPARATOR: Final = " -- "
_MAX_COMMAND_LENGTH: Final = 100


def count_down(live: LiveLine, cluster_name: str, seconds: float) -> None:
    """Show a countdown to the first change.

    Raises:
        RunInterruptedError: The operator cancelled the run during the countdown.
    """
    deadline = time.monotonic() + seconds
    try:
        while (remaining := deadline - time.monotonic()) > 0:
            live.show_progress(
                f"{cluster_name}: first change in {remaining:.0f} s; Ctrl-C cancels without "
                f"changing anything"
            )
            time.sleep(min(remaining, 0.2))
    except KeyboardInterrupt as signal:
        raise RunInterruptedError(
            f"interrupted before the first change ({str(signal) or 'SIGINT'}): nothing was changed"
        ) from None
    finally:
        live.clear()


def format_announcement(
    cluster: Cluster, authorization: Authorization, plan: Iterable[PlanSection]
) -> Iterator[str]:
    """Yield the lines that summarize the authorization and the planned changes."""
    scope = (
        f"{', '.join(sorted(authorization.scope))} until "
        f"{authorization.expires_at:%Y-%m-%d %H:%M:%S}Z"
    )
    yield f"{cluster.name} is a real cluster. {authorization.name} authorizes {scope}."
    yield f"This run by {authorization.operator} makes these changes:"
    for section in plan:
        if section.gate and section.gate.id in authorization.scope:
            yield f"{section.key}  {section.gate.title}"
            yield from (
                f"  {render_placeholders(line)}" for line in _summarize_changes(section, cluster)
            )
    yield f"{COMMAND.gates} --plan with the same selection shows every command."


def _summarize_changes(section: PlanSection, cluster: Cluster) -> Iterator[str]:
    """Yield lines for a gate's changes, its expected outages and its undo."""
    for change in section.changes:
        for host, command in _list_host_commands([change]):
            if not _UNDO_TIMER_PATTERN.search(command):
                text = adapt_command(cluster, host, _shorten_command(command))
                yield f"{change.change}, {host}: {text}"
    notes = (entry for entry in section.entries if isinstance(entry, PlanNote))
    yield from (f"expected: {note.text}" for note in notes if note.outage)
    yield from _describe_undo(section)
    if not section.is_complete:
        yield "further changes may follow, which depend on the results"


def _shorten_command(command: str) -> str:
    """Return a command for display, without its `systemd-run` wrapper and truncated."""
    job = command.partition(_UNIT_COMMAND_SEPARATOR)[2] or command
    for kubectl in (KUBECTL, UNIT_KUBECTL):
        job = job.replace(kubectl, "kubectl")
    return job if len(job) <= _MAX_COMMAND_LENGTH else f"{job[: _MAX_COMMAND_LENGTH - 1]}…"


def _describe_undo(section: PlanSection) -> Iterator[str]:
    """Yield lines for a gate's undo timers and its conditional changes."""
    for host, command in _list_host_commands(section.changes):
        if timer := _UNDO_TIMER_PATTERN.search(command):
            yield f"undo: by this run; if it dies, by {host} itself within {timer['after']} s"
    conditions: dict[str, list[str]] = {}
    for entry in section.entries:
        if isinstance(entry, PlannedRequests) and entry.change and entry.only_if:
            condition = f"{'undo' if entry.is_undo else 'only'}, if {entry.only_if}"
            hosts = ", ".join(host for host, _ in _list_host_commands([entry]))
            conditions.setdefault(condition, []).append(f"{entry.change} on {hosts}")
    for condition, steps in conditions.items():
        yield f"{condition}: {', '.join(steps)}"


def _list_host_commands(entries: Iterable[PlannedRequests]) -> Iterator[tuple[str, str]]:
    """Yield the host and the text of each command and Kubernetes change in the entries."""
    for entry in entries:
        for request in entry.requests:
            if isinstance(request, HostCommand):
                yield request.host, request.command
            elif isinstance(request, KubeChange):
                yield KUBERNETES, format_kube_request(request)
