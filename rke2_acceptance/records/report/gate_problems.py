"""Groups the findings of the gates that have not passed by their cause, as health does."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from rke2_acceptance.common.findings.causes import Cause
from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.common.messages.text import split_names
from rke2_acceptance.procedures import gates
from rke2_acceptance.records.applylog.explanations import CAUSES, EXPLANATIONS, get_explanations
from rke2_acceptance.records.applylog.findings import format_finding_headline, get_record_findings
from rke2_acceptance.records.applylog.legacy_text import list_finding_entries
from rke2_acceptance.records.applylog.record import dict_or_empty
from rke2_acceptance.records.report.evidence_order import (
    Start,
    classify_start,
    has_own_error,
    list_logged_effects,
)
from rke2_acceptance.records.report.explanations import remove_source
from rke2_acceptance.records.report.findings import as_list
lazy from rke2_acceptance.cluster.queries.findings import Finding
lazy from rke2_acceptance.records.applylog.record import GateRecord


@dataclass(slots=True)
class GateProblem:
    """One cause, with the gates that it has kept from passing.

    Attributes:
        statements: Copies of records that have only the findings that state the cause.
        symptoms: Copies of records that have only the findings that the cause explains. The
            causes that follow from it come first.
        records: The complete records of both, in their original order.
        is_measured: Whether the cause was measured after the gates had failed.
    """

    statements: list[GateRecord] = field(default_factory=list)
    symptoms: list[GateRecord] = field(default_factory=list)
    records: list[GateRecord] = field(default_factory=list)
    is_measured: bool = False

    @property
    def main(self) -> Finding:
        """Return the finding that heads the problem's card."""
        return get_record_findings(self.statements[0])[0]

    @property
    def failed_nodes(self) -> set[str]:
        """Return the nodes or objects on which the cause is a failure."""
        return {
            name
            for record in self.statements
            if record.verdict is Verdict.FAIL
            for finding in get_record_findings(record)
            for name in finding.nodes or split_names(record.node or "")
        }

    @property
    def start(self) -> Start:
        """Return what the repairs of the cause start."""
        rows = (
            row
            for record in self.statements
            for row in (*list_finding_entries(record), *_list_explanations(record))
        )
        return classify_start([effect for row in rows for effect in list_logged_effects(row)])


@dataclass(frozen=True, slots=True)
class _Part:
    """Some findings of a record, or a cause that was measured for it."""

    source: GateRecord
    record: GateRecord
    cause: str
    symptom_of: tuple[str, ...] = ()
    is_measured: bool = False


def group_gate_failures(records: Sequence[GateRecord]) -> list[GateProblem]:
    """Return the problems in these FAIL or UNKNOWN records, with the measured causes first."""
    parts = _list_measured_causes(records)
    # A gate's finding is known by its gate, by its gate and node, and by the fault that it shows.
    names = {key: key for key in parts}
    for key, part in parts.items():
        names.setdefault(_qualify(part.source, part.cause), key)
    for index, record in enumerate(records):
        for position, entry in enumerate(list_finding_entries(record)):
            if record.verdict is Verdict.FAIL and not entry.get("cause"):
                nodes = split_names(str(entry.get("where", "")))
                shows = str(entry.get("shows", record.gate))
                for name in (record.gate, shows, *(f"{record.gate} {node}" for node in nodes)):
                    names.setdefault(_qualify(record, name), f"{index}.{position}")
    for key, part in parts.items():
        links = tuple(names[name] for name in part.symptom_of if name in names)
        parts[key] = replace(part, symptom_of=links)
    for index, record in enumerate(records):
        parts |= _split_record(record, index, names)
    roots = {key: _find_root(key, parts) for key in parts}
    groups: dict[str, list[str]] = {}
    causes_by_error: dict[object, str] = {}
    for key, root in roots.items():
        cause = parts[root].cause or root
        if errors := _list_errors(parts[root].record):
            cause = causes_by_error.setdefault(errors, cause)
        groups.setdefault(cause, []).append(key)
    problems = []
    for keys in groups.values():
        stating = [parts[key] for key in keys if roots[key] == key]
        explained = [parts[key] for key in keys if roots[key] != key]
        sources = {id(part.source) for part in (*stating, *explained)}
        problems.append(
            GateProblem(
                list({id(part.record): part.record for part in stating}.values()),
                [part.record for part in explained],
                [record for record in records if id(record) in sources],
                stating[0].is_measured,
            )
        )
    return problems


def _find_root(key: str, parts: Mapping[str, _Part]) -> str:
    """Follow `symptom_of` to the part that explains this one. A cycle ends at its smallest key."""
    path: list[str] = []
    while key not in path:
        path.append(key)
        key = next((name for name in parts[key].symptom_of if name != key and name in parts), key)
    return min(path[path.index(key) :])


def _qualify(record: GateRecord, name: str) -> str:
    """Return a name that is valid only in the record's run, as the cluster changes between runs."""
    return f"{record.run} {name}"


def _get_entry_id(entry: Mapping[str, Any]) -> str:
    """Return the id of a logged finding."""
    return f"{entry.get('code', '')} {entry.get('where', '')}"


def _list_links(record: GateRecord, entry: Mapping[str, Any]) -> list[str]:
    """Return the qualified names of what could explain a logged finding."""
    return [_qualify(record, str(name)) for name in as_list(entry.get("symptom_of"))]


