"""The summary that ends a plan, and that is shown again before the first change of a run.

It has what a person needs to know before authorizing the run, and omits the commands.
"""

import math
import re
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import groupby, pairwise
from typing import Final

from rke2_acceptance.cluster.queries.milestones import GUARDING, LOCKING, RESET
from rke2_acceptance.cluster.queries.requests import KUBERNETES, HostCommand
from rke2_acceptance.common.messages.text import format_count, shorten
from rke2_acceptance.drills.placeholders import render_placeholders
from rke2_acceptance.drills.plan import PlannedRequests, PlanNote
from rke2_acceptance.procedures.gates import build_graph
from rke2_acceptance.records.applylog.escaping import to_single_line
from rke2_acceptance.records.report.layout import wrap_text
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.session.commands.dry_run import PlanSection

_UNDO_TIMER_PATTERN: Final = re.compile(r" --on-active=(?P<after>\d+)s ")
_NO_RETURN_LABEL: Final = "NO RETURN"
_PLAIN_TITLES: Final = {
    RESET: "reset etcd to the snapshot, which loses all later writes",
    GUARDING: "add a guard that can block RKE2's start",
    "open the run": "record that a restore is in progress",
    "seal the old database": "move the old etcd database aside",
    "latch": "block other drills until the cluster has recovered",
    "make marker 1": "create a test ConfigMap that the restore must keep",
    "make marker 2": "create a test ConfigMap that the restore must lose",
    "remove marker 1": "delete the test ConfigMaps",
    "remove marker 2": "delete the test ConfigMaps",
}
"""Descriptions of the steps whose titles in the log mean nothing without the manual."""
_MAX_TITLE_LENGTH: Final = 200
"""The title of a user's step can quote a whole script, which the listing above it shows."""

_Row = tuple[str, str]
"""A label, and the text that follows it."""


@dataclass(slots=True)
class _Change:
    """A kind of change, and the hosts on which it is made, each with its position in the plan."""

    title: str
    hosts: dict[str, int]


def format_summary(cluster: Cluster, sections: Sequence[PlanSection]) -> Iterator[str]:
    """Yield each gate's changes in order, its downtime and its undo, and the point of no return."""
    irreversible = []
    unknown = []
    for gate, group in groupby(sections, key=lambda section: section.gate):
        assert gate is not None
        # Only a user's plain drill runs once for each host, and its plan is the same for all.
        section, *others = group
        rows = list(_summarize_section(cluster, section))
        if not rows:
            continue
        if others:
            hosts = (other.key.rpartition("[")[2].removesuffix("]") for other in (section, *others))
            rows.insert(0, ("hosts", f"one after the other: {', '.join(hosts)}"))
        has_fixed_title = gate.short_title and "{" not in gate.short_title
        title = gate.short_title if has_fixed_title else gate.title
        yield from wrap_text(f"{gate.id}: ", to_single_line(title))
        for label, text in rows:
            yield from wrap_text(f"  {label:<10}", to_single_line(render_placeholders(text)))
        if any(label == _NO_RETURN_LABEL for label, _ in rows):
            irreversible.append(gate.id)
        if not section.is_complete:
            unknown.append(gate.id)
    for section in filter(_has_reset, sections):
        yield from _describe_restore(cluster, section, sections)
    answers = []
    if irreversible:
        answers.append(f"the change marked {_NO_RETURN_LABEL} in {', '.join(irreversible)}")
    if unknown:
        answers.append(f"not known for {', '.join(unknown)}")
    yield from wrap_text("Point of no return: ", f"{'; '.join(answers) or 'none'}.")


def _has_reset(section: PlanSection) -> bool:
    """Return whether the section resets etcd."""
    return any(entry.change == RESET for entry in section.changes)


def _describe_restore(
    cluster: Cluster, restore: PlanSection, sections: Sequence[PlanSection]
) -> Iterator[str]:
    """Yield what the decision to reset etcd depends on: its condition, the backup and the cost."""
    assert restore.gate is not None
    if build_graph(cluster).rules.explain_too_late(restore.gate, has_workers=True):
        phase = restore.gate.phase.value
        yield f"Condition: phase {phase} is refused, and changes nothing, if any worker has joined."

    directory = cluster.operations.get("snapshots", "~/rke2-snapshots")
    backup = (
        f"a copy of the snapshot in {cluster.admin_host}:{directory}, verified before any stop."
    )
    yield from wrap_text("Backup: ", to_single_line(backup))

    limits = cluster.limits
    stops = len(cluster.control_planes) * limits.server_stop
    minutes = math.ceil((stops + limits.cluster_reset + limits.api_port_open) / 60)
    downtime = (
        f"about {format_count(minutes, 'minute')} without the API if the stops, the reset and the "
        "start all take as long as they may"
    )
    others = dict.fromkeys(
        section.gate.id
        for section in sections
        if section is not restore and section.gate and section.gate.drill
    )
    if others:
        downtime += f", plus what is expected in {', '.join(others)}"
    yield from wrap_text("Total downtime: ", f"{downtime}.")
    yield "FREEZE: the run stops, and the API may stay down until the lead has chosen a recovery."


