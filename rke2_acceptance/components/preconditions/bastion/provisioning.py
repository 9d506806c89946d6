"""Check that the bastion is provisioned as the runbook requires before phase E (gate E.0)."""

from __future__ import annotations

from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING, Any

from rke2_acceptance.components.preconditions import checkout
from rke2_acceptance.components.preconditions.bastion import admin_kubeconfig, copied_files, tools
from rke2_acceptance.queries.findings import Diagnose, Finding, Findings, check_all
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
    """The state of the bastion. Each part can be `Unknown` independently of the others.

    `registered` has the nodes that the bastion's kubeconfig can list.
    """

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
    """Queries about what is provisioned on the bastion."""

    @query
    def bastion_state(self) -> Query[BastionState]:
        """Return the bastion's checkout, tools, inventory, kubeconfig and leftover secrets."""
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
        path = self.cluster.operations.get(bastion_kubeconfig.KUBECONFIG_INVENTORY_KEY, "")
        location = f"{self.cluster.admin_host}:{path}"
        return replace(
            BastionState(*parts),
            kubeconfig_location=location,
            vip_url=bastion_kubeconfig.get_api_server_url(self.cluster),
        )

    def _query_registered_nodes(self) -> Query[NodeList]:
        """List the nodes that are registered with the Kubernetes API."""
        return objects.parse_response((yield build_node_list_request(self.cluster)), parse_nodes)


def check_bastion_provisioned(state: BastionState, cluster: Cluster) -> Findings:
    """Return a finding for each missing or wrong item on the bastion, and each leftover."""
    return check_all(
        lambda: checkout.check_checkout_clean_and_reviewed(state.checkout),
        *(partial(tools.check_tool_version, tool, cluster) for tool in state.tools),
        lambda: copied_files.check_hosts_json_exists(require_known(state.hosts_json), cluster),
        lambda: admin_kubeconfig.check_bastion_kubeconfig(
            state.kubeconfig, state.server_kubeconfig, cluster
        ),
        lambda: _check_servers_listed(require_known(state.registered), cluster),
        lambda: copied_files.check_no_leftover_secret_files(state.leftovers),
    )


def _check_servers_listed(registered_nodes: NodeList, cluster: Cluster) -> Findings:
    """Return a finding for each control-plane node that the API does not list."""
    host, hint = cluster.admin_host, Diagnose("check that it belongs to this cluster (C.4)")
    details = [f"the API has {excerpt(', '.join(sorted(registered_nodes.names)))}"]
    return tuple(
        Finding(
            f"the kubeconfig's cluster has no node {node.name}",
            where=host,
            hint=hint,
            details=details,
        )
        for node in cluster.control_planes
        if node.name not in registered_nodes.names
    )


def summarize_bastion_state(state: BastionState) -> dict[str, Any]:
    """Return the facts to record: the checkout's HEAD, tool versions and hosts.json's origin."""
    checkout_state, hosts = state.checkout, state.hosts_json
    provenance = (
        {} if isinstance(hosts, Unknown) else hosts.provenance if hosts else {"there": False}
    )
    versions = {
        tool.name: "not known" if isinstance(tool.version, Unknown) else tool.version or "absent"
        for tool in state.tools
    }
    head = (
        {} if isinstance(checkout_state, Unknown) else checkout.summarize_checkout(checkout_state)
    )
    return {"checkout": head, "versions": versions, "hosts.json": provenance}
