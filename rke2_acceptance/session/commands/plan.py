"""`--plan`, which prints every command and its host in order, without contacting any host."""

from collections.abc import Iterator, Mapping, Sequence
from itertools import groupby
from typing import Final

lazy import pytest

from rke2_acceptance.cluster.queries.prefetch import list_first_requests
from rke2_acceptance.cluster.queries.requests import (
    KUBERNETES,
    ApiGet,
    HostCommand,
    TcpProbe,
    format_kube_request,
)
from rke2_acceptance.cluster.transport.adaptation import adapt_request
from rke2_acceptance.components.nodes.identity import build_identity_requests
from rke2_acceptance.drills.placeholders import render_placeholders
from rke2_acceptance.drills.plan import PlannedRequests, PlanningClient, PlanNote
from rke2_acceptance.drills.sandbox.dry_run import DryRunSandbox
from rke2_acceptance.operations.health.registry import list_run_checks
from rke2_acceptance.operations.requirements import Requirements
from rke2_acceptance.procedures.gates import build_graph
from rke2_acceptance.procedures.model.run_kinds import (
    RUN_KINDS,
    RunKind,
    find_run_kind,
    load_function,
)
from rke2_acceptance.records.report.left_out import (
    format_left_out,
    format_left_out_lines,
    list_left_out,
)
from rke2_acceptance.session.commands.dry_run import PlanSection, build_plan_sections
from rke2_acceptance.session.commands.plan_summary import format_summary
from rke2_acceptance.session.health.settings import LEFT_OUT_CHECKS
from rke2_acceptance.session.marks import CUSTOM_CHECK, get_gate, get_gate_key
from rke2_acceptance.session.order import attesting, withdrawals
from rke2_acceptance.session.state import CLUSTER, LEFT_OUT_GATES
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.requests import Request
lazy from rke2_acceptance.drills.plan import PlanEntry

_BATCH_HEADING: Final = "in one batch, when the phase starts"
_INDENT: Final = "  "
_NESTED_INDENT: Final = "      "
LEGEND: Final = (
    "- reads, ! changes; the requests under one mark are sent together.",
    "<…> is known only at run time. Results are reused until the next change.",
)


