"""The command lines of Cilium on the bastion (runbook 0 item 9), as the gates call them."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Cluster


def get_kubeconfig_path(cluster: Cluster) -> str:
    """The administrator's kubeconfig on the bastion, `~` not yet resolved."""
    return cluster.operations.get("kubeconfig", "~/secrets/rke2-admin-kubeconfig")


def get_tool_path(cluster: Cluster, name: str) -> str:
    """The path of a tool of the bastion, `~` not yet resolved."""
    return f"{cluster.operations.get('bin', '~/bin')}/{name}"


def build_cilium_command(cluster: Cluster) -> str:
    """`build_cilium_command` with the administrator's kubeconfig, ready for its arguments."""
    return f"KUBECONFIG={get_kubeconfig_path(cluster)} {get_tool_path(cluster, 'cilium')}"
