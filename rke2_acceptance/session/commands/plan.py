"""`--plan`: every command that would be sent, to which host, in order. Contacts nothing."""

from __future__ import annotations

from itertools import groupby
from typing import TYPE_CHECKING, Final

from rke2_acceptance.asking.requests import KUBERNETES, ApiGet, HostCommand, TcpProbe, line_of
from rke2_acceptance.drills.placeholders import shown
from rke2_acceptance.drills.plan import Asked, Remark
from rke2_acceptance.gates import COVERS, below
from rke2_acceptance.health.batch import collect_requests
from rke2_acceptance.session.commands.dry_run import Section, sections
from rke2_acceptance.session.marks import CHECK, gate_of, key_of
from rke2_acceptance.session.state import CLUSTER

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    import pytest

    from rke2_acceptance.asking.requests import Request
    from rke2_acceptance.drills.plan import Entry

_AT_ONCE: Final = "at once, when the phase begins"
_OPEN: Final = "  "
_NESTED: Final = "      "
_LEGEND: Final = (
    "- looks, ! changes; what stands under one mark is sent at once.",
    "<…> is known only when it is run. What was asked already is not asked again before a change.",
)


def show(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Print the plan of the selected gates."""
    reporter = config.pluginmanager.getplugin("terminalreporter")
    for line in lines(config, items):
        reporter.write_line(line)


def lines(config: pytest.Config, items: Sequence[pytest.Item]) -> Iterator[str]:
    """The plan, gate by gate."""
    sent = 0
    yield ""
    yield from _LEGEND
    if config.option.adopt:
        stated = [item for item in items if (gate := gate_of(item)) and gate.adoptable]
        items = [item for item in items if item not in stated]
        yield f"stated, and not run: {', '.join(map(key_of, stated))}"
    health = [item for item in items if item.get_closest_marker("health_check")]
    batch = []
    if health:
        requests = collect_requests(config.stash[CLUSTER], [key_of(item) for item in health])
        batch.append(Section(None, "health", requests, whole=False))
    for section in (*sections(config.stash[CLUSTER], items), *batch):
        yield ""
        yield from _section(section)
        asked = (entry for entry in section.entries if isinstance(entry, Asked))
        sent += len(section.batch) + sum(len(entry.requests) for entry in asked)
    if checks := [key_of(item) for item in items if CHECK in item.stash and item not in health]:
        yield ""
        yield "checks of your own: a plan does not run them, and cannot know what they will ask"
        yield from (f"  {key}" for key in checks)
    yield ""
    yield f"{sent} requests; nothing was contacted, nothing was logged."


def _section(section: Section) -> Iterator[str]:
    gate = section.gate
    yield f"{section.key}  {gate.title}" if gate else section.key
    if gate and gate.authorized:
        yield f"  only with --authorize=NAME (runbook: {gate.section})"
        if again := [each for each in COVERS if each in below(gate.id)]:
            yield f"  ({', '.join(again)}: asked again first, if nodes have joined since)"
    if section.batch:
        if gate:
            yield f"  {_AT_ONCE}:"
        yield from _block("-", section.batch, _NESTED if gate else _OPEN)
    if section.known:
        yield "  already asked for another gate:"
        yield from _block("-", section.known, _NESTED)
    for how, entries in groupby(section.entries, key=_circumstances):
        if how:
            yield f"  {how}:"
        for entry in entries:
            yield from _entry(entry, _NESTED if how else _OPEN)
    if not section.whole:
        yield "  what follows depends on the answers"


def _circumstances(entry: Entry) -> str:
    if isinstance(entry, Remark):
        return ""
    parts = [f"only if {entry.only_if}"] if entry.only_if else []
    if how := entry.repeat:
        parts.append(f"repeat until {how.until} (every {how.every:g} s, at most {how.within:g} s)")
    return shown(", ".join(parts))


def _entry(entry: Entry, depth: str) -> Iterator[str]:
    if isinstance(entry, Remark):
        yield shown(f"{depth}({entry.text})")
    elif entry.change:
        yield from _block(f"! {entry.change}:", entry.requests, depth)
    else:
        yield from _block("-", entry.requests, depth)


def _block(mark: str, requests: Sequence[Request], depth: str) -> Iterator[str]:
    """What is sent at once, the same to several hosts on one line."""
    hosts: dict[str, list[str]] = {}
    for request in requests:
        hosts.setdefault(_what(request), []).append(
            request.host if isinstance(request, HostCommand) else "bastion"
        )
    for what, names in hosts.items():
        yield shown(f"{depth}{mark} {', '.join(names)} {what}")
        mark = " "


def _what(request: Request) -> str:
    if isinstance(request, ApiGet):
        return (
            f"-> https://{request.address} GET {request.path} (with the administrator's "
            "certificate, in memory)"
        )
    if isinstance(request, TcpProbe):
        return f"-> TCP {request.address}:{request.port}"
    if isinstance(request, HostCommand):
        return f"$ {request.command}"
    return f"-> {KUBERNETES} {line_of(request)}"
