"""Sentences that several gates record as `observed` once their checks have passed."""

from collections.abc import Mapping
from typing import Any

from rke2_acceptance.common.messages.text import format_count
lazy from rke2_acceptance.api import Cluster
lazy from rke2_acceptance.components.cilium.status import CiliumStatusReport

from .helpers import join_words


def describe_voters(cluster: Cluster) -> str:
    """Describe an etcd cluster whose members were found to match the inventory."""
    names = [node.name for node in cluster.etcd_nodes]
    return (
        f"etcd lists {format_count(len(names), 'healthy voting member')}, on {join_words(names)}."
    )


def describe_registration(states: Mapping[str, Any]) -> list[str]:
    """Describe the servers' Ready conditions, as `summarize_ready_states` returns them."""
    groups: dict[str, list[str]] = {}
    for name, status in states["ready"].items():
        groups.setdefault("Ready" if status == "True" else "NotReady", []).append(name)
    sentences = [
        f"{join_words(names)} {'is' if len(names) == 1 else 'are'} registered and {state}."
        for state, names in groups.items()
    ]
    if unexpected := states["not in the inventory"]:
        sentences.append(
            f"The API also lists {join_words(unexpected)}, but the inventory does not."
        )
    return sentences


def describe_cilium_status(status: CiliumStatusReport) -> str:
    """Describe the numbers of ready pods that `cilium status` reports."""
    pods = (f"{counts.ready} of {counts.desired} {name}" for name, counts in status.pod_counts)
    return f"`cilium status` reports that {join_words(pods)} pods are ready."


def describe_encryption(cluster: Cluster) -> str:
    """Describe a passed check of the encryption status before a credential is created."""
    servers = join_words(node.name for node in cluster.control_planes)
    return f"`rke2 secrets-encrypt status` reports that encryption is enabled on {servers}."
