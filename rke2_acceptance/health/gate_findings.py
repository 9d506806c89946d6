"""Converts the messages of the gates' checks and queries into health findings."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from rke2_acceptance.applylog.health.results import Finding, Level, node_cause
from rke2_acceptance.queries.findings import Finding as GateFinding
from rke2_acceptance.queries.findings import Fix

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rke2_acceptance.inventory.cluster import Cluster


def split_hint(hint: str) -> dict[str, Any]:
    """Return the steps of a gate's hint as the `fix` or the `diagnose` field of a finding."""
    steps = tuple(filter(None, hint.split("\n")))
    return {"fix" if isinstance(hint, Fix) else "diagnose": steps}


def convert_message(
    code: str, subject: str, message: str, cluster: Cluster, **fields: Any
) -> Iterator[Finding]:
    """Yield a finding for each part of a gate's message.

    The subject is the first node that the part names, because waivers have always matched that
    name. A finding about a node counts as a symptom when that node is down.
    """
    for part in map(GateFinding, getattr(message, "findings", None) or (message,)):
        text = part.removesuffix(part.hint)
        mentioned_nodes = [node.name for node in cluster.nodes if node.name in text]
        node = min(mentioned_nodes, key=lambda name: (text.index(name), -len(name)), default=None)
        # An UNKNOWN finding is never waived, so its subject can be wherever the query failed.
        location = node or (fields.get("level") is Level.UNKNOWN and part.where) or subject
        needs_prefix = part.where not in {"", location} and part.where not in part.observed
        defaults: dict[str, Any] = {
            "expected": part.expected,
            "details": part.details,
            **split_hint(part.hint),
            "cause": part.cause,
        }
        causes = (*fields.get("symptom_of", ()), *([node_cause(node)] if node else ()))
        yield Finding(
            code,
            location,
            f"{part.where}: {part.observed}" if needs_prefix else part.observed,
            **defaults | fields | {"symptom_of": tuple(dict.fromkeys(causes))},
        )
