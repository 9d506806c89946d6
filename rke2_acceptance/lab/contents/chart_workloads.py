"""The workloads that charts and manifests install, depending on the cluster's parts."""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from enum import Enum
from typing import Any, Final

from rke2_acceptance.inventory.parts import Cni, Part
from rke2_acceptance.lab.api.builders import CONTROL_PLANE_ROLE_KEY, ETCD_ROLE_KEY
from rke2_acceptance.lab.cluster.cni import CNI_AGENTS
from rke2_acceptance.lab.components.argocd.state import get_argocd_namespace
from rke2_acceptance.lab.components.pods.objects import PodTemplate
from rke2_acceptance.lab.contents.charts import SYSTEM_NAMESPACE
from rke2_acceptance.lab.model.layout import CEPH_CSI_VERSION, Layout
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.model.versions import RANCHER_REGISTRY

_NAME_LABEL: Final = "app.kubernetes.io/name"
_CNI_IMAGES: Final = {
    Cni.CANAL: f"{RANCHER_REGISTRY}hardened-calico:v3.32.1-build20260710",
    Cni.CALICO: f"{RANCHER_REGISTRY}mirrored-calico-node:v3.32.1",
    Cni.FLANNEL: f"{RANCHER_REGISTRY}hardened-flannel:v0.28.4-build20260710",
    Cni.OTHER: "docker.io/cloudnativelabs/kube-router:v2.6.0",
}
_ARGOCD_COMPONENTS: Final = (
    "application-controller",
    "applicationset-controller",
    "dex-server",
    "notifications-controller",
    "redis",
    "repo-server",
    "server",
)


class Placement(Enum):
    """Where a workload may run. The value has the keys of the taints that it tolerates."""

    UNTAINTED = ()
    SERVERS_TOO = (CONTROL_PLANE_ROLE_KEY, ETCD_ROLE_KEY)
    # An empty key tolerates every taint.
    EVERYWHERE = ("",)


@dataclass(frozen=True, slots=True)
class Workload:
    """A controller and its pod. Without a number of `replicas` it is a DaemonSet."""

    pod: PodTemplate
    placement: Placement
    replicas: int | None = None


def build_template(
    name: str, labels: dict[str, str], image: str, main: str = "", **extra_fields: Any
) -> PodTemplate:
    """Describe a pod that is not yet assigned to a node. The default namespace is kube-system."""
    namespace = extra_fields.pop("namespace", SYSTEM_NAMESPACE)
    return PodTemplate(name, namespace, None, labels, None, main or name, image, **extra_fields)


def iterate_chart_workloads(layout: Layout, phase: Phase) -> Iterator[Workload]:
    """Yield the workloads that the cluster has at this phase."""
    if phase.has_reached(Phase.B):
        yield from _iterate_coredns()
    if phase.has_reached(Phase.E):
        yield from _iterate_add_ons(layout)
        yield from _iterate_cilium(layout) if layout.cni is Cni.CILIUM else _iterate_cni(layout.cni)
    if layout.has(Part.KUBE_VIP):
        yield _describe_kube_vip(layout)
    if layout.has(Part.CEPH) and phase.has_reached(Phase.F):
        yield from _iterate_ceph_csi()
    if layout.has(Part.ARGOCD) and phase.has_reached(Phase.G):
        yield from _iterate_argocd(layout)


def _iterate_coredns() -> Iterator[Workload]:
    """Yield CoreDNS and its autoscaler."""
    name = "rke2-coredns-rke2-coredns"
    image = f"{RANCHER_REGISTRY}hardened-coredns:v1.13.1-build20260710"
    pod = build_template(name, {"k8s-app": "kube-dns"}, image, "coredns")
    yield Workload(pod, Placement.SERVERS_TOO, 2)
    name, image = f"{name}-autoscaler", f"{RANCHER_REGISTRY}hardened-cluster-autoscaler:v1.10.2"
    pod = build_template(name, {"k8s-app": "kube-dns-autoscaler"}, image, "autoscaler")
    yield Workload(pod, Placement.SERVERS_TOO, 1)


def _iterate_add_ons(layout: Layout) -> Iterator[Workload]:
    """Yield metrics-server, the snapshot controller and the ingress controller."""
    # The charts tolerate no taint, but the runbook starts them before there are any workers.
    is_site = layout.has(Part.RUNBOOK_SITE)
    placement = Placement.SERVERS_TOO if is_site else Placement.UNTAINTED
    name, image = "rke2-metrics-server", f"{RANCHER_REGISTRY}hardened-k8s-metrics-server:v0.8.0"
    pod = build_template(name, {"app": name}, image, "metrics-server", scratch=("tmp",))
    if layout.has(Part.METRICS_SERVER):
        yield Workload(pod, placement, 1)
    name = "rke2-snapshot-controller"
    image = f"{RANCHER_REGISTRY}hardened-snapshot-controller:v8.3.0"
    yield Workload(build_template(name, {_NAME_LABEL: name}, image), placement, 1)
    name, image = "rke2-traefik", f"{RANCHER_REGISTRY}hardened-traefik:v3.6.2"
    pod = build_template(name, {_NAME_LABEL: name}, image)
    yield Workload(pod, Placement.EVERYWHERE if is_site else Placement.UNTAINTED)


