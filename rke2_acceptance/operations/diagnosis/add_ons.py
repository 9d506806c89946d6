"""The workloads of the charts that RKE2 bundles."""

from typing import Final

COREDNS: Final = "kube-system/rke2-coredns-rke2-coredns"
# The default name of the main workload of each chart that RKE2 bundles.
ADD_ONS: Final = {
    "rke2-calico": "tigera-operator/tigera-operator",
    "rke2-cilium": "kube-system/cilium",
    "rke2-coredns": COREDNS,
    "rke2-flannel": "kube-system/kube-flannel-ds",
    "rke2-ingress-nginx": "kube-system/rke2-ingress-nginx-controller",
} | {
    f"rke2-{name}": f"kube-system/rke2-{name}"
    for name in ("canal", "metrics-server", "multus", "snapshot-controller", "traefik")
}
