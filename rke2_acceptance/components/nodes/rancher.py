"""Recognizes a cluster that Rancher manages."""

from collections.abc import Iterable
from typing import Final

from rke2_acceptance.cluster.inventory.cluster import Role
from rke2_acceptance.cluster.inventory.parts import Part
lazy from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode
lazy from rke2_acceptance.cluster.queries.kube.workloads import Workload

NAMESPACE: Final = "cattle-system"
CLUSTER_AGENT: Final = f"{NAMESPACE}/cattle-cluster-agent"
SERVER: Final = f"{NAMESPACE}/rancher"
"""Rancher itself. It manages the cluster in which it runs without a cluster agent."""
SYSTEM_AGENT_UNIT: Final = "rancher-system-agent.service"
RANCHER_FILE: Final = "50-rancher.yaml"
"""The file in config.yaml.d that the system agent writes."""
_MACHINE_LABEL: Final = "rke.cattle.io/machine"


def detect_rancher(nodes: Iterable[RegisteredNode], workloads: Iterable[Workload]) -> set[Part]:
    """Return the parts that say whether Rancher manages the cluster and has provisioned it.

    Only the labels of servers count, because an agent's kubelet can give itself any such label.
    """
    servers = (node for node in nodes if node.role is Role.CONTROL_PLANE)
    if any(server.get_label(_MACHINE_LABEL) for server in servers):
        return {Part.RANCHER, Part.RANCHER_PROVISIONED}
    if any(str(workload.metadata) in {CLUSTER_AGENT, SERVER} for workload in workloads):
        return {Part.RANCHER}
    return set()
