"""Recognizes the namespaces of the network test, and removes those that have expired."""

from collections.abc import Sequence
from typing import Final

from rke2_acceptance.cluster.inventory.cluster import Label
from rke2_acceptance.cluster.queries.kube.namespaces import Namespaces
from rke2_acceptance.cluster.queries.ownership import NETWORK_TEST_LABEL
from rke2_acceptance.drills.sandbox.removal import NamespaceToRemove
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.kube.namespaces import Namespace
lazy from rke2_acceptance.drills.sandbox.sandbox import Sandbox

_LIFETIME_KEY: Final = "rke2-acceptance/lifetime-seconds"
_MAX_LIFETIME_DIGITS: Final = 12


def build_test_labels(cluster: Cluster) -> tuple[Label, ...]:
    """Return the labels of the test's namespace and pods, besides those of every temporary object.

    The namespace states its own lifetime, because another workstation may have other limits.
    """
    limits = cluster.limits
    lifetime = limits.network_pod_ready + limits.trial_lives
    return NETWORK_TEST_LABEL, Label(_LIFETIME_KEY, str(int(lifetime)))


def find_expired_namespaces(
    namespaces: Sequence[Namespace], own_name: str
) -> list[NamespaceToRemove]:
    """Return the namespaces of other network tests that have outlived their pods.

    The creation time of this run's namespace stands for the present, so only the cluster's clock
    is used.
    """
    now = next((namespace.created for namespace in namespaces if namespace.name == own_name), None)
    expired = []
    for namespace in namespaces:
        lifetime = next(
            (label.value for label in namespace.labels if label.key == _LIFETIME_KEY), ""
        )
        is_test = NETWORK_TEST_LABEL in namespace.labels and namespace.run_id is not None
        has_lifetime = lifetime.isdecimal() and len(lifetime) <= _MAX_LIFETIME_DIGITS
        if not (is_test and has_lifetime and now and namespace.created) or namespace.terminating:
            continue
        if (now - namespace.created).total_seconds() > int(lifetime):
            expired.append(NamespaceToRemove(namespace.name, namespace.run_id or "", namespace.uid))
    return expired


def remove_expired_namespaces(sandbox: Sandbox) -> list[str]:
    """Remove the expired namespaces of other network tests, and return their names."""
    namespaces = Namespaces(sandbox.cluster, sandbox.client).all_namespaces.refresh()
    expired = find_expired_namespaces(namespaces, sandbox.namespace)
    sandbox.create_remover().remove(expired)
    return [namespace.name for namespace in expired]
