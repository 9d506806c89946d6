"""Finds what a network test has left in the cluster. Its pods have no owner, and block a drain."""

from collections.abc import Iterable

from rke2_acceptance.cluster.queries.kube.namespaces import Namespaces
from rke2_acceptance.cluster.queries.ownership import NETWORK_TEST_LABEL, is_network_test_namespace
lazy from rke2_acceptance.cluster.queries.findings import Findings
lazy from rke2_acceptance.cluster.queries.kube.namespaces import Namespace
lazy from rke2_acceptance.cluster.queries.query import Query
lazy from rke2_acceptance.operations.roll_checks.context import RollContext


def select_test_namespaces(namespaces: Iterable[Namespace]) -> list[Namespace]:
    """Return the namespaces whose name and labels both show that a network test created them."""
    return [
        namespace
        for namespace in namespaces
        if is_network_test_namespace(namespace.name)
        and NETWORK_TEST_LABEL in namespace.labels
        and namespace.run_id is not None
    ]


def clear_test_pods(roll: RollContext) -> Query[Findings]:
    """Remove the pods of network tests, if there are any. It is inconclusive if they remain."""
    namespaces = yield roll.query(Namespaces).all_namespaces.subquery()
    if select_test_namespaces(namespaces):
        roll.remove_test_pods(roll)
        roll.record_observed("The pods of a network test were found and removed.", "next.test-pods")
    else:
        roll.record_observed("No namespace of a network test exists.", "next.test-pods")
    return ()
