"""Examines several nodes at once, in shared rounds of requests."""

from collections.abc import Callable, Iterable
from datetime import UTC, datetime
from functools import partial
from typing import Final

from msgspec.structs import replace

from rke2_acceptance.cluster.inventory.cluster import Role
from rke2_acceptance.cluster.queries.context import Context
from rke2_acceptance.cluster.queries.prefetch import prefetch
from rke2_acceptance.cluster.queries.query import run_query
from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.nodes.path_lookup import PathLookupClient
from rke2_acceptance.operations.diagnosis.examination.evidence import query_evidence, query_state
from rke2_acceptance.operations.diagnosis.examination.explain import explain_node, summarize_reason
from rke2_acceptance.operations.diagnosis.examination.other_end import list_mentioned_nodes
from rke2_acceptance.records.applylog.explanations import Explanation
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.queries.known_causes import Topic
lazy from rke2_acceptance.cluster.queries.requests import Client
lazy from rke2_acceptance.operations.diagnosis.examination.evidence import Evidence, NodeState

MAX_NODES: Final = 5
"""The most nodes that are examined together. Many failed nodes usually share their cause."""


def examine_nodes(
    cluster: Cluster,
    client: Client,
    nodes: Iterable[Node],
    *,
    limit: int = MAX_NODES,
    topic: Topic | None = None,
    has_failed: Callable[[Node, NodeState | None], bool] = lambda _node, _state: True,
    has_open_restore: bool = False,
    error_id: str = "",
) -> list[Explanation]:
    """Return an explanation for each failed node. It says so if the node was not examined.

    Args:
        cluster: The inventory.
        client: A `BatchClient`.
        nodes: The nodes. The servers among them are examined first.
        limit: How many of them may be contacted.
        topic: What has failed although RKE2 runs, or None if the node itself has failed.
        has_failed: Returns whether a node in this state needs an explanation. The state is None
            if it is not known.
        has_open_restore: Whether the log has an open restore, even if no guard can be read.
        error_id: The ID by which a failed command of that topic refers to a line of the journal.
    """

    def collect(node: Node, source: Client) -> Evidence | None:
        lookup = PathLookupClient(cluster, source)
        ctx = Context(cluster, lookup, "", datetime.now(UTC), {}, has_open_restore=has_open_restore)
        state = run_query(ctx.client, query_state(ctx, node))
        if not has_failed(node, state):
            return None
        return run_query(ctx.client, query_evidence(ctx, node, state, error_id))

    def examine(node: Node) -> Explanation | None:
        try:
            evidence = collect(node, client)
            if evidence is None:
                return None
            explanation = explain_node(node, evidence, topic)
            others = list_mentioned_nodes(cluster, (*explanation.logged, *explanation.examined))
            return replace(explanation, hosts=tuple(dict.fromkeys([node.name, *others])))
        except InconclusiveError as error:
            if not has_failed(node, None):
                return None
            reason = summarize_reason(error)
        except ParseError:
            reason = "a reply could not be parsed"
        except Exception as error:
            # An examination must never change a verdict.
            return Explanation.from_bug(node.name, error)
        return Explanation(node.name, examined=(f"its logs could not be read: {reason}",))

    ordered = sorted(nodes, key=lambda node: node.role is not Role.CONTROL_PLANE)
    prefetch(client, [partial(collect, node) for node in ordered[:limit]], include_secrets=True)
    omitted = f"its logs were not read, because {MAX_NODES} other nodes were examined first"
    return [
        *filter(None, map(examine, ordered[:limit])),
        *(
            Explanation(node.name, examined=(omitted,))
            for node in ordered[limit:]
            if has_failed(node, None)
        ),
    ]
