"""Paths and command prefixes of the Cilium tools on the admin host."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.inventory.parts import Part

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Cluster


def get_kubeconfig_path(cluster: Cluster) -> str:
    """Return the path of the admin kubeconfig on the admin host, without expanding `~`."""
    return cluster.operations.get("kubeconfig", "~/secrets/rke2-admin-kubeconfig")


def get_tool_path(cluster: Cluster, name: str) -> str:
    """Return the path of a tool on the admin host, without expanding `~`, or only its name."""
    if "bin" not in cluster.operations and not cluster.has(Part.RUNBOOK_SITE):
        return name
    return f"{cluster.operations.get('bin', '~/bin')}/{name}"


def build_cilium_command(cluster: Cluster) -> str:
    """Return the command prefix that runs `cilium` with the admin kubeconfig."""
    return f"KUBECONFIG={get_kubeconfig_path(cluster)} {get_tool_path(cluster, 'cilium')}"