def print_plan(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Print the plan of the selected gates."""
    reporter = config.pluginmanager.getplugin("terminalreporter")
    for line in format_plan(config, items):
        reporter.write_line(line)


def _list_attested_items(config: pytest.Config, items: Sequence[pytest.Item]) -> list[pytest.Item]:
    """Return the gates that are adopted, or attested on the basis of an earlier measurement."""
    gates = {item: gate for item in items if (gate := get_gate(item))}
    selected_ids = {gate.id for gate in gates.values()}
    attested_ids = attesting.parse_attest_options(config.option.attest)
    return [
        item
        for item, gate in gates.items()
        if (config.option.adopt and gate.adoptable)
        or (gate.id in attested_ids and attesting.uses_earlier_measurement(gate, selected_ids))
    ]


def _list_withdrawn_items(config: pytest.Config, items: Sequence[pytest.Item]) -> list[pytest.Item]:
    """Return the gates whose attestations are withdrawn, which do not run."""
    texts = attesting.parse_attest_options(config.option.attest)
    return [
        item
        for item in items
        if (gate := get_gate(item)) and withdrawals.is_withdrawal(texts.get(gate.id, ""))
    ]


def format_plan(config: pytest.Config, items: Sequence[pytest.Item]) -> Iterator[str]:
    """Yield the lines of the plan, gate by gate."""
    cluster = config.stash[CLUSTER]
    graph = build_graph(cluster)
    yield ""
    yield from LEGEND
    yield from format_left_out_lines(graph, config.stash.get(LEFT_OUT_GATES, ()))
    left_out_checks: Mapping[str, str] = config.stash.get(LEFT_OUT_CHECKS, {})
    for text in format_left_out(list_left_out(left_out_checks, ())):
        yield f"left out: {text}"
    opening = [_plan_requirements(cluster, items)] if config.option.adopt else []
    if withdrawn := _list_withdrawn_items(config, items):
        items = [item for item in items if item not in withdrawn]
        yield f"attestation withdrawn: {', '.join(map(get_gate_key, withdrawn))}"
    attested = _list_attested_items(config, items)
    if attested or config.option.adopt:
        items = [item for item in items if item not in attested]
        yield f"attested instead of run: {', '.join(map(get_gate_key, attested))}"
    health = [item for item in items if item.get_closest_marker("health_check")]
    batch = []
    if health:
        requests = list_first_requests(list_run_checks(cluster, map(get_gate_key, health)))
        batch.append(PlanSection(None, "health", requests, is_complete=False))
    planned = list(health)
    for kind in RUN_KINDS:
        own_items = [item for item in items if kind.owns(get_gate_key(item))]
        if own_items and kind.plan:
            batch.append(_plan_run_kind(cluster, kind, kind.plan))
            planned += own_items
    only_kind = find_run_kind(map(get_gate_key, items))
    needs_cluster = only_kind is None or only_kind.needs_cluster
    sections = [*opening, *build_plan_sections(cluster, items), *batch] if needs_cluster else batch
    for section in sections:
        yield ""
        yield from format_section(cluster, section)
    if checks := [
        get_gate_key(item) for item in items if CUSTOM_CHECK in item.stash and item not in planned
    ]:
        yield ""
        yield "custom checks: a plan does not run them, so their requests are not listed"
        yield from (f"  {key}" for key in checks)
    yield from _format_authorization_summary(cluster, sections, items)
    yield ""
    yield format_total(sections)


def _plan_requirements(cluster: Cluster, items: Sequence[pytest.Item]) -> PlanSection:
    """Return the section in which an adoption looks for what its gates need."""
    client = PlanningClient(cluster)
    phases = {gate.phase for item in items if (gate := get_gate(item))}
    Requirements(cluster, client).warnings.refresh(phases)
    title = "before the first gate: check the tools, files and logins"
    return PlanSection(None, title, entries=client.pop_entries())


def _format_authorization_summary(
    cluster: Cluster, sections: Sequence[PlanSection], items: Sequence[pytest.Item]
) -> Iterator[str]:
    """Yield the summary of everything in the plan that needs an authorization, if anything does."""
    checks = (
        PlanSection(item.stash[CUSTOM_CHECK], get_gate_key(item), is_complete=False)
        for item in items
        if CUSTOM_CHECK in item.stash
    )
    changing = [
        section
        for section in (*sections, *checks)
        if section.gate and (section.gate.needs_authorization or section.gate.has_cleanup_stop)
    ]
    if changing:
        yield ""
        yield f"Summary: with --authorize, this run makes these changes to {cluster.name}."
        yield from format_summary(cluster, changing)


def _plan_run_kind(cluster: Cluster, kind: RunKind, function: str) -> PlanSection:
    """Return the section of a `RunKind`, whose requests the named function records."""
    planner = PlanningClient(cluster)
    if kind.needs_cluster:
        planner.send(build_identity_requests(cluster))
    load_function(function)(DryRunSandbox(cluster, planner, kind.name))
    return PlanSection(None, kind.name, entries=planner.pop_entries())


def format_total(sections: Sequence[PlanSection]) -> str:
    """Return the last line of a plan, which counts its requests."""
    entries = (entry for section in sections for entry in section.entries)
    count = sum(len(section.batch) for section in sections) + sum(
        len(entry.requests) for entry in entries if isinstance(entry, PlannedRequests)
    )
    return f"{count} requests; nothing was contacted, nothing was logged."


def format_section(cluster: Cluster, section: PlanSection) -> Iterator[str]:
    """Yield the lines of `--plan` output for one gate or other section."""
    gate = section.gate
    yield f"{section.key}  {gate.restrict_claim(cluster).title}" if gate else section.key
    if gate and gate.needs_authorization:
        graph = build_graph(cluster)
        source = f" (runbook: {gate.section})" if gate.section else ""
        yield f"  only with --authorize=NAME{source}"
        prerequisites = graph.get_transitive_prerequisites(gate.id)
        covering = graph.procedure.ids_covering_a_role
        if repeated := [name for name in covering if name in prerequisites]:
            yield f"  ({', '.join(repeated)}: re-run first if nodes have joined since they passed)"
    if section.batch:
        if gate:
            yield f"  {_BATCH_HEADING}:"
        yield from _format_batch(cluster, "-", section.batch, _NESTED_INDENT if gate else _INDENT)
    if section.reused:
        yield "  already sent for another gate:"
        yield from _format_batch(cluster, "-", section.reused, _NESTED_INDENT)
    if section.reads:
        yield f"  - the test reads {section.reads}"
    for conditions, entries in groupby(section.entries, key=_format_conditions):
        if conditions:
            yield f"  {conditions}:"
        for entry in entries:
            yield from _format_entry(cluster, entry, _NESTED_INDENT if conditions else _INDENT)
    if section.refusal:
        yield f"  REFUSED: {section.refusal}"
    if not section.is_complete:
        yield "  the remaining steps depend on the results"


def _format_conditions(entry: PlanEntry) -> str:
    """Return the heading that says when and how often an entry is sent, or an empty string."""
    if isinstance(entry, PlanNote):
        return ""
    parts = [f"only if {entry.only_if}"] if entry.only_if else []
    if polling := entry.repeat:
        parts.append(
            f"repeat until {polling.until} (every {polling.every:g} s, at most "
            f"{polling.within:g} s)"
        )
    return render_placeholders(", ".join(parts))


def _format_entry(cluster: Cluster, entry: PlanEntry, indent: str) -> Iterator[str]:
    """Yield the lines of `--plan` output for a note, a change or a batch of reads."""
    if isinstance(entry, PlanNote):
        yield render_placeholders(f"{indent}({entry.text})")
    elif entry.change:
        yield from _format_batch(cluster, f"! {entry.change}:", entry.requests, indent)
    else:
        yield from _format_batch(cluster, "-", entry.requests, indent)


def _format_batch(
    cluster: Cluster, prefix: str, requests: Sequence[Request], indent: str
) -> Iterator[str]:
    """Yield the lines of one batch. A command for several hosts takes only one line."""
    hosts: dict[str, list[str]] = {}
    origin = "bastion" if cluster.bastion else cluster.admin_host
    for request in requests:
        hosts.setdefault(_format_request(adapt_request(cluster, request)), []).append(
            request.host if isinstance(request, HostCommand) else origin
        )
    for text, names in hosts.items():
        yield render_placeholders(f"{indent}{prefix} {', '.join(names)} {text}")
        prefix = " "


def _format_request(request: Request) -> str:
    """Format a command, API call or TCP probe as one line of `--plan` output."""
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
