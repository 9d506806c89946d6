"""Adapts the requests of a check to nodes whose paths the inventory does not state."""

from __future__ import annotations

from collections.abc import Generator
from typing import TYPE_CHECKING, Any

from rke2_acceptance.health.queries.installation import localize_request
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.requests import HostCommand

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.queries.query import Query


def localize(cluster: Cluster, shape: Any) -> Any:
    """Return a request, a subquery or a collection of them that uses each node's own paths."""
    if isinstance(shape, dict):
        return {key: localize(cluster, item) for key, item in shape.items()}
    if isinstance(shape, list | tuple):
        return type(shape)(localize(cluster, item) for item in shape)
    if isinstance(shape, Generator):
        return _localize_subquery(cluster, shape)
    return localize_request(cluster, shape) if isinstance(shape, HostCommand) else shape


def _localize_subquery(cluster: Cluster, subquery: Query[Any]) -> Query[Any]:
    """Run a subquery, and localize everything that it yields."""
    try:
        shape = next(subquery)
        while True:
            try:
                results = yield localize(cluster, shape)
            except InconclusiveError as error:
                shape = subquery.throw(error)
            else:
                shape = subquery.send(results)
    except StopIteration as stop:
        return stop.value
