"""Says what the checks of a roll have read. No sentence states a conclusion."""

from collections.abc import Mapping, Sequence

from rke2_acceptance.common.messages.text import count_and_name, format_count
lazy from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode


def describe_nodes(nodes: Sequence[RegisteredNode | None]) -> str:
    """Say how many of the nodes are Ready, and which are cordoned. None is an unregistered one."""
    registered = [node for node in nodes if node]
    ready = sum(node.is_ready for node in registered)
    cordoned = [node.name for node in registered if node.unschedulable]
    return (
        f"The API reports {ready} of {format_count(len(nodes), 'checked node')} as Ready, and "
        f"{count_and_name(cordoned, 'node')} as cordoned."
    )


def describe_versions(running: Mapping[str, Sequence[str]]) -> str:
    """Say which versions the kubelets and the static pods of the nodes run."""
    groups: dict[str, list[str]] = {}
    for name, versions in running.items():
        groups.setdefault(" and ".join(versions), []).append(name)
    phrases = (f"{text} on {count_and_name(names, 'node')}" for text, names in groups.items())
    return f"The kubelets and static pods run {', and '.join(phrases)}."
