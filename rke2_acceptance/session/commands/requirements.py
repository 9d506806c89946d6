"""Finds the tools and settings that the runbook's later phases need and lack, for `ping`."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.cluster.queries.commands import build_path_prefix, get_tool_path
from rke2_acceptance.cluster.queries.host.files import quote_path
from rke2_acceptance.cluster.queries.requests import WORKSTATION, CommandResult, HostCommand
from rke2_acceptance.common.messages.text import join_abbreviated

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rke2_acceptance.cluster.inventory.cluster import Cluster
    from rke2_acceptance.cluster.transport.remote_client import RemoteClient


@dataclass(frozen=True, slots=True)
class _Tool:
    """A tool that the gates for one part of the cluster run on a host."""

    part: Part
    host: str
    programs: tuple[str, ...]  # Any one of them is enough.
    path_prefix: str = ""

    def build_request(self, timeout: float) -> HostCommand:
        """Return a command that exits 0 if the gates would find the tool."""
        lookups = (f"{self.path_prefix}command -v {quote_path(name)}" for name in self.programs)
        return HostCommand(self.host, " || ".join(lookups), timeout)


def list_missing_requirements(cluster: Cluster, client: RemoteClient) -> Iterator[str]:
    """Yield a sentence for each setting or tool that is missing, or could not be looked for."""
    if not cluster.has(Part.RUNBOOK_SITE):
        return
    for part, key in _list_missing_settings(cluster):
        yield f"the gates for {part.description} need `{key}`; set it in {cluster.source.name}"
    requests = {
        tool: tool.build_request(cluster.limits.command)
        for tool in _list_tools(cluster)
        if cluster.has(tool.part)
    }
    results = client.refresh(list(requests.values()))
    missing: dict[str, list[str]] = {}
    unreached: dict[str, None] = {}
    for tool, request in requests.items():
        result = results[request]
        if not isinstance(result, CommandResult):
            unreached[tool.host] = None
        elif result.rc != 0:
            need = f"the gates for {tool.part.description} need {' or '.join(tool.programs)}"
            missing.setdefault(need, []).append(tool.host)
    for need, hosts in missing.items():
        yield f"{need}; install it on {join_abbreviated(hosts)}"
    if unreached:
        names = join_abbreviated(list(unreached))
        yield f"the tools on {names} were not checked, because no command could be run there"


def _list_missing_settings(cluster: Cluster) -> list[tuple[Part, str]]:
    """Return the optional keys of the inventory without which a gate would be UNKNOWN."""
    values: dict[tuple[Part, str], object] = {
        (Part.CEPH, "ceph"): cluster.ceph,
        (Part.CEPH, "gateway"): cluster.gateway,
        (Part.CEPH, "network.ceph"): cluster.network.ceph,
        (Part.CEPH, "controller.infrastructure"): cluster.controller.get("infrastructure"),
        (Part.CEPH, "names.rbd_host"): cluster.names.get("rbd_host"),
        (Part.ARGOCD, "versions.argocd"): cluster.versions.get("argocd"),
    }
    if cluster.has(Part.PROXMOX):
        values[Part.CEPH, "tofu"] = cluster.tofu
    return [(part, key) for (part, key), value in values.items() if cluster.has(part) and not value]


def _list_tools(cluster: Cluster) -> Iterator[_Tool]:
    """Yield the tools that the gates of the add-ons run, where those gates look for them."""
    admin_host = cluster.admin_host
    path_prefix = build_path_prefix(cluster)
    for name in ("helm", "kubectl", "cilium"):
        yield _Tool(Part.CILIUM, admin_host, (get_tool_path(cluster, name),))
    yield _Tool(Part.HUBBLE, admin_host, (get_tool_path(cluster, "hubble"),))
    if cluster.tofu and cluster.tofu.on_workstation:
        yield _Tool(Part.CEPH, WORKSTATION, (cluster.tofu.program,))
    elif cluster.tofu:
        yield _Tool(Part.CEPH, admin_host, (cluster.tofu.program,), path_prefix)
    if cluster.gateway:
        yield _Tool(Part.CEPH, cluster.gateway.name, ("arping", "busybox"))
    for node in cluster.nodes:
        yield _Tool(Part.CEPH, node.name, ("traceroute", "tracepath"))
    if rbd_host := cluster.names.get("rbd_host"):
        yield _Tool(Part.CEPH, rbd_host, ("rbd",))
    yield _Tool(Part.ARGOCD, admin_host, ("argocd",), path_prefix)
