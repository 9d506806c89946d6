"""`--plan`: every command that would be sent, to which host, in order. Contacts nothing."""

from __future__ import annotations

from itertools import groupby
from typing import TYPE_CHECKING, Final

from rke2_acceptance.drills.placeholders import render_placeholders
from rke2_acceptance.drills.plan import PlannedRequests, PlanNote
from rke2_acceptance.gates import COVERED_ROLES, get_transitive_prerequisites
from rke2_acceptance.health.batch import collect_requests
from rke2_acceptance.queries.requests import (
    KUBERNETES,
    ApiGet,
    HostCommand,
    TcpProbe,
    format_kube_request,
)
from rke2_acceptance.session.commands.dry_run import PlanSection, build_plan_sections
from rke2_acceptance.session.marks import CUSTOM_CHECK, get_gate, get_gate_key
from rke2_acceptance.session.state import CLUSTER

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    import pytest

    from rke2_acceptance.drills.plan import PlanEntry
    from rke2_acceptance.queries.requests import Request

_BATCH_HEADING: Final = "at once, when the phase begins"
_INDENT: Final = "  "
_NESTED_INDENT: Final = "      "
_LEGEND: Final = (
    "- looks, ! changes; what stands under one mark is sent at once.",
    "<…> is known only when it is run. What was asked already is not asked again before a change.",
)


def print_plan(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Print the plan of the selected gates."""
    reporter = config.pluginmanager.getplugin("terminalreporter")
    for line in format_plan(config, items):
        reporter.write_line(line)


def format_plan(config: pytest.Config, items: Sequence[pytest.Item]) -> Iterator[str]:
    """The plan, gate by gate."""
    sent = 0
    yield ""
    yield from _LEGEND
    if config.option.adopt:
        stated = [item for item in items if (gate := get_gate(item)) and gate.adoptable]
        items = [item for item in items if item not in stated]
        yield f"stated, and not run: {', '.join(map(get_gate_key, stated))}"
    health = [item for item in items if item.get_closest_marker("health_check")]
    batch = []
    if health:
        requests = collect_requests(config.stash[CLUSTER], [get_gate_key(item) for item in health])
        batch.append(PlanSection(None, "health", requests, is_complete=False))
    for section in (*build_plan_sections(config.stash[CLUSTER], items), *batch):
        yield ""
        yield from _format_section(section)
        asked = (entry for entry in section.entries if isinstance(entry, PlannedRequests))
        sent += len(section.batch) + sum(len(entry.requests) for entry in asked)
    if checks := [
        get_gate_key(item) for item in items if CUSTOM_CHECK in item.stash and item not in health
    ]:
        yield ""
        yield "checks of your own: a plan does not run them, and cannot know what they will ask"
        yield from (f"  {key}" for key in checks)
    yield ""
    yield f"{sent} requests; nothing was contacted, nothing was logged."


def _format_section(section: PlanSection) -> Iterator[str]:
    gate = section.gate
    yield f"{section.key}  {gate.title}" if gate else section.key
    if gate and gate.needs_authorization:
        yield f"  only with --authorize=NAME (runbook: {gate.section})"
        if again := [
            each for each in COVERED_ROLES if each in get_transitive_prerequisites(gate.id)
        ]:
            yield f"  ({', '.join(again)}: asked again first, if nodes have joined since)"
    if section.batch:
        if gate:
            yield f"  {_BATCH_HEADING}:"
        yield from _format_batch("-", section.batch, _NESTED_INDENT if gate else _INDENT)
    if section.reused:
        yield "  already asked for another gate:"
        yield from _format_batch("-", section.reused, _NESTED_INDENT)
    for how, entries in groupby(section.entries, key=_format_conditions):
        if how:
            yield f"  {how}:"
        for entry in entries:
            yield from _format_entry(entry, _NESTED_INDENT if how else _INDENT)
    if not section.is_complete:
        yield "  what follows depends on the answers"


def _format_conditions(entry: PlanEntry) -> str:
    if isinstance(entry, PlanNote):
        return ""
    parts = [f"only if {entry.only_if}"] if entry.only_if else []
    if how := entry.repeat:
        parts.append(f"repeat until {how.until} (every {how.every:g} s, at most {how.within:g} s)")
    return render_placeholders(", ".join(parts))


def _format_entry(entry: PlanEntry, indent: str) -> Iterator[str]:
    if isinstance(entry, PlanNote):
        yield render_placeholders(f"{indent}({entry.text})")
    elif entry.change:
        yield from _format_batch(f"! {entry.change}:", entry.requests, indent)
    else:
        yield from _format_batch("-", entry.requests, indent)


def _format_batch(prefix: str, requests: Sequence[Request], indent: str) -> Iterator[str]:
    """What is sent at once, the same to several hosts on one line."""
    hosts: dict[str, list[str]] = {}
    for request in requests:
        hosts.setdefault(_format_request(request), []).append(
            request.host if isinstance(request, HostCommand) else "bastion"
        )
    for what, names in hosts.items():
        yield render_placeholders(f"{indent}{prefix} {', '.join(names)} {what}")
        prefix = " "


def _format_request(request: Request) -> str:
    if isinstance(request, ApiGet):
        return (
            f"-> https://{request.address} GET {request.path} (with the administrator's "
            "certificate, in memory)"
        )
    if isinstance(request, TcpProbe):
        return f"-> TCP {request.address}:{request.port}"
    if isinstance(request, HostCommand):
        return f"$ {request.command}"
    return f"-> {KUBERNETES} {format_kube_request(request)}"
