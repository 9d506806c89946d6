"""The network plugins: their node agents, and the address ranges that they give to pods."""

from dataclasses import dataclass
from ipaddress import ip_network
from typing import Final

from rke2_acceptance.cluster.inventory.parts import Cni
from rke2_acceptance.lab.api.objects import has_labels
lazy from rke2_acceptance.lab.api.objects import KubeObject
lazy from rke2_acceptance.lab.model.layout import Layout

# These are the defaults of kube-controller-manager's --node-cidr-mask-size options.
_NODE_PREFIX_LENGTHS: Final = {4: 24, 6: 64}


@dataclass(frozen=True, slots=True)
class CniAgent:
    """The DaemonSet that connects the pods of each node to the network.

    Attributes:
        name: The name of the DaemonSet.
        labels: The labels of its pods.
        containers: The names of its containers.
        failure: Why a pod gets no sandbox while the agent is down.
        namespace: The namespace of the DaemonSet.
    """

    name: str
    labels: dict[str, str]
    containers: tuple[str, ...]
    failure: str
    namespace: str = "kube-system"

    def owns(self, pod: KubeObject) -> bool:
        """Return whether the pod is one of the agent's."""
        return pod["metadata"].get("namespace") == self.namespace and has_labels(pod, self.labels)


_CALICO_FAILURE: Final = (
    'plugin type="calico" failed (add): error getting ClusterInformation: connection is '
    "unauthorized: Unauthorized"
)
CNI_AGENTS: Final = {
    Cni.CANAL: CniAgent(
        "rke2-canal", {"k8s-app": "canal"}, ("calico-node", "kube-flannel"), _CALICO_FAILURE
    ),
    Cni.CALICO: CniAgent(
        "calico-node",
        {"k8s-app": "calico-node"},
        ("calico-node",),
        _CALICO_FAILURE,
        namespace="calico-system",
    ),
    Cni.CILIUM: CniAgent(
        "cilium",
        {"k8s-app": "cilium"},
        ("cilium-agent",),
        'plugin type="cilium-cni" failed (add): unable to connect to Cilium agent',
    ),
    Cni.FLANNEL: CniAgent(
        "kube-flannel-ds",
        {"app": "flannel"},
        ("kube-flannel",),
        'plugin type="flannel" failed (add): open /run/flannel/subnet.env: no such file or '
        "directory",
    ),
    # kube-router stands in for any plugin that RKE2 does not bundle.
    Cni.OTHER: CniAgent(
        "kube-router",
        {"k8s-app": "kube-router"},
        ("kube-router",),
        'plugin type="bridge" failed (add): no IP ranges specified',
    ),
}


def get_node_pod_cidrs(layout: Layout, index: int) -> list[str]:
    """Return the pod ranges of the node with this index, starting with the IPv4 one.

    If the cluster's range is too small for the default size, it is divided evenly among the nodes.
    """
    cidrs = []
    for network in map(ip_network, filter(None, (layout.pod_cidr, layout.pod_cidr_v6))):
        needed = network.prefixlen + (len(layout.nodes) - 1).bit_length()
        length = min(max(_NODE_PREFIX_LENGTHS[network.version], needed), network.max_prefixlen)
        first = network.network_address + index * 2 ** (network.max_prefixlen - length)
        cidrs.append(f"{first}/{length}")
    return cidrs


def get_pod_addresses(cidrs: list[str], offset: int) -> list[str]:
    """Return the address at this offset in each range. A large offset wraps around."""
    networks = [ip_network(cidr) for cidr in cidrs]
    offset %= max(networks[0].num_addresses - 2, 1)
    return [str(network.network_address + offset) for network in networks]
