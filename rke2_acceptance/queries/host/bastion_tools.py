"""Paths and command prefixes of the Cilium tools on the bastion (runbook 0 item 9)."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Cluster


def get_kubeconfig_path(cluster: Cluster) -> str:
    """Return the path of the admin kubeconfig on the bastion, without expanding `~`."""
    return cluster.operations.get("kubeconfig", "~/secrets/rke2-admin-kubeconfig")


def get_tool_path(cluster: Cluster, name: str) -> str:
    """Return the path of a tool on the bastion, without expanding `~`."""
    return f"{cluster.operations.get('bin', '~/bin')}/{name}"


def build_cilium_command(cluster: Cluster) -> str:
    """Return the command prefix that runs `cilium` with the admin kubeconfig."""
    return f"KUBECONFIG={get_kubeconfig_path(cluster)} {get_tool_path(cluster, 'cilium')}"
