"""Puts the explanations of failed subjects on the cards of health checks, gates and rolls."""

import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from itertools import takewhile
from typing import Final

from msgspec.structs import replace

from rke2_acceptance.cluster.queries.context import node_cause
from rke2_acceptance.cluster.queries.finding_catalog import list_further_steps
from rke2_acceptance.cluster.queries.findings import Level, as_fix
from rke2_acceptance.common.findings.catalog import find_entry
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.findings.verdicts import BUG_NOTICE
from rke2_acceptance.common.messages.text import format_first_names
from rke2_acceptance.records.applylog.escaping import to_single_line
from rke2_acceptance.records.applylog.explanations import get_explanations, get_health_code
from rke2_acceptance.records.applylog.findings import get_record_findings
from rke2_acceptance.records.applylog.health.results import RESULTS
from rke2_acceptance.records.applylog.legacy_text import infer_health_code
from rke2_acceptance.records.applylog.record import dict_or_empty, list_or_empty
from rke2_acceptance.records.applylog.step_effects import EFFECTS
from rke2_acceptance.records.report.findings import HINT_LABELS, unique_nonempty
lazy from rke2_acceptance.cluster.queries.findings import Finding
lazy from rke2_acceptance.records.applylog.canonical_json import JSON
lazy from rke2_acceptance.records.applylog.explanations import Explanation
lazy from rke2_acceptance.records.applylog.record import GateRecord

NO_SUSPECT: Final = "none was found; what follows may not show the cause"
_MAX_QUOTES: Final = 3
_MAX_NAMES: Final = 3
_MAX_OBJECTS: Final = 2
_ENDING_LENGTH: Final = 75
_WHITE_SPACE: Final = re.compile(r"\s|\\[nrt]")
_LOG_OPTIONS: Final = re.compile(r" (?:-c [\w-]+|--previous|--tail=\d+|-n \d+)(?!\S)")
_EFFECTS_OF_SHARED_ADDRESS: Final = frozenset(
    {"H10.unreachable", "H15.inventory", "H34.unreachable", "H37.address"}
)


def link_to_causes(
    findings: Sequence[Finding], explanations: Sequence[Explanation]
) -> list[Finding]:
    """Make each finding a symptom of those further down its chain, so that they share a card.

    This happens only for display, so that an examination can never make a roll excuse a finding.
    """
    chains = {key: row.causes for row in explanations if row.causes for key in row.findings}
    any_node = node_cause("")
    behind_nodes = {
        cause
        for finding in findings
        if finding.cause.startswith(any_node)
        for cause in chains.get(finding.id, ())
    }
    # A warning is not examined, but belongs with the failures that have the same cause.
    by_cause = {
        finding.cause: chains[finding.id]
        for finding in findings
        if finding.cause in chains.get(finding.id, ())
    }

    sharing_nodes = {finding.where for finding in findings if finding.code == "H16.address"}

    def link(finding: Finding) -> Finding:
        chain = chains.get(finding.id) or by_cause.get(finding.cause, ())
        stated = finding.symptom_of
        if finding.cause in behind_nodes:
            # A pod that keeps its node from being Ready is no symptom of that node.
            stated = tuple(cause for cause in stated if not cause.startswith(any_node))
        deeper = (cause for cause in chain if cause not in {finding.cause, finding.id})
        causes = (*stated, *deeper)
        may_follow = finding.level is Level.UNKNOWN or finding.code in _EFFECTS_OF_SHARED_ADDRESS
        if may_follow and finding.where in sharing_nodes:
            causes += (f"H16.address {finding.where}",)
        return finding if causes == finding.symptom_of else finding.copy_with(symptom_of=causes)

    return list(map(link, findings))