def _describe_cni_agent(cni: Cni, image: str) -> Workload:
    """Describe the DaemonSet of the network plugin's node agent."""
    agent = CNI_AGENTS[cni]
    pod = build_template(agent.name, dict(agent.labels), image, agent.containers[0])
    pod = replace(pod, namespace=agent.namespace, sidecars=agent.containers[1:], host_network=True)
    return Workload(pod, Placement.EVERYWHERE)


def _iterate_cni(cni: Cni) -> Iterator[Workload]:
    """Yield the workloads of a network plugin other than Cilium."""
    yield _describe_cni_agent(cni, _CNI_IMAGES[cni])
    if cni is not Cni.CALICO:
        return
    for name, namespace, image, replicas in (
        ("tigera-operator", "tigera-operator", "operator:v1.42.1", 1),
        ("calico-typha", "calico-system", "typha:v3.32.1", 2),
        ("calico-kube-controllers", "calico-system", "kube-controllers:v3.32.1", 1),
    ):
        pod = build_template(name, {"k8s-app": name}, f"{RANCHER_REGISTRY}mirrored-calico-{image}")
        pod = replace(pod, namespace=namespace, host_network=name != "calico-kube-controllers")
        yield Workload(pod, Placement.SERVERS_TOO, replicas)


def _iterate_cilium(layout: Layout) -> Iterator[Workload]:
    """Yield the workloads of the runbook's Cilium, or of the one that RKE2 bundles."""
    is_site, version = layout.has(Part.RUNBOOK_SITE), layout.cilium_version
    prefix = "quay.io/cilium/" if is_site else f"{RANCHER_REGISTRY}mirrored-cilium-"

    def describe(name: str, **extra_fields: Any) -> PodTemplate:
        return build_template(name, {"k8s-app": name}, f"{prefix}{name}:v{version}", **extra_fields)

    yield _describe_cni_agent(Cni.CILIUM, f"{prefix}cilium:v{version}")
    if is_site:
        yield Workload(describe("cilium-envoy", host_network=True), Placement.EVERYWHERE)
    operator = describe("cilium-operator", host_network=True)
    operator.labels = {"io.cilium/app": "operator", "name": "cilium-operator"}
    yield Workload(operator, Placement.SERVERS_TOO, 2)
    if layout.has(Part.HUBBLE):
        yield Workload(describe("hubble-relay"), Placement.UNTAINTED, 1)
        yield Workload(describe("hubble-ui", scratch=("tmp-dir",)), Placement.UNTAINTED, 1)


def _describe_kube_vip(layout: Layout) -> Workload:
    """Describe the DaemonSet that `kube-vip manifest daemonset --controlplane --arp` writes."""
    environment = {
        "vip_arp": "true",
        "port": "6443",
        "vip_interface": layout.interface,
        "cp_enable": "true",
        "cp_namespace": SYSTEM_NAMESPACE,
        "vip_leaderelection": "true",
        "vip_leasename": "plndr-cp-lock",
        "address": layout.vip or "",
    }
    pod = build_template(
        "kube-vip-ds",
        {_NAME_LABEL: "kube-vip-ds"},
        "ghcr.io/kube-vip/kube-vip:v1.0.4",
        "kube-vip",
        host_network=True,
        node_selector={CONTROL_PLANE_ROLE_KEY: "true"},
        environment=environment,
    )
    return Workload(pod, Placement.EVERYWHERE)


def _iterate_ceph_csi() -> Iterator[Workload]:
    """Yield the provisioner and the node plugin of Ceph's CSI driver."""

    def describe(component: str, main: str, *sidecars: str) -> PodTemplate:
        labels = {"app": "ceph-csi-rbd", "release": "ceph-csi-rbd", "component": component}
        image = f"quay.io/cephcsi/cephcsi:v{CEPH_CSI_VERSION}"
        return build_template(f"ceph-csi-rbd-{component}", labels, image, main, sidecars=sidecars)

    sidecars = "csi-resizer", "csi-snapshotter", "csi-attacher", "csi-rbdplugin"
    yield Workload(describe("provisioner", "csi-provisioner", *sidecars), Placement.UNTAINTED, 3)
    pod = describe("nodeplugin", "driver-registrar", "csi-rbdplugin", "liveness-prometheus")
    yield Workload(replace(pod, host_network=True), Placement.UNTAINTED)


def _iterate_argocd(layout: Layout) -> Iterator[Workload]:
    """Yield the components of Argo CD."""
    namespace = get_argocd_namespace(layout)
    for component in _ARGOCD_COMPONENTS:
        name, image = f"argocd-{component}", "quay.io/argoproj/argocd:v3.4.8"
        pod = build_template(name, {_NAME_LABEL: name}, image, component, namespace=namespace)
        yield Workload(replace(pod, is_restricted=layout.cis_profile), Placement.UNTAINTED, 1)
