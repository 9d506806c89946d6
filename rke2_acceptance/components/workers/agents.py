"""Whether workers have joined as the design wants them (gates D.1 to D.4, D.6, D2.labels)."""

from __future__ import annotations

from ipaddress import ip_address
from typing import TYPE_CHECKING, Final

from rke2_acceptance.components.nodes.readiness import build_unregistered_finding
from rke2_acceptance.components.nodes.registration import check_node_matches_inventory
from rke2_acceptance.inventory.text import sanitize
from rke2_acceptance.queries.findings import Finding, Findings
from rke2_acceptance.queries.host.files import FileStat, read_file_stat
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.results import excerpt

if TYPE_CHECKING:
    from collections.abc import Callable

    from rke2_acceptance.components.nodes.rke2_config import ConfigValues
    from rke2_acceptance.inventory.cluster import Cluster, Node, Taint
    from rke2_acceptance.queries.kube.nodes import NodeList, RegisteredNode

KUBELET_KUBECONFIG_PATH: Final = "/var/lib/rancher/rke2/agent/kubelet.kubeconfig"
_MAX_TEXT_LENGTH: Final = 80
_PLAYBOOK_HINT: Final = "read what `rke2-workers.yml` said of it"


class Agents(Observer):
    """RKE2's agents."""

    @query
    def kubeconfig(self, node: Node) -> Query[FileStat | None]:
        """Owner and mode of the kubelet's kubeconfig on that node; None if there is none."""
        answer = yield self.command_on(
            node.name, f"sudo -n stat -c '%a %U %G %F' {KUBELET_KUBECONFIG_PATH}"
        )
        return read_file_stat(answer)


def build_node_finding(node: Node, observed: str, expected: str = "", *, hint: str = "") -> Finding:
    """A finding whose subject is that node."""
    return Finding(f"{node.name} {observed}", where=node.name, expected=expected, hint=hint)


def format_agent_journal_hint(node: Node) -> str:
    """Where its agent says what keeps it."""
    return f"on {node.name}: sudo journalctl -u rke2-agent -n 50"


def check_kubelet_kubeconfig_private(file_facts: FileStat | None, node: Node) -> Findings:
    """The kubelet's kubeconfig is there, a regular file that root alone can read."""
    if file_facts is None:
        return (
            build_node_finding(
                node, f"has no {KUBELET_KUBECONFIG_PATH}", hint=format_agent_journal_hint(node)
            ),
        )
    if (file_facts.kind, file_facts.user, file_facts.mode) == ("regular file", "root", 0o600):
        return ()
    said = f"kubelet.kubeconfig is {sanitize(str(file_facts), _MAX_TEXT_LENGTH)}"
    look = f"who changed the node's credential? On {node.name}: sudo stat {KUBELET_KUBECONFIG_PATH}"
    return (Finding(said, where=node.name, expected="must be root's file, mode 0600", hint=look),)


def check_worker_joined(
    registered_node: RegisteredNode | None, node: Node, cluster: Cluster
) -> Findings:
    """It is registered under its own name, with exactly its address; IPv6 beside it is ignored."""
    if registered_node is None:
        return (build_unregistered_finding(node),)
    if not any(ip_address(each).version == 4 for each in registered_node.addresses):
        # The cloud controller writes it a moment after the kubelet has registered.
        return (
            build_node_finding(
                node, "has no InternalIP", f"must have {node.address}", hint=_PLAYBOOK_HINT
            ),
        )
    return check_node_matches_inventory(registered_node, node, cluster)


def check_worker_joins_through_vip(
    config_values: ConfigValues, node: Node, cluster: Cluster
) -> Findings:
    """It joins by the VIP: a control plane's own address works only until that one is gone."""
    wanted = f"https://{cluster.network.vip}:{cluster.network.supervisor_port}"
    if (server := ", ".join(config_values.get("server", ())).removesuffix("/")) == wanted:
        return ()
    look = f"on {node.name}: sudo grep -r ^server: /etc/rancher/rke2"
    return (
        build_node_finding(node, f"has server {excerpt(server)}", f"must be {wanted}", hint=look),
    )


def check_worker_label(
    registered_node: RegisteredNode | None, node: Node, cluster: Cluster
) -> Findings:
    """It has the worker's label, exactly."""
    label = cluster.worker_label
    if registered_node is None:
        return (build_unregistered_finding(node),)
    if (value := registered_node.get_label(label.key)) == label.value:
        return ()
    # In quotes: a space at its end would be seen by nobody.
    has = (
        f"no label {label.key}"
        if value is None
        else f"`{label.key}={sanitize(value, _MAX_TEXT_LENGTH)}`"
    )
    look = f"on {node.name}: sudo grep -r {label.key} /etc/rancher/rke2"
    return (
        build_node_finding(node, f"has {has}", f"must be {label.key}={label.value}", hint=look),
    )


def check_exactly_workers_labelled(registered_nodes: NodeList, cluster: Cluster) -> Findings:
    """Exactly the platform workers of the inventory carry the worker's label."""
    label, workers = cluster.worker_label, {node.name: node for node in cluster.workers}
    found = [
        e
        for name, node in workers.items()
        for e in check_worker_label(registered_nodes.find_node(name), node, cluster)
    ]
    look = "find out who labelled it, before workload lands there"
    for other in registered_nodes.nodes:
        if other.name not in workers and label in other.labels:
            name = sanitize(other.name, _MAX_TEXT_LENGTH)
            said = f"{name} has the label {label.key}={label.value} and is no platform worker"
            found.append(Finding(said, where=name, hint=look))
    return tuple(found)


def check_control_planes_tainted(registered_nodes: NodeList, cluster: Cluster) -> Findings:
    """Each control plane has exactly that taint; others may stand beside it."""
    wanted, found = cluster.control_plane_taint, list[str]()
    look = "play 2 of `rke2-workers.yml`; until then workload may land there"
    for node in cluster.control_planes:
        if (registered := registered_nodes.find_node(node.name)) is None:
            found.append(build_unregistered_finding(node))
        elif wanted not in registered.taints:
            lacks = build_node_finding(node, f"lacks the taint {_format_taint(wanted)}", hint=look)
            found.append(
                Finding(lacks, details=(f"it has {_format_taint(e)}" for e in registered.taints))
            )
    return tuple(found)


def check_node_untainted(
    registered_node: RegisteredNode | None,
    node: Node,
    is_relevant: Callable[[Taint], bool] = lambda _: True,
) -> Findings:
    """No taint that counts is left on a worker; Cilium's own goes once its agent serves."""
    if registered_node is None:
        return (build_unregistered_finding(node),)
    taints = ", ".join(
        _format_taint(taint) for taint in registered_node.taints if is_relevant(taint)
    )
    look = f"find out what set it: kubectl describe node {node.name}"
    return (build_node_finding(node, f"has the taint {taints}", hint=look),) if taints else ()


def _format_taint(taint: Taint) -> str:
    value = f"={taint.value}" if taint.value else ""
    return sanitize(f"{taint.key}{value}:{taint.effect}", _MAX_TEXT_LENGTH)
