"""Words the facts that the engines of drills and rolls record, also in logs of earlier releases."""

from collections.abc import Iterator, Mapping
from typing import Any

from rke2_acceptance.common.messages.text import format_count, join_abbreviated
from rke2_acceptance.records.applylog.describe import format_value
from rke2_acceptance.records.applylog.record import list_or_empty


def describe_coverage(facts: Mapping[str, Any]) -> Iterator[str]:
    """Yield sentences about what a passed gate did and did not cover."""
    if evicted := list_or_empty(facts.get("evicted")):
        yield f"The drain evicted {join_abbreviated(list(map(str, evicted)))}."
    if renewed := facts.get("Leases renewed"):
        yield f"Leases were renewed {renewed}."
    if phrases := list_or_empty(facts.get("not exercised")):
        yield f"The drill did not exercise {join_abbreviated(list(map(str, phrases)))}."
    if isinstance(left_out := facts.get("left_out"), dict):
        for part, reason in left_out.items():
            yield f"The check left out {part}, because {reason}."


def describe_facts(facts: Mapping[str, Any]) -> Iterator[str]:
    """Yield a sentence for each fact. One that has no wording here is shown as it was recorded."""
    remaining = dict(facts)
    match facts:
        case {"nodes": int(nodes), "workloads": int(workloads), "claims": int(claims)}:
            yield (
                f"The baseline has {format_count(nodes, 'node')}, "
                f"{format_count(workloads, 'workload')} and {format_count(claims, 'volume claim')}."
            )
            del remaining["nodes"], remaining["workloads"], remaining["claims"]
        case {"health_checks": list(checks), "health_findings": list(findings)}:
            yield (
                f"{format_count(len(checks), 'health check')} ran, "
                f"with {format_count(len(findings), 'finding')}."
            )
            yield from (f"{str(finding).removesuffix('.')}." for finding in findings)
            del remaining["health_checks"], remaining["health_findings"]
    for name, value in remaining.items():
        yield from _describe_fact(name, value)


def _describe_fact(name: str, value: Any) -> Iterator[str]:
    """Yield the sentences for one fact, unless `describe_coverage` does."""
    match name, value:
        case ("Leases renewed", _) | ("not exercised" | "evicted", [_, *_]) | ("left_out", dict()):
            pass
        case _, dict() if not value:
            pass
        case "health_left_out", dict():
            yield f"Health left out {join_abbreviated(list(value))}."
        case "versions", dict():
            yield f"The version is {_group_by_value(value)}."
        case "etcd_versions", dict():
            yield f"etcd's version is {_group_by_value(value)}."
        case "api_server_uptimes", dict():
            yield f"The API servers' record of requests covers {_group_by_value(value)}."
        case "snapshot", {"name": snapshot, "node": node, "created": created, "sha256": digest}:
            yield f"The snapshot {snapshot} on {node} is from {created}. Its SHA-256 is {digest}."
        case "confirmed", str():
            yield f"The check confirmed that {value}."
        case "copy", str():
            yield f"The copy is {value}."
        case _:
            yield f"{name}: {format_value(value)}"


def _group_by_value(values: Mapping[str, Any]) -> str:
    """Return a phrase such as `1.2 on a and b, and 1.3 on c`."""
    groups: dict[str, list[str]] = {}
    for name, value in values.items():
        groups.setdefault(format_value(value), []).append(name)
    return ", and ".join(f"{value} on {join_abbreviated(names)}" for value, names in groups.items())
