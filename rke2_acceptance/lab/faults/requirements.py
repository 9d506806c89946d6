"""The part that a cluster, or the role that a node, must have for a fault to make sense."""

from __future__ import annotations

from fnmatch import fnmatchcase
from typing import TYPE_CHECKING

from rke2_acceptance.inventory.parts import Part
from rke2_acceptance.lab.model.layout import MachineRole

if TYPE_CHECKING:
    from rke2_acceptance.lab.model.layout import Layout, Machine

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
    Part.ETCD: "etcd-* snapshot-* cluster-reset peer-rejoins learner-stays roll-snapshot",
    Part.ARGOCD: "gitops-*",
    Part.PROXMOX: "vm-* proxmox-*",
    Part.RUNBOOK_SITE: "ops-checkout ops-hosts-json-missing ops-tool-version tofu-*",
    Part.WORKER_LABEL: "label-*",
    Part.SERVER_TAINT: "cp-taint-missing",
}


def find_missing_part(layout: Layout, fault_name: str) -> str | None:
    """Describe a part that the fault needs and the cluster lacks, or return None."""
    for part, patterns in _FAULT_PATTERNS.items():
        if not layout.has(part) and _matches(fault_name, patterns):
            return part.description
    if layout.vip is None and fault_name.startswith(("vip-", "ping-loses")):
        return "VIP"
    return None


def find_missing_role(machine: Machine, fault_name: str) -> str | None:
    """Describe what the fault needs on its node and the machine does not run, or return None."""
    roles = (
        ("etcd member", machine.runs_etcd, "etcd-* api-not-ready"),
        ("API server", machine.runs_api_server, "api-* keepalived-* check-script-*"),
        ("rke2-server", machine.role is MachineRole.CONTROL_PLANE, "server-* supervisor-down"),
    )
    missing = (
        name for name, runs, patterns in roles if not runs and _matches(fault_name, patterns)
    )
    return next(missing, None)


def _matches(fault_name: str, patterns: str) -> bool:
    """Return whether the name matches one of the space-separated glob patterns."""
    return any(fnmatchcase(fault_name, pattern) for pattern in patterns.split())
