"""Recognizes the CNI and the optional parts of a cluster by their workloads."""

from __future__ import annotations

from dataclasses import dataclass
from ipaddress import IPv4Address
from typing import TYPE_CHECKING, Final
from urllib.parse import quote

from rke2_acceptance.health.detection.nodes import parse_host
from rke2_acceptance.inventory.parts import Cni, Part
from rke2_acceptance.queries.kube.lists import read_pages, request_list
from rke2_acceptance.queries.kube.pod_model import ContainerSpec, PodObject
from rke2_acceptance.queries.kube.workloads import WORKLOAD_KINDS, DaemonSet
from rke2_acceptance.queries.requests import KubeGet

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.queries.requests import Client, Request

WORKLOAD_PARTS: Final = (Part.KUBE_VIP, Part.CILIUM, Part.HUBBLE, Part.CEPH, Part.ARGOCD)
"""The parts that can be recognized through the API."""
_CNI_BY_DAEMON_SET: Final = {
    "cilium": Cni.CILIUM,
    "rke2-canal": Cni.CANAL,
    "canal": Cni.CANAL,
    "calico-node": Cni.CALICO,
    "kube-flannel-ds": Cni.FLANNEL,
}
_MAX_SERVERS_FOR_STATIC_PODS: Final = 3


@dataclass(frozen=True, slots=True)
class Installed:
    """What runs in a cluster.

    Attributes:
        cnis: The plugins that have a DaemonSet. There are several during a migration.
        parts: Those of `WORKLOAD_PARTS` that are installed, whether or not they are healthy.
        kube_vip: The address that kube-vip holds for the API, or a DNS name that leads to it.
    """

    cnis: tuple[Cni, ...]
    parts: frozenset[Part]
    kube_vip: IPv4Address | str | None

    def get_cni(self, configured: Cni | None) -> Cni:
        """Return the CNI, given the one that RKE2 is configured to install.

        The configured one counts even if its DaemonSet is gone, so that its checks still run.
        """
        if configured and (configured in self.cnis or not self.cnis):
            return configured
        return self.cnis[0] if self.cnis else Cni.OTHER


def list_requests(cluster: Cluster) -> list[Request]:
    """Return the requests of `detect_installed`. The health checks list the controllers anyway."""
    requests: list[Request] = [request_list(cluster, kind.path) for kind in WORKLOAD_KINDS]
    if not cluster.has(Part.KEEPALIVED):
        # kube-vip is often a static pod, which has no controller.
        for node in cluster.api_servers[:_MAX_SERVERS_FOR_STATIC_PODS]:
            path = f"{PodObject.path}?fieldSelector={quote(f'spec.nodeName={node.name}')}"
            requests.append(KubeGet(path, cluster.limits.kubectl))
    return requests


def detect_installed(cluster: Cluster, client: Client) -> Installed:
    """Return what runs in the cluster, or raise `InconclusiveError` if a list cannot be read."""
    requests = list_requests(cluster)
    results = client.send(requests)
    first_pages = [results[request] for request in requests]
    workloads = [
        workload
        for kind, first_page in zip(WORKLOAD_KINDS, first_pages, strict=False)
        for workload in read_pages(client, first_page, kind)
    ]
    pods = [
        pod
        for first_page in first_pages[len(WORKLOAD_KINDS) :]
        for pod in read_pages(client, first_page, PodObject)
    ]
    specs = [*(workload.spec.template.spec for workload in workloads), *(pod.spec for pod in pods)]
    containers = [container for spec in specs for container in spec.containers]
    names = {item.name for item in (*workloads, *pods)}
    daemon_set_names = {workload.name for workload in workloads if isinstance(workload, DaemonSet)}
    kube_vip = _find_kube_vip_address(containers)
    present = {
        Part.KUBE_VIP: kube_vip is not None,
        Part.CILIUM: "cilium" in daemon_set_names,
        Part.HUBBLE: {"cilium", "hubble-relay"} <= names,
        Part.CEPH: any(container.program == "cephcsi" for container in containers),
        Part.ARGOCD: any(container.program == "argocd" for container in containers)
        or any(name.endswith("argocd-application-controller") for name in names),
    }
    return Installed(
        cnis=tuple(cni for name, cni in _CNI_BY_DAEMON_SET.items() if name in daemon_set_names),
        parts=frozenset(filter(present.get, present)),
        kube_vip=kube_vip,
    )


def _find_kube_vip_address(containers: Iterable[ContainerSpec]) -> IPv4Address | str | None:
    """Return the API's address in kube-vip's settings. A kube-vip for Services has none."""
    for container in containers:
        settings = {variable.name: variable.value for variable in container.env}
        serves_api = settings.get("cp_enable", "").lower() in {"true", "t", "1"}
        if container.program.startswith("kube-vip") and serves_api:
            addresses = settings.get("address") or settings.get("vip_address", "")
            for address in map(parse_host, addresses.split(",")):
                if isinstance(address, IPv4Address | str):
                    return address
    return None