def _list_measured_causes(records: Sequence[GateRecord]) -> dict[str, _Part]:
    """Return the first measurement of each cause in each run, the most basic causes first."""
    parts: dict[str, _Part] = {}
    entries = [
        (record, dict_or_empty(entry))
        for record in records
        for entry in as_list(record.facts.get(CAUSES))
    ]
    for record, entry in entries:
        cause_id = _get_entry_id(entry)
        rows = [row for row in _list_explanations(record) if cause_id in _list_explained(row)]
        statement = replace(
            record,
            node=str(entry.get("where", "")),
            verdict=Verdict.FAIL,
            found={"findings": [entry], "since": record.found.get("since", "")},
            facts={EXPLANATIONS: rows},
        )
        links = tuple(_list_links(record, entry))
        cause = _get_suspects(statement) or str(entry.get("cause", ""))
        part = _Part(record, statement, cause, links, is_measured=True)
        parts.setdefault(_qualify(record, cause_id), part)
    return dict(sorted(parts.items(), key=lambda item: _rank_cause(item[1].record)))


def _rank_cause(statement: GateRecord) -> tuple[int, bool]:
    """Return the sort key of a measured cause. A node that fails precedes one that is just off."""
    ranks = {str(cause): rank for rank, cause in enumerate(Cause)}
    code = str(list_finding_entries(statement)[0].get("code"))
    return ranks.get(code, 0), not has_own_error(get_explanations([statement]))


def _get_suspects(record: GateRecord) -> str:
    """Return a key that is equal if the records' objects have the same suspected cause.

    Different workloads share a key only if one repair serves them all. The key is empty unless
    each of the record's findings has a suspect.
    """
    rows = [row for row in get_explanations([record]) if row.chain and row.suspect]
    explained = {key for row in rows for key in row.findings}
    for entry in list_finding_entries(record):
        # The examination of a gate ignores codes that are not those of health checks.
        if explained.isdisjoint({_get_entry_id(entry), _get_entry_id({**entry, "code": ""})}):
            return ""
    keys = {(row.shared_suspect, *(row.fix or row.causes[:1] or [row.node])) for row in rows}
    return "\n".join(sorted(map("\n".join, keys)))


def _list_errors(record: GateRecord) -> frozenset[tuple[str, ...]]:
    """Return each suspect with its quoted lines and its repair, if every finding has them."""
    rows = [row for row in get_explanations([record]) if row.chain and row.suspect]
    if not (all(row.logged for row in rows) and _get_suspects(record)):
        return frozenset()
    return frozenset((row.suspect, *map(remove_source, row.logged), *row.fix) for row in rows)


def _list_explanations(record: GateRecord) -> list[Any]:
    """Return the record's explanations as the log stores them."""
    return as_list(record.facts.get(EXPLANATIONS))


def _list_explained(explanation: Any) -> list[str]:
    """Return the ids of the findings that a logged explanation is about."""
    return list(map(str, as_list(dict_or_empty(explanation).get("findings"))))


def _split_record(record: GateRecord, index: int, names: Mapping[str, str]) -> dict[str, _Part]:
    """Return a part for each finding. Those that nothing explains usually share one card."""
    parts = {}
    remaining = {}
    for position, entry in enumerate(list_finding_entries(record)):
        key = f"{index}.{position}"
        links = _list_links(record, entry)
        if record.verdict is Verdict.UNKNOWN and entry.get("cause"):
            links.append(_qualify(record, str(entry["cause"])))
        if causes := tuple(names[name] for name in links if name in names):
            parts[key] = _Part(record, replace(record, found={"findings": [entry]}), key, causes)
        else:
            remaining[key] = entry
    if not remaining:
        return parts
    rest = record
    if parts or record.facts.get(CAUSES):
        cause_ids = {
            _get_entry_id(dict_or_empty(entry)) for entry in as_list(record.facts.get(CAUSES))
        }
        rows = [
            row for row in _list_explanations(record) if cause_ids.isdisjoint(_list_explained(row))
        ]
        found: dict[str, Any] = {**record.found, "findings": list(remaining.values())}
        rest = replace(record, found=found, facts={**record.facts, EXPLANATIONS: rows})
    groups = _group_host_failures(remaining) if record.verdict is Verdict.UNKNOWN else [remaining]
    for group in groups:
        if len(groups) > 1:
            found = {**record.found, "findings": list(group.values())}
            rest = replace(rest, found=found)
        parts |= dict.fromkeys(
            group, _Part(record, rest, _get_suspects(rest) or _get_stated_cause(rest))
        )
    return parts


def _group_host_failures(entries: dict[str, Any]) -> list[dict[str, Any]]:
    """Group the findings by code if each says why a host cannot be queried.

    This keeps a refused login on one host from hiding the changed key of another.
    """
    if not all(entry.get("cause") and entry.get("where") for entry in entries.values()):
        return [entries]
    by_code: dict[str, dict[str, Any]] = {}
    for key, entry in entries.items():
        by_code.setdefault(str(entry.get("code", "")), {})[key] = entry
    return list(by_code.values())


def _get_stated_cause(record: GateRecord) -> str:
    """Return a text that is equal for records that report the same problem."""
    findings = get_record_findings(record)
    gate = gates.find_gate(record.gate)
    has_own_claim = gate and gate.is_declared and record.verdict is Verdict.FAIL
    if gate and (gate.drill or has_own_claim or record.found.get("consequence")):
        problem = record.gate
    elif findings[0].cause and (
        record.verdict is Verdict.UNKNOWN or all(finding.cause for finding in findings)
    ):
        problem = findings[0].cause
    else:
        problem = record.gate if record.node else format_finding_headline(findings[0])
    return f"{record.verdict} {problem}"
