"""Which observer a fixture's name stands for; each is imported when it is first asked for."""

from __future__ import annotations

from functools import cache
from pkgutil import resolve_name
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from rke2_acceptance.asking.question import Observer

OBSERVERS: Final = {
    "units": "asking.host.units:Units",
    "nodes": "asking.kube.nodes:Nodes",
    "pods": "asking.kube.pods:Pods",
    "argocd": "subjects.argocd.argocd:ArgoCd",
    "argocd_cli": "subjects.argocd.cli:ArgoCdCli",
    "argocd_manifest": "subjects.argocd.manifest:ArgoCdManifest",
    "argocd_repository": "subjects.argocd.repository:ArgoCdRepository",
    "ceph_settings": "subjects.ceph.csi.settings:CephSettings",
    "storage_classes": "subjects.ceph.csi.storage_class:StorageClasses",
    "claimants": "subjects.ceph.network.address_claims:Claimants",
    "ceph_routing": "subjects.ceph.network.ceph_routing:CephRouting",
    "hops": "subjects.ceph.network.hops:Hops",
    "rulesets": "subjects.ceph.network.nftables:Rulesets",
    "ping": "subjects.ceph.network.ping:Pings",
    "routes": "subjects.ceph.network.routes:Routes",
    "kernels": "subjects.ceph.network.rp_filter:Kernels",
    "tcp_probe": "subjects.ceph.network.tcp_probe:TcpProbes",
    "tofu": "subjects.ceph.tofu.plan:Plans",
    "ciliumnodes": "subjects.cilium.ciliumnodes:CiliumNodes",
    "cilium_endpoints": "subjects.cilium.endpoints:CiliumEndpoints",
    "cilium_lan": "subjects.cilium.lan:CiliumLan",
    "cilium_release": "subjects.cilium.release:CiliumRelease",
    "cilium_status": "subjects.cilium.status:CiliumStatus",
    "hubble": "subjects.cilium.traffic.hubble:Hubble",
    "etcd": "subjects.etcd.etcd:Etcd",
    "etcd_status": "subjects.etcd.status:EtcdStatus",
    "rollouts": "subjects.pods.rollouts:Rollouts",
    "api": "subjects.nodes.api:Api",
    "identity": "subjects.nodes.identity:Identity",
    "journals": "subjects.nodes.journal:Journals",
    "network": "subjects.nodes.network:Network",
    "node_heartbeat": "subjects.nodes.node_heartbeat:NodeHeartbeat",
    "rke2": "subjects.nodes.rke2:Rke2",
    "components": "subjects.pods.components:Components",
    "daemonsets": "subjects.pods.daemonsets:DaemonSets",
    "dns": "subjects.pods.dns:Dns",
    "ansible_hosts": "subjects.preconditions.ansible_hosts:AnsibleHosts",
    "provisioning": "subjects.preconditions.bastion.provisioning:Provisioning",
    "checkouts": "subjects.preconditions.checkouts:Checkouts",
    "controller": "subjects.preconditions.controller:Controllers",
    "group_variables": "subjects.preconditions.group_variables:GroupVariablesOf",
    "proxmox": "subjects.preconditions.proxmox:Proxmox",
    "token_file": "subjects.preconditions.token_file:TokenFiles",
    "at_rest": "subjects.secrets.at_rest:AtRest",
    "encryption": "subjects.secrets.encryption:Encryption",
    "keepalived": "subjects.vip.keepalived:Keepalived",
    "vip": "subjects.vip.vip:Vip",
    "agents": "subjects.workers.agents:Agents",
}


@cache
def observer(name: str) -> type[Observer]:
    """The class behind that fixture."""
    found: type[Observer] = resolve_name(f"rke2_acceptance.{OBSERVERS[name]}")
    return found