def explain_health_rows(
    rows: dict[str, list[str]],
    findings: Sequence[Finding],
    records: Collection[GateRecord],
    nodes_with_cards: Collection[str] = (),
) -> dict[str, list[str]]:
    """Return a health card's rows with the explanations of its findings, the main one first.

    The explanation of a symptom's node is left to that node's own card, if it has one.
    """
    main = findings[0]
    ids = {finding.id for finding in findings}
    own_ids = {finding.id for finding in findings if finding.cause == main.cause}
    explanations = [row for row in get_explanations(records) if not ids.isdisjoint(row.findings)]
    if any(BUG_NOTICE in step for finding in findings for step in finding.fix):
        explanations = [replace(row, fix=()) for row in explanations]
    explanations = _merge_server_pods(explanations)
    primary = _prefer_objects([row for row in explanations if main.id in row.findings])
    if not any(row.suspect for row in primary):
        others = [row for row in explanations if not _only_points_to(main, primary, row)]
        primary += _inherit_explanation(main, others)
    if not primary:
        # A symptom that only points to the main finding gives no suspect, but its quotes help.
        primary = [replace(row, suspect="") for row in _inherit_explanation(main, explanations)]
    # The main finding has named the culprits, or a cause such as a full disk. Another node's
    # explanation then adds something only if that node has a reason of its own.
    others = [
        row
        for row in explanations
        if (row.is_conclusive and not row.chain and row.node not in nodes_with_cards)
        or not (primary or own_ids.isdisjoint(row.findings))
    ]
    # The general advice only says where to look for the cause, which has now been done.
    if any(map(_replaces_general_advice, primary)):
        rows = rows | {"fix": _list_remaining_repairs(main, primary)}
    if _has_repair_for_each_node([row for row in primary if not row.chain]):
        starts = _list_general_starts(main, records)
        rows = rows | {"fix": [step for step in rows.get("fix", ()) if step not in starts]}
    if primary and all((row.is_conclusive or row.chain) and row.diagnose for row in primary):
        rows = rows | {"diagnose": []}
    # A rule on state is a finding too, and its words are not repeated as a suspect. Those of
    # an effect are, because the console may leave the effect out.
    headlines = {finding.observed for finding in findings if finding.id in own_ids}
    selected = [
        replace(row, suspect="") if row.suspect in headlines else row for row in primary + others
    ]
    rows = add_explanations(rows, selected, main.where)
    further_steps = list_further_steps(main)
    if rows.get("fix") or not further_steps:
        return rows
    rows = rows | {"diagnose": [*rows.get("diagnose", ()), *further_steps]}
    if main.level is Level.FAIL and not rows.get("suspect"):
        rows["suspect"] = [NO_SUSPECT]
    return rows


def _has_repair_for_each_node(explanations: Collection[Explanation]) -> bool:
    """Return whether a start is known not to help one of the nodes, and each has its own steps."""
    has_fault = any(row.is_conclusive and row.suspect for row in explanations)
    return has_fault and all(row.fix or row.is_conclusive for row in explanations)


def _list_general_starts(finding: Finding, records: Iterable[GateRecord]) -> list[JSON]:
    """Return the steps of a logged finding that start whichever servers are stopped."""
    return [
        step
        for record in records
        for row in map(dict_or_empty, list_or_empty(record.facts.get(RESULTS)))
        if (row.get("code"), row.get("subject")) == (finding.code, finding.where)
        for step, effects in zip(
            list_or_empty(row.get("fix")), list_or_empty(row.get(EFFECTS)), strict=False
        )
        if effects == [Effect.STARTS_SERVERS]
    ]


def _only_points_to(main: Finding, own: Iterable[Explanation], row: Explanation) -> bool:
    """Return whether a symptom's chain ends at the main finding's subject, and finds no cause."""
    is_own_subject = any(row.node == other.node for other in own)
    ends_at_main = is_own_subject or not {main.id, main.cause}.isdisjoint(row.causes[:1])
    return ends_at_main and not (row.is_conclusive or row.fix)