def _summarize_section(cluster: Cluster, section: PlanSection) -> Iterator[_Row]:
    """Yield the rows of one gate on one host, or none if it changes nothing."""
    if section.refusal:
        yield "REFUSED", section.refusal
        return
    notes = [entry for entry in section.entries if isinstance(entry, PlanNote)]
    changed_hosts = {host for change in section.changes for host in _list_hosts(change)}
    for note in notes:
        if note.target and note.target not in changed_hosts:
            yield "target", note.target
    label = "changes"
    undos = []
    for (is_final, is_undo, condition), group in groupby(
        _mark_irreversible_changes(section),
        key=lambda pair: (pair[0], pair[1].is_undo, pair[1].only_if),
    ):
        text = _describe_changes(cluster, [entry for _, entry in group])
        if is_undo:
            undos.append(("undo", f"if {condition}: {text}"))
            continue
        if condition:
            text = f"only if {condition}: {text}"
        yield _NO_RETURN_LABEL if is_final else label, text
        label = "then"
    for note, count in Counter(notes).items():
        if note.no_undo_reason is not None:
            yield "no undo", note.no_undo_reason
        elif note.outage:
            yield "expected", note.text if count == 1 else f"{note.text} ({count} times)"
    yield from undos
    yield from _describe_timers(cluster, section)
    if not section.is_complete:
        yield "unknown", "a plan cannot show all of its changes, their downtime or their undo"


def _mark_irreversible_changes(section: PlanSection) -> Iterator[tuple[bool, PlannedRequests]]:
    """Yield each change that is worth listing, after a flag that says whether it is irreversible.

    That is true of etcd's reset, and of the change that follows a note that it has no undo.
    """
    unconditional_titles = {change.change for change in section.changes}
    has_undo = True
    for entry in section.entries:
        if isinstance(entry, PlanNote):
            has_undo = has_undo and entry.no_undo_reason is None
            continue
        is_detail = entry.only_if and not entry.is_undo and entry.change in unconditional_titles
        if entry.change and entry.change != LOCKING and not is_detail:
            yield not has_undo or entry.change == RESET, entry
            has_undo = True


def _describe_changes(cluster: Cluster, entries: Iterable[PlannedRequests]) -> str:
    """Return the changes in order, such as `on a: stop, start; on b, c: remove the database`."""
    changes: list[_Change] = []
    for position, entry in enumerate(entries):
        title = _PLAIN_TITLES.get(str(entry.change), str(entry.change))
        for host in _list_hosts(entry):
            _add_change(changes, shorten(title, _MAX_TITLE_LENGTH), host, position)
    groups = groupby(changes, key=lambda change: _format_hosts(cluster, list(change.hosts)))
    return "; ".join(_describe_group(hosts, list(group)) for hosts, group in groups)


def _describe_group(hosts: str, changes: Sequence[_Change]) -> str:
    """Describe changes on the same hosts, and say if each host is finished before the next."""
    starts = changes[0].hosts
    ends = changes[-1].hosts
    is_consecutive = all(ends[host] < starts[next_host] for host, next_host in pairwise(starts))
    if is_consecutive and len(starts) > 1 and len(changes) > 1:
        hosts += ", one after the other"
    return f"on {hosts}: {', '.join(change.title for change in changes)}"


def _add_change(changes: list[_Change], title: str, host: str, position: int) -> None:
    """Append the change, or add its host to an equal one if that keeps the order on this host."""
    for earlier in reversed(changes):
        if earlier.title == title:
            earlier.hosts.setdefault(host, position)
            return
        if host in earlier.hosts:
            break
    changes.append(_Change(title, {host: position}))


def _describe_timers(cluster: Cluster, section: PlanSection) -> Iterator[_Row]:
    """Yield a row that says which hosts undo the changes by themselves, and when."""
    hosts_by_delay: dict[str, list[str]] = {}
    for request in (request for change in section.changes for request in change.requests):
        if isinstance(request, HostCommand) and (
            timer := _UNDO_TIMER_PATTERN.search(request.command)
        ):
            hosts_by_delay.setdefault(timer["after"], []).append(request.host)
    deadline = " before the reset" if _has_reset(section) else ""
    for delay, hosts in hosts_by_delay.items():
        timers = f"a timer on {_format_hosts(cluster, hosts)}"
        yield "undo", f"by this run; if it dies{deadline}, by {timers} within {delay} s"


def _list_hosts(entry: PlannedRequests) -> list[str]:
    """Return where the entry's requests are sent."""
    return [
        request.host if isinstance(request, HostCommand) else KUBERNETES
        for request in entry.requests
    ]


def _format_hosts(cluster: Cluster, hosts: Sequence[str]) -> str:
    """Return the hosts' names, or `all servers` if they are exactly those."""
    names = dict.fromkeys(hosts)
    servers = {node.name for node in cluster.control_planes}
    return "all servers" if len(names) > 1 and names.keys() == servers else ", ".join(names)
