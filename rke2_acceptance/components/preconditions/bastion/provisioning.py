"""Whether the bastion is provisioned as the runbook wants it before phase E (gate E.0)."""

from __future__ import annotations

from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING, Any

from rke2_acceptance.components.preconditions import checkout
from rke2_acceptance.components.preconditions.bastion import admin_kubeconfig, copied_files, tools
from rke2_acceptance.queries.findings import Finding, Findings, check_all
from rke2_acceptance.queries.kube import objects
from rke2_acceptance.queries.kube.nodes import NodeList, build_node_list_request, parse_nodes
from rke2_acceptance.queries.query import Observer, Query, or_unknown, query
from rke2_acceptance.queries.results import Unknown, excerpt, require_known
from rke2_acceptance.transport.kube import bastion_kubeconfig

if TYPE_CHECKING:
    from rke2_acceptance.components.preconditions.bastion.admin_kubeconfig import KubeconfigSummary
    from rke2_acceptance.components.preconditions.bastion.copied_files import HostsJsonCopy
    from rke2_acceptance.components.preconditions.bastion.tools import ToolVersion
    from rke2_acceptance.components.preconditions.checkout import Checkout, NoCheckout
    from rke2_acceptance.inventory.cluster import Cluster


@dataclass(frozen=True, slots=True)
class BastionState:
    """What is there, each part known or not by itself; `registered` by that kubeconfig."""

    checkout: Checkout | NoCheckout | Unknown
    tools: tuple[ToolVersion, ...]
    hosts_json: HostsJsonCopy | Unknown | None
    kubeconfig: KubeconfigSummary | Finding | Unknown
    server_kubeconfig: KubeconfigSummary | Unknown
    registered: NodeList | Unknown
    leftovers: dict[str, tuple[str, ...] | Unknown]
    kubeconfig_location: str = ""  # `host:path`
    vip_url: str = ""  # the server that the kubeconfig must name


class Provisioning(Observer):
    """What is provisioned on the bastion."""

    @query
    def bastion_state(self) -> Query[BastionState]:
        """Checkout, programs, rendered inventory, kubeconfig, and what must not be left."""
        parts = yield (
            or_unknown(
                checkout.query_checkout(self, checkout.get_bastion_checkout_location(self.cluster))
            ),
            tools.query_bastion_tool_versions(self.cluster),
            or_unknown(copied_files.query_bastion_hosts_json(self)),
            or_unknown(admin_kubeconfig.query_bastion_kubeconfig(self.cluster)),
            or_unknown(admin_kubeconfig.query_server_kubeconfig(self.cluster)),
            or_unknown(self._query_registered_nodes()),
            copied_files.query_leftover_secret_files(self),
        )
        location = f"{self.cluster.bastion.name}:{self.cluster.operations.get(bastion_kubeconfig.KUBECONFIG_INVENTORY_KEY, '')}"
        return replace(
            BastionState(*parts),
            kubeconfig_location=location,
            vip_url=bastion_kubeconfig.get_api_server_url(self.cluster),
        )

    def _query_registered_nodes(self) -> Query[NodeList]:
        return objects.parse_response((yield build_node_list_request(self.cluster)), parse_nodes)


def check_bastion_provisioned(state: BastionState, cluster: Cluster) -> Findings:
    """All of it is there as the runbook wants it, and nothing lies where it must not."""
    return check_all(
        lambda: checkout.check_checkout_clean_and_reviewed(state.checkout),
        *(partial(tools.check_tool_version, each, cluster) for each in state.tools),
        lambda: copied_files.check_hosts_json_exists(require_known(state.hosts_json), cluster),
        lambda: admin_kubeconfig.check_bastion_kubeconfig(
            state.kubeconfig, state.server_kubeconfig, cluster
        ),
        lambda: _check_servers_listed(require_known(state.registered), cluster),
        lambda: copied_files.check_no_leftover_secret_files(state.leftovers),
    )


def _check_servers_listed(registered_nodes: NodeList, cluster: Cluster) -> Findings:
    host, look = cluster.bastion.name, "see that it is this cluster's (C.4)"
    rows = [f"the API has {excerpt(', '.join(sorted(registered_nodes.names)))}"]
    return tuple(
        Finding(f"the kubeconfig lists no node {node.name}", where=host, hint=look, details=rows)
        for node in cluster.control_planes
        if node.name not in registered_nodes.names
    )


def summarize_bastion_state(state: BastionState) -> dict[str, Any]:
    """What the runbook says to record: the head, the versions, how the inventory got there."""
    at, hosts = state.checkout, state.hosts_json
    how = {} if isinstance(hosts, Unknown) else hosts.provenance if hosts else {"there": False}
    versions = {
        each.name: "not known" if isinstance(each.version, Unknown) else each.version or "absent"
        for each in state.tools
    }
    head = {} if isinstance(at, Unknown) else checkout.summarize_checkout(at)
    return {"checkout": head, "versions": versions, "hosts.json": how}
