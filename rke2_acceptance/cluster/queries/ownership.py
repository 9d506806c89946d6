"""The labels and names that mark temporary Kubernetes objects as belonging to a run."""

from rke2_acceptance.cluster.inventory.cluster import Label

MANAGED_BY_LABEL = Label("app.kubernetes.io/managed-by", "rke2-acceptance")
"""The label on every object that this suite creates."""

RUN_LABEL_KEY = "rke2-acceptance/run"
"""The key of the label that identifies the run that created an object."""

NETWORK_CHECK = "network"
"""The id of the network test in the log. It is also its pytest marker and its subcommand."""

NETWORK_TEST_LABEL = Label("rke2-acceptance/test", NETWORK_CHECK)
"""The label on the namespace and the pods of the network test."""

NETWORK_TEST_PREFIX = "rke2-acceptance-network-"
"""The start of the name of every namespace of the network test."""


def is_network_test_namespace(name: str) -> bool:
    """Return whether the namespace belongs to a network test, so that its pods are no workloads."""
    return name.startswith(NETWORK_TEST_PREFIX)


def build_ownership_labels(run: str) -> dict[str, str]:
    """Return the labels for an object that the given run creates."""
    return {MANAGED_BY_LABEL.key: MANAGED_BY_LABEL.value, RUN_LABEL_KEY: run}


def format_run_scoped_name(prefix: str, run: str) -> str:
    """Return a DNS label that is unique to the run, such as `web-20261130t120000z-3fa2bc`."""
    return f"{prefix}-{run}".lower()