def _inherit_explanation(main: Finding, explanations: Iterable[Explanation]) -> list[Explanation]:
    """Return the best explanation of a symptom that has the main finding's error or leads to it.

    Any other symptom may have a fault of its own, such as a crashing pod on a node that is down.
    """
    observed = " ".join((main.observed, *main.details))
    related = [
        row
        for row in explanations
        if row.chain and row.suspect and main.id not in row.findings
        if not {main.id, main.cause}.isdisjoint(row.causes)
        or any(_is_quoted_in(line, observed) for line in row.logged)
    ]
    return sorted(related, key=lambda row: (not row.is_conclusive, row.is_about_tenant))[:1]


def explain_gate_rows(
    rows: dict[str, list[str]], records: Sequence[GateRecord]
) -> dict[str, list[str]]:
    """Return a gate's rows with its explanations, whose repairs replace the catalog's."""
    explanations = _prefer_objects(_merge_server_pods(get_explanations(records)))
    repaired = {
        key for row in filter(_replaces_general_advice, explanations) for key in row.findings
    }
    replaced: set[str] = set()
    needed: set[str] = set()
    for finding in (finding for record in records for finding in get_record_findings(record)):
        code = get_health_code(finding) or infer_health_code(finding.observed)
        if repaired and (entry := find_entry(code)):
            is_repaired = finding.copy_with(code=code).id in repaired
            (replaced if is_repaired else needed).add(entry.diagnose or entry.repair)
    hints = {
        label: [line for line in rows[label] if line not in replaced - needed]
        for label in rows.keys() & HINT_LABELS
    }
    rows = add_explanations(rows | hints, explanations, records[0].node)
    if rows.get("logged") and not (rows.get("suspect") or rows.get("fix")):
        rows["suspect"] = [NO_SUSPECT]
    return rows


def _replaces_general_advice(row: Explanation) -> bool:
    """Return whether it has a repair, or has found the error for which that advice says to look."""
    return bool(row.fix or (row.chain and row.is_conclusive))


def _list_remaining_repairs(finding: Finding, explanations: Iterable[Explanation]) -> list[str]:
    """Return the finding's own repair, unless the end of its chain has a more specific one."""
    return [] if any(row.chain and row.fix for row in explanations) else list(finding.fix)


def _merge_server_pods(explanations: Sequence[Explanation]) -> list[Explanation]:
    """Give a server and its etcd or API server the better of their explanations.

    Both come from the same log. The server's has the measurements that a disruptive repair needs.
    """
    hosts = {row.node: row for row in explanations if not row.chain}
    better: dict[str, Explanation] = {}
    for pod in explanations:
        host = hosts.get(pod.server) if pod.server else None
        if host and (host.is_conclusive or (host.fix and not pod.is_conclusive)):
            better[pod.node] = host
        elif host and pod.is_conclusive:
            better[host.node] = pod
    return [replace(better.get(row.node, row), findings=row.findings) for row in explanations]


def _prefer_objects(explanations: Sequence[Explanation]) -> list[Explanation]:
    """Drop a guess from a node's logs if the objects show why that node has failed."""
    explained = {
        row.failed_node for row in explanations if row.failed_node and (row.logged or row.suspect)
    }
    return [row for row in explanations if row.is_conclusive or row.node not in explained]


def remove_source(quote: str) -> str:
    """Return a quoted line without the name of its log."""
    return quote.partition(": ")[2]


def _is_quoted_in(quote: str, text: str) -> bool:
    """Return whether the text has the end of a quoted error, however its lines were joined."""
    ending = _WHITE_SPACE.sub("", remove_source(quote))[-_ENDING_LENGTH:]
    return ending in _WHITE_SPACE.sub("", text)


def _merge_replicas(explanations: Iterable[Explanation]) -> list[Explanation]:
    """Keep one explanation for the pods of a workload that have the same suspect and errors."""
    merged: dict[object, Explanation] = {}
    for index, row in enumerate(explanations):
        errors = (line.replace(row.node, "") for line in row.logged)
        key = (*row.causes[:1], row.shared_suspect, *errors, *row.fix)
        merged.setdefault(key if row.causes and row.suspect else index, row)
    return list(merged.values())


