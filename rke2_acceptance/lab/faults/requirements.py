"""The part that a cluster must have for a fault to make sense."""

from __future__ import annotations

from fnmatch import fnmatchcase
from typing import TYPE_CHECKING

from rke2_acceptance.inventory.parts import Part

if TYPE_CHECKING:
    from rke2_acceptance.lab.model.layout import Layout

_FAULT_PATTERNS = {
    Part.KEEPALIVED: (
        "keepalived-* check-script-* priority-chain leftover-undo vip-moves-to-the-wrong-peer "
        "vip-never-comes-back vip-stays-after-stop vip-two-holders-on-failover"
    ),
    Part.CILIUM: (
        "cilium-* ciliumnode-* agent-ails agent-down agent-not-serving endpoint-health-off "
        "health-checking-off tunnel-blocked foreign-cni unmanaged-pod"
    ),
    Part.CILIUM_CLI: "connectivity-*",
    Part.HUBBLE: "hubble-* flows-* port-forward-refused",
    Part.CEPH: "ceph-* csi-* rbd-* volumes-* volume-stays nat-everywhere strangers-filtered tofu-*",
    Part.ETCD: "etcd-* snapshot-* cluster-reset peer-rejoins",
    Part.ARGOCD: "gitops-*",
    Part.PROXMOX: "vm-* proxmox-*",
    Part.RUNBOOK_SITE: "ops-checkout ops-hosts-json-missing ops-tool-version tofu-*",
    Part.WORKER_LABEL: "label-*",
    Part.SERVER_TAINT: "cp-taint-missing",
}


def find_missing_part(layout: Layout, fault_name: str) -> str | None:
    """Describe a part that the fault needs and the cluster lacks, or return None."""
    for part, patterns in _FAULT_PATTERNS.items():
        if not layout.has(part) and any(fnmatchcase(fault_name, p) for p in patterns.split()):
            return part.description
    if layout.vip is None and fault_name.startswith(("vip-", "ping-loses")):
        return "VIP"
    return None
