"""The parts that a cluster may or may not have. Gates and checks declare which ones they need."""

from enum import StrEnum
from typing import Final

DEFAULT_POD_RANGE: Final = "10.42.0.0/16"
DEFAULT_SERVICE_RANGE: Final = "10.43.0.0/16"


class Part(StrEnum):
    """Something that not every RKE2 cluster has.

    The inventory's `parts` key lists those in `LISTED_PARTS`. The others follow from its nodes and
    its network; see `Cluster.has`.
    """

    KEEPALIVED = "keepalived"
    KUBE_VIP = "kube-vip"
    CILIUM = "cilium"
    CILIUM_CLI = "cilium-cli"
    HUBBLE = "hubble"
    CEPH = "ceph"
    ARGOCD = "argocd"
    PROXMOX = "proxmox"
    RANCHER = "rancher"
    RANCHER_PROVISIONED = "rancher-provisioned"
    RUNBOOK_SITE = "runbook-site"

    BASTION = "bastion"
    API_ENDPOINT = "api-endpoint"
    AGENTS = "agents"
    SEVERAL_SERVERS = "several-servers"
    NETWORK_POLICY = "network-policy"
    WORKER_LABEL = "worker-label"
    SERVER_TAINT = "server-taint"
    ETCD = "etcd"
    KUBECONFIG = "kubeconfig"
    KUBE_PROXY = "kube-proxy"
    METRICS_SERVER = "metrics-server"

    @property
    def absence(self) -> str:
        """Return the reason for leaving out what needs this part."""
        return f"this cluster has no {self.description}"

    @property
    def description(self) -> str:
        """Return the words that complete the sentence "This cluster has no ..."."""
        return _DESCRIPTIONS[self]


_DESCRIPTIONS: Final = {
    Part.KEEPALIVED: "keepalived",
    Part.KUBE_VIP: "kube-vip",
    Part.CILIUM: "Cilium",
    Part.CILIUM_CLI: "cilium command on its admin host",
    Part.HUBBLE: "Hubble",
    Part.CEPH: "Ceph",
    Part.ARGOCD: "Argo CD",
    Part.PROXMOX: "Proxmox",
    Part.RANCHER: "Rancher",
    Part.RANCHER_PROVISIONED: "Rancher system agent",
    Part.RUNBOOK_SITE: "site that was set up for the built-in runbook",
    Part.BASTION: "bastion",
    Part.API_ENDPOINT: "shared API endpoint",
    Part.AGENTS: "agents",
    Part.SEVERAL_SERVERS: "second server",
    Part.NETWORK_POLICY: "CNI that is known to enforce network policies",
    Part.WORKER_LABEL: "required worker label",
    Part.SERVER_TAINT: "required server taint",
    Part.ETCD: "embedded etcd",
    Part.KUBECONFIG: "kubeconfig on its admin host",
    Part.KUBE_PROXY: "kube-proxy",
    Part.METRICS_SERVER: "metrics-server",
}

DEFAULT_PARTS: Final = frozenset(
    {
        Part.KEEPALIVED,
        Part.CILIUM,
        Part.CILIUM_CLI,
        Part.HUBBLE,
        Part.CEPH,
        Part.ARGOCD,
        Part.PROXMOX,
        Part.RUNBOOK_SITE,
    }
)
"""The parts of an inventory that has no `parts` key, which are those of the built-in runbook."""

LISTED_PARTS: Final = DEFAULT_PARTS | {Part.KUBE_VIP, Part.RANCHER, Part.RANCHER_PROVISIONED}
"""The parts that an inventory's `parts` key may list."""

BUNDLED_PARTS: Final = frozenset({Part.KUBE_PROXY, Part.METRICS_SERVER})
"""The parts that RKE2 installs, unless the inventory's `rke2.disabled` key lists them."""


class Cni(StrEnum):
    """The network plugin. `OTHER` is one that RKE2 did not install and that was not recognized."""

    CANAL = "canal"
    CALICO = "calico"
    CILIUM = "cilium"
    FLANNEL = "flannel"
    OTHER = "other"