def add_explanations(
    rows: dict[str, list[str]], explanations: Iterable[Explanation], subject: str | None
) -> dict[str, list[str]]:
    """Return the rows with the explanations. These name their nodes, unless that is `subject`."""
    by_node = {explanation.node: explanation for explanation in _merge_replicas(explanations)}
    objects = [name for name, row in by_node.items() if row.chain]
    for name in objects[_MAX_OBJECTS:]:
        del by_node[name]
    if not by_node:
        return rows
    waiting_count = sum(row.is_waiting for row in by_node.values())
    quotes_per_node = max(1, (_MAX_QUOTES - waiting_count) // max(1, len(by_node) - waiting_count))

    def merge(lines_by_node: Mapping[str, Sequence[str]], *, is_named: bool = False) -> list[str]:
        nodes_by_line: dict[str, list[str]] = {}
        for node, lines in lines_by_node.items():
            for line in filter(None, lines):
                nodes_by_line.setdefault(line, []).append(node)
        if list(by_node) in ([subject], objects[:1]):
            return list(nodes_by_line)
        # A line that is true of all the objects needs none of their long names.
        return [
            line
            if (is_named and nodes[0] in objects) or nodes == objects == list(by_node)
            else f"{format_first_names(nodes, _MAX_NAMES)}: {line}"
            for line, nodes in nodes_by_line.items()
        ]

    # The console may leave out any later row.
    observed = " ".join(rows.get("observed", [])[:2])

    def list_new_quotes(row: Explanation) -> list[str]:
        new = [line for line in row.logged if not _is_quoted_in(line, observed)]
        return list(new if row.chain else row.logged)[:quotes_per_node]

    # What was logged and examined about an object already names it.
    quotes = merge({node: list_new_quotes(row) for node, row in by_node.items()}, is_named=True)
    # A node's repair is not repeated if it is the same as that of the whole card.
    repairs = {node: row.fix for node, row in by_node.items() if list(row.fix) != rows.get("fix")}
    # A warning with which both begin is printed once, and stays first.
    node_steps = {step for fix in repairs.values() for step in fix}
    shared = list(takewhile(node_steps.__contains__, rows.get("fix", ())))
    repairs = {
        node: tuple(step for step in fix if step not in shared) for node, fix in repairs.items()
    }
    added = {
        "logged": quotes[:_MAX_QUOTES],
        "examined": merge({node: row.examined for node, row in by_node.items()}, is_named=True),
        "suspect": merge(
            {node: [row.suspect.removeprefix(f"{node}: ")] for node, row in by_node.items()}
        ),
        "diagnose": [command for row in by_node.values() for command in row.diagnose],
        "fix": [*shared, *merge(repairs)],
    }
    # The examination's command has the options that show the quoted line.
    logs = {_LOG_OPTIONS.sub("", command) for command in added["diagnose"]}
    unread = [line for line in rows.get("diagnose", ()) if _LOG_OPTIONS.sub("", line) not in logs]
    rows = rows | {"diagnose": unread} if "diagnose" in rows else rows
    labels = dict.fromkeys(["observed", "logged", "examined", "suspect", *rows, *added])
    return {
        label: unique_nonempty([*map(to_single_line, added[label]), *rows.get(label, ())])
        if label in added
        else rows.get(label, [])
        for label in labels
    }


def explain_finding(finding: Finding, explanations: Iterable[Explanation]) -> Finding:
    """Return a health finding with its explanations in its details and its advice."""
    relevant = [explanation for explanation in explanations if finding.id in explanation.findings]
    if not relevant:
        return finding
    advice = {"diagnose": list(finding.diagnose), "fix": _list_remaining_repairs(finding, relevant)}
    rows = add_explanations(advice, _prefer_objects(relevant), finding.where)
    details = [f"{label}: {line}" for label in rows if label not in advice for line in rows[label]]
    return finding.copy_with(
        details=(*finding.details, *details),
        diagnose=tuple(rows["diagnose"]),
        fix=tuple(map(as_fix, rows["fix"])),
    )
