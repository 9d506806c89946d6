"""Converts the messages of the gates' checks and queries into health findings."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from rke2_acceptance.applylog.health.results import Finding, Level, node_cause
from rke2_acceptance.queries.findings import Finding as GateFinding

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rke2_acceptance.inventory.cluster import Cluster


def convert_message(
    code: str, subject: str, message: str, cluster: Cluster, **fields: Any
) -> Iterator[Finding]:
    """Yield a finding for each part of a gate's message.

    The subject is the first node that the part names, because waivers have always matched that
    name. A finding about a node counts as a symptom when that node is down.
    """
    for part in map(GateFinding, getattr(message, "findings", None) or (message,)):
        text = part.removesuffix(part.hint)
        named = [node.name for node in cluster.nodes if node.name in text]
        node = min(named, key=lambda name: (text.index(name), -len(name)), default=None)
        # What could not be checked is never waived, so it can be named where it happened.
        place = node or (fields.get("level") is Level.UNKNOWN and part.where) or subject
        has_own_place = part.where not in {"", place} and part.where not in part.observed
        defaults: dict[str, Any] = {
            "expected": part.expected,
            "details": part.details,
            "diagnose": tuple(filter(None, part.hint.split("\n"))),
            "cause": part.cause,
        }
        causes = (*fields.get("symptom_of", ()), *([node_cause(node)] if node else ()))
        yield Finding(
            code,
            place,
            f"{part.where}: {part.observed}" if has_own_place else part.observed,
            **defaults | fields | {"symptom_of": tuple(dict.fromkeys(causes))},
        )
