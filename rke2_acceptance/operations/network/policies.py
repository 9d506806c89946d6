"""Finds the cluster-wide network policies that the test's own allow policy cannot override."""

from dataclasses import dataclass
from http import HTTPStatus

from rke2_acceptance.cluster.queries.kube import objects
from rke2_acceptance.cluster.queries.kube.model import decode_page
from rke2_acceptance.cluster.queries.kube.network_policies import (
    CLUSTER_POLICY_PATHS,
    ClusterPolicy,
)
from rke2_acceptance.cluster.queries.query import Observer, Query, or_unknown, query
from rke2_acceptance.cluster.queries.requests import HttpResponse
from rke2_acceptance.cluster.queries.results import Unknown, excerpt


@dataclass(frozen=True, slots=True)
class Policy:
    """A cluster-wide policy that may deny the test's traffic.

    Attributes:
        resource: The name of its kind for kubectl.
        is_per_node: Whether it can treat nodes differently, although all test pods are alike.
    """

    kind: str
    name: str
    resource: str
    is_per_node: bool = False

    def __str__(self) -> str:
        return f"{self.kind} {excerpt(self.name)}"


class ClusterPolicies(Observer):
    """Queries of cluster-wide network policies."""

    @query
    def may_deny(self) -> Query[tuple[list[Policy], list[str]]]:
        """Return the policies that may deny traffic, and the kinds that could not be listed."""
        lists = yield {kind: or_unknown(self._list(kind)) for kind in CLUSTER_POLICY_PATHS}
        unreadable = [kind for kind, items in lists.items() if isinstance(items, Unknown)]
        return [
            item for kind in lists if kind not in unreadable for item in lists[kind]
        ], unreadable

    def _list(self, kind: str) -> Query[list[Policy]]:
        """Return those policies of one kind. The API answers 404 if the kind is not installed."""
        path = CLUSTER_POLICY_PATHS[kind]
        result = yield objects.build_list_request(self.cluster, path)
        if isinstance(result, HttpResponse) and result.status == HTTPStatus.NOT_FOUND:
            return []
        items = objects.parse_response(result, lambda text: decode_page(text, ClusterPolicy).items)
        _, _, group, _, plural = path.split("/")
        return [
            Policy(kind, item.name, f"{plural}.{group}", item.is_per_node)
            for item in items
            if item.may_deny(kind)
        ]
