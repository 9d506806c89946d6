"""Verifies that a roll continues on the cluster on which it was opened."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.applylog.record import LineKind
from rke2_acceptance.components.nodes.identity import Identity
from rke2_acceptance.inventory.verdicts import CheckFailedError, InconclusiveError
from rke2_acceptance.queries.findings import Finding, format_findings
from rke2_acceptance.rolls.events import RollKind
from rke2_acceptance.rolls.rules import list_nodes_in_transition

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Cluster, Node
    from rke2_acceptance.queries.query import Query
    from rke2_acceptance.queries.requests import Client
    from rke2_acceptance.rolls.state import Roll
    from rke2_acceptance.session.rolls.runner import RollRunner


def list_witnesses(cluster: Cluster, roll: Roll, node: str | None) -> list[Node]:
    """Return the servers to ask for the identity, starting with those that are not changing.

    A server that is being replaced is never asked, because it may have founded a new cluster.
    """
    changing = {node, *list_nodes_in_transition(roll)}
    replaced = roll.nodes if roll.kind is RollKind.REPLACE else ()
    servers = [server for server in cluster.control_planes if server.name not in replaced]
    return sorted(
        servers or cluster.control_planes,
        key=lambda server: (server.name in changing, not server.runs_api_server),
    )


def build_first_query(
    cluster: Cluster, client: Client, roll: Roll, node: str | None
) -> Query[str | None]:
    """Return the query for the identity that belongs into the step's batch."""
    return Identity(cluster, client).cluster_id.subquery(list_witnesses(cluster, roll, node)[0])


def require_same_cluster(
    runner: RollRunner, roll: Roll, node: str | None, *, must_be_known: bool
) -> None:
    """Identify the cluster, and fail if it is not the roll's.

    Without `must_be_known`, the batch's result is used, and an identity that cannot be read is no
    error yet, so that the gates can say what is wrong with the cluster.
    """
    run, identity, errors = runner.run, None, list[str]()
    query = Identity(run.cluster, run.client).cluster_id
    for witness in list_witnesses(run.cluster, roll, node):
        try:
            if identity := (query.refresh if must_be_known else query)(witness):
                break
            errors.append(Finding("RKE2 has never run as a server", where=witness.name))
        except InconclusiveError as error:
            errors.append(str(error))
    if identity and identity != run.identity:
        run.write_log(LineKind.IDENTITY, identity=identity, reason=None)
    run.identity = identity
    if identity is None and must_be_known:
        raise InconclusiveError(format_findings(errors, "the cluster cannot be identified"))
    if identity and roll.events and identity != roll.identity:
        abandon = runner.request.format_command("abandon --reason='the cluster was rebuilt'")
        raise CheckFailedError(
            Finding(
                f"this is not the cluster on which roll {roll.id} was opened",
                details=[f"the CA or the kube-system namespace of {witness.name} is another one"],
                hint=f"check the inventory\nif the cluster was rebuilt on purpose: {abandon}",
            )
        )
