"""Named faults of the lab: what can be wrong with a cluster, changed in the model."""

from __future__ import annotations

from rke2_acceptance.lab.faults import access, answers, api, drills
from rke2_acceptance.lab.faults.registry import FAULTS, Fault, FaultError
from rke2_acceptance.lab.subjects.argocd import faults as gitops
from rke2_acceptance.lab.subjects.ceph import network_faults as ceph_lan
from rke2_acceptance.lab.subjects.ceph import storage_faults as storage
from rke2_acceptance.lab.subjects.cilium import connectivity_faults as connectivity
from rke2_acceptance.lab.subjects.cilium import faults as cilium
from rke2_acceptance.lab.subjects.cilium import hubble_faults as hubble
from rke2_acceptance.lab.subjects.cilium import policy_faults as policies
from rke2_acceptance.lab.subjects.etcd import faults as etcd
from rke2_acceptance.lab.subjects.nodes import faults as nodes
from rke2_acceptance.lab.subjects.nodes import server_faults as control_plane
from rke2_acceptance.lab.subjects.pods import faults as workloads
from rke2_acceptance.lab.subjects.preconditions import bastion_faults as operations
from rke2_acceptance.lab.subjects.preconditions import proxmox_faults as proxmox
from rke2_acceptance.lab.subjects.restore import faults as restore
from rke2_acceptance.lab.subjects.vip import faults as vip
from rke2_acceptance.lab.subjects.vip import keepalived_faults as keepalived
from rke2_acceptance.lab.subjects.workers import faults as workers
from rke2_acceptance.lab.subjects.workers import reboot_faults as reboots

__all__ = [
    "FAULTS",
    "Fault",
    "FaultError",
    "access",
    "answers",
    "api",
    "ceph_lan",
    "cilium",
    "connectivity",
    "control_plane",
    "drills",
    "etcd",
    "gitops",
    "hubble",
    "keepalived",
    "nodes",
    "operations",
    "policies",
    "proxmox",
    "reboots",
    "restore",
    "storage",
    "vip",
    "workers",
    "workloads",
]
