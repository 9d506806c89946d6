"""Describes a preflight that found no obstacle, and the hosts and paths of any preflight."""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from rke2_acceptance.cluster.inventory.access import ReasonCode
from rke2_acceptance.cluster.queries.findings import Level
from rke2_acceptance.common.messages.text import format_count, format_first_names
from rke2_acceptance.records.applylog.escaping import to_single_line
from rke2_acceptance.records.applylog.health.results import get_findings, get_left_out
from rke2_acceptance.records.applylog.record import dict_or_empty, list_or_empty
lazy from rke2_acceptance.records.applylog.record import GateRecord

_HOST_NAME: Final = re.compile(r"[\w-]+(?:\.[\w-]+)*")
_STATUSES: Final = ("FAIL", "UNKNOWN", "WARN", "none", "PASS")
"""The statuses of the rows, worst first. A row with `none` was not tested."""
_PATH_STATUSES: Final = {"open": "PASS", "blocked": "FAIL", "not tested": "none"}


@dataclass(frozen=True, slots=True)
class HostRow:
    """A checked host, with the codes of the findings about it and the texts of its warnings."""

    status: str
    name: str
    address: str
    codes: list[str]
    warnings: list[str]


@dataclass(frozen=True, slots=True)
class PathRow:
    """The paths to one port with the same sources and result, and each target's address."""

    status: str
    result: str
    port: str
    purpose: str
    reason: str
    sources: tuple[str, ...]
    targets: dict[str, str] = field(default_factory=dict, compare=False)


def list_hosts(record: GateRecord) -> list[HostRow]:
    """Return a row for each checked host, worst first. A finding counts for each host it names."""
    addresses = dict_or_empty(record.facts.get("addresses"))
    all_findings = get_findings(record)
    names = list(map(str, list_or_empty(record.facts.get("hosts"))))
    mentions = [set(_HOST_NAME.findall(f"{row.where} {row.headline}")) for row in all_findings]
    is_interrupted = not (all_findings or record.verdict.satisfies_dependents)
    blocked = [path for path in list_paths(record) if path.result == "blocked"]
    rows = []
    for name in names:
        # A finding that names no host may concern any of them.
        findings = [
            finding
            for finding, mentioned in zip(all_findings, mentions, strict=True)
            if name in mentioned or mentioned.isdisjoint([*names, *addresses])
        ]
        levels = [finding.level.value for finding in findings]
        # The finding about a blocked port names only the first few of its hosts.
        levels += [path.status for path in blocked if name in (*path.sources, *path.targets)]
        status = min(levels, key=_STATUSES.index, default="UNKNOWN" if is_interrupted else "PASS")
        codes = list(dict.fromkeys(finding.code for finding in findings))
        warnings = [finding.headline for finding in findings if finding.level is Level.WARN]
        rows.append(HostRow(status, name, str(addresses.get(name, "")), codes, warnings))
    return sorted(rows, key=lambda row: _STATUSES.index(row.status))


def list_paths(record: GateRecord) -> list[PathRow]:
    """Return the tested and the untested paths, worst first."""
    rows: dict[PathRow, PathRow] = {}
    for path in map(dict_or_empty, list_or_empty(record.facts.get("path_results"))):
        result = str(path.get("status"))
        status = _PATH_STATUSES.get(result, "UNKNOWN")
        row = PathRow(
            status="WARN" if status == "FAIL" and not path.get("required") else status,
            result=result,
            port=f"{path.get('protocol')} {path.get('port')}",
            purpose=str(path.get("purpose")),
            reason=str(path.get("reason") or ""),
            sources=tuple(map(str, list_or_empty(path.get("sources")))),
        )
        rows.setdefault(row, row).targets[str(path.get("target"))] = str(path.get("address"))
    return sorted(rows, key=lambda row: (_STATUSES.index(row.status), row.port))


def describe_passed_preflight(records: list[GateRecord]) -> tuple[str, dict[str, list[str]]]:
    """Return the headline and the rows of the card for a preflight that passed."""
    facts = records[0].facts
    hosts = list(map(str, list_or_empty(facts.get("hosts"))))
    count = format_count(len(hosts), "host")
    headline = f"no obstacle was found on {count}."
    if targets := _list_targets(facts, "blocked"):
        blocked = (f"{port} to {format_first_names(names, 6)}" for port, names in targets.items())
        headline = f"nothing failed on {count}. Blocked: {'; '.join(blocked)}."
    portions = get_left_out(records[0])
    if untested := [name for name in portions if portions[name].code == ReasonCode.UNTESTED_PATHS]:
        headline += f" Not tested: {'; '.join(untested)}."
    if others := len(portions) - len(untested):
        noun = "other part" if untested else "part"
        headline += f" {format_count(others, noun)} could not be checked."
    rows = {"hosts": [to_single_line(format_first_names(hosts, 10))]}
    if facts.get("paths"):
        text = f"{facts.get('open_paths')} of {facts['paths']} are open"
        if remaining := facts.get("untested_paths"):
            text += f", and {remaining} more could not be tested"
        rows["paths"] = [to_single_line(text)]
    if ports := _list_targets(facts, "open"):
        rows["ports"] = [to_single_line(", ".join(ports))]
    return to_single_line(headline), rows


def _list_targets(facts: Mapping[str, Any], status: str) -> dict[str, list[str]]:
    """Return the targets of the paths that have this status, by their port."""
    targets: dict[str, dict[str, None]] = {}
    for row in map(dict_or_empty, list_or_empty(facts.get("path_results"))):
        if row.get("status") == status:
            port = f"{row.get('protocol')} {row.get('port')}"
            targets.setdefault(port, {})[str(row.get("target"))] = None
    return {port: list(names) for port, names in targets.items()}
