"""The static pods and the workloads of the charts, and their placement on the nodes."""

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, replace
from enum import Enum
from typing import Any, Final

from rke2_acceptance.cluster.inventory.parts import Cni, Part
from rke2_acceptance.lab.api.objects import CONTROL_PLANE_ROLE_KEY, ETCD_ROLE_KEY
from rke2_acceptance.lab.cluster import cni
from rke2_acceptance.lab.cluster.cni import CNI_AGENTS
from rke2_acceptance.lab.components.argocd.state import get_argocd_namespace
from rke2_acceptance.lab.components.pods.objects import PodTemplate
from rke2_acceptance.lab.contents import charts
from rke2_acceptance.lab.contents.charts import SYSTEM_NAMESPACE
from rke2_acceptance.lab.contents.stock_settings import STOCK_SETTINGS
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.layout import CEPH_CSI_VERSION, Layout
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.model.versions import RANCHER_REGISTRY, get_static_pod_image
from rke2_acceptance.lab.model.world import World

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

_API_SERVER_PODS = ("kube-apiserver", "kube-controller-manager", "kube-scheduler")


class _Placement(tuple[str, ...], Enum):  # noqa: SLOT001
    """Where a workload may run. The value has the keys of the taints that it tolerates."""

    UNTAINTED = ()
    SERVERS_TOO = (CONTROL_PLANE_ROLE_KEY, ETCD_ROLE_KEY)
    # An empty key tolerates every taint.
    EVERYWHERE = ("",)


@dataclass(frozen=True, slots=True)
class _Workload:
    """A controller and its pod. Without a number of `replicas` it is a DaemonSet."""

    pod: PodTemplate
    placement: _Placement
    replicas: int | None = None


def _build_template(
    name: str, labels: dict[str, str], image: str, main: str = "", **extra_fields: Any
) -> PodTemplate:
    """Describe a pod that is not yet assigned to a node. The default namespace is kube-system."""
    namespace = extra_fields.pop("namespace", SYSTEM_NAMESPACE)
    extra_fields |= STOCK_SETTINGS.get(name, {})
    return PodTemplate(name, namespace, None, labels, None, main or name, image, **extra_fields)


def _iterate_chart_workloads(layout: Layout, phase: Phase) -> Iterator[_Workload]:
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
    if layout.has(Part.RANCHER) and phase.has_reached(Phase.E):
        yield from _iterate_rancher_agents()


def _iterate_rancher_agents() -> Iterator[_Workload]:
    """Yield the agents that Rancher installs in every cluster that it manages."""
    for namespace, name, image, replicas in (
        ("cattle-system", "cattle-cluster-agent", "rancher-agent:v2.12.1", 2),
        ("cattle-fleet-system", "fleet-agent", "fleet-agent:v0.13.1", 1),
    ):
        pod = _build_template(name, {"app": name}, RANCHER_REGISTRY + image, namespace=namespace)
        yield _Workload(pod, _Placement.SERVERS_TOO, replicas)


def _iterate_coredns() -> Iterator[_Workload]:
    """Yield CoreDNS and its autoscaler."""
    name = "rke2-coredns-rke2-coredns"
    image = f"{RANCHER_REGISTRY}hardened-coredns:v1.13.1-build20260710"
    pod = _build_template(name, {"k8s-app": "kube-dns"}, image, "coredns")
    yield _Workload(pod, _Placement.SERVERS_TOO, 2)
    name, image = f"{name}-autoscaler", f"{RANCHER_REGISTRY}hardened-cluster-autoscaler:v1.10.2"
    pod = _build_template(name, {"k8s-app": "kube-dns-autoscaler"}, image, "autoscaler")
    yield _Workload(pod, _Placement.SERVERS_TOO, 1)


def _iterate_add_ons(layout: Layout) -> Iterator[_Workload]:
    """Yield metrics-server, the snapshot controller and the ingress controller."""
    # The charts tolerate no taint, but the runbook starts them before there are any workers.
    is_site = layout.has(Part.RUNBOOK_SITE)
    placement = _Placement.SERVERS_TOO if is_site else _Placement.UNTAINTED
    name, image = "rke2-metrics-server", f"{RANCHER_REGISTRY}hardened-k8s-metrics-server:v0.8.0"
    pod = _build_template(name, {"app": name}, image, "metrics-server", scratch=("tmp",))
    if layout.has(Part.METRICS_SERVER):
        yield _Workload(pod, placement, 1)
    name = "rke2-snapshot-controller"
    image = f"{RANCHER_REGISTRY}hardened-snapshot-controller:v8.3.0"
    yield _Workload(_build_template(name, {_NAME_LABEL: name}, image), placement, 1)
    name, image = "rke2-traefik", f"{RANCHER_REGISTRY}hardened-traefik:v3.6.2"
    pod = _build_template(name, {_NAME_LABEL: name}, image)
    yield _Workload(pod, _Placement.EVERYWHERE if is_site else _Placement.UNTAINTED)


def _describe_cni_agent(cni: Cni, image: str) -> _Workload:
    """Describe the DaemonSet of the network plugin's node agent."""
    agent = CNI_AGENTS[cni]
    pod = _build_template(agent.name, dict(agent.labels), image, agent.containers[0])
    pod = replace(pod, namespace=agent.namespace, sidecars=agent.containers[1:], host_network=True)
    return _Workload(pod, _Placement.EVERYWHERE)


def _iterate_cni(cni: Cni) -> Iterator[_Workload]:
    """Yield the workloads of a network plugin other than Cilium."""
    yield _describe_cni_agent(cni, _CNI_IMAGES[cni])
    if cni is not Cni.CALICO:
        return
    for name, namespace, image, replicas in (
        ("tigera-operator", "tigera-operator", "operator:v1.42.1", 1),
        ("calico-typha", "calico-system", "typha:v3.32.1", 2),
        ("calico-kube-controllers", "calico-system", "kube-controllers:v3.32.1", 1),
    ):
        pod = _build_template(name, {"k8s-app": name}, f"{RANCHER_REGISTRY}mirrored-calico-{image}")
        pod = replace(pod, namespace=namespace, host_network=name != "calico-kube-controllers")
        yield _Workload(pod, _Placement.SERVERS_TOO, replicas)


def _iterate_cilium(layout: Layout) -> Iterator[_Workload]:
    """Yield the workloads of the runbook's Cilium, or of the one that RKE2 bundles."""
    is_site, version = layout.has(Part.RUNBOOK_SITE), layout.cilium_version
    prefix = "quay.io/cilium/" if is_site else f"{RANCHER_REGISTRY}mirrored-cilium-"

    def describe(name: str, **extra_fields: Any) -> PodTemplate:
        return _build_template(
            name, {"k8s-app": name}, f"{prefix}{name}:v{version}", **extra_fields
        )

    yield _describe_cni_agent(Cni.CILIUM, f"{prefix}cilium:v{version}")
    if is_site:
        yield _Workload(describe("cilium-envoy", host_network=True), _Placement.EVERYWHERE)
    operator = describe("cilium-operator", host_network=True)
    operator.labels = {"io.cilium/app": "operator", "name": "cilium-operator"}
    yield _Workload(operator, _Placement.SERVERS_TOO, 2)
    if layout.has(Part.HUBBLE):
        yield _Workload(describe("hubble-relay"), _Placement.UNTAINTED, 1)
        yield _Workload(describe("hubble-ui", scratch=("tmp-dir",)), _Placement.UNTAINTED, 1)


def _describe_kube_vip(layout: Layout) -> _Workload:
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
    pod = _build_template(
        "kube-vip-ds",
        {_NAME_LABEL: "kube-vip-ds"},
        "ghcr.io/kube-vip/kube-vip:v1.0.4",
        "kube-vip",
        host_network=True,
        node_selector={CONTROL_PLANE_ROLE_KEY: "true"},
        environment=environment,
    )
    return _Workload(pod, _Placement.EVERYWHERE)


def _iterate_ceph_csi() -> Iterator[_Workload]:
    """Yield the provisioner and the node plugin of Ceph's CSI driver."""

    def describe(component: str, main: str, *sidecars: str) -> PodTemplate:
        labels = {"app": "ceph-csi-rbd", "release": "ceph-csi-rbd", "component": component}
        image = f"quay.io/cephcsi/cephcsi:v{CEPH_CSI_VERSION}"
        return _build_template(f"ceph-csi-rbd-{component}", labels, image, main, sidecars=sidecars)

    sidecars = ("csi-provisioner", "csi-resizer", "csi-snapshotter", "csi-attacher")
    pod = describe(
        "provisioner", "csi-rbdplugin", *sidecars, "csi-rbdplugin-controller", "liveness-prometheus"
    )
    yield _Workload(pod, _Placement.UNTAINTED, 3)
    pod = describe("nodeplugin", "csi-rbdplugin", "driver-registrar", "liveness-prometheus")
    yield _Workload(replace(pod, host_network=True), _Placement.UNTAINTED)


def _iterate_argocd(layout: Layout) -> Iterator[_Workload]:
    """Yield the components of Argo CD."""
    namespace = get_argocd_namespace(layout)
    for component in _ARGOCD_COMPONENTS:
        name, image = f"argocd-{component}", "quay.io/argoproj/argocd:v3.4.8"
        pod = _build_template(name, {_NAME_LABEL: name}, image, component, namespace=namespace)
        yield _Workload(replace(pod, is_restricted=layout.cis_profile), _Placement.UNTAINTED, 1)


class Workloads:
    """The pods of one cluster, whose joined nodes are `servers` and `agents`."""

    def __init__(self, world: World, servers: list[Host], agents: list[Host]) -> None:
        self._seed, self._layout, self._phase = world.seed, world.layout, world.phase
        self._servers = servers
        # Replicas fill the hosts in order, and the platform's do not belong in another pool.
        self._agents = sorted(agents, key=lambda host: host.machine.label is not None)
        self._node_indexes = {host.name: index for index, host in enumerate(servers + agents)}
        self._address_counts = Counter[str]()

    def build_pod_templates(self) -> Iterator[PodTemplate]:
        """Yield a template for every pod of the cluster."""
        for host in self._servers:
            names = ["etcd"] if host.machine.runs_etcd else []
            names += _API_SERVER_PODS if host.machine.runs_api_server else ()
            for name in (*names, "cloud-controller-manager"):
                yield self.build_static_pod(name, host, host.rke2.process)
        if self._layout.has(Part.KUBE_PROXY):
            for host in self._servers + self._agents:
                yield self.build_static_pod("kube-proxy", host, host.rke2.process)
        for release in charts.list_bundled_charts(self._layout):
            yield self.build_helm_install_pod(release.name)
        for workload in _iterate_chart_workloads(self._layout, self._phase):
            yield from self._build_replicas(workload)

    def build_static_pod(self, name: str, host: Host, version: str) -> PodTemplate:
        """Describe the mirror pod of a component that the host's kubelet runs."""
        image = get_static_pod_image(name, version, host.rke2.etcd)
        labels = {"component": name, "tier": "control-plane"}
        pod = _build_template(name, labels, image, host_network=True)
        return self._schedule_on_host(pod, host, f"{name}-{host.name}", ("Node", host.name))

    def build_helm_install_pod(self, chart: str) -> PodTemplate:
        """Describe the completed pod of the Job that installed the Helm chart."""
        job = f"helm-install-{chart}"
        image = f"{RANCHER_REGISTRY}klipper-helm:v0.9.10-build20260701"
        labels = {"batch.kubernetes.io/job-name": job, "helmcharts.helm.cattle.io/chart": chart}
        pod = _build_template(job, labels, image, "helm", phase="Succeeded")
        pod.tolerates = _Placement.SERVERS_TOO.value
        pod.host_network = charts.is_bootstrap_chart(chart)
        name = f"{job}-{self._seed.derive_name_suffix(chart, digits=5)}"
        return self._schedule_on_host(pod, self._servers[0], name, ("Job", job))

    def _place(self, workload: _Workload) -> tuple[list[Host], tuple[str, ...]]:
        """Return the hosts that may run the workload, best first, and the taints it tolerates."""
        servers, agents, tolerates = self._servers, self._agents, workload.placement.value
        if workload.pod.node_selector:
            return [host for host in servers if host.machine.runs_api_server], tolerates
        if workload.placement is _Placement.EVERYWHERE:
            return servers + agents, tolerates
        if self._layout.has(Part.RUNBOOK_SITE):
            # The relay starts before the servers are tainted, and nothing evicts it afterwards.
            stays = tolerates or workload.pod.name == "hubble-relay"
            return servers if stays else agents or servers, tolerates
        taint = self._layout.server_taint
        if taint is None or taint[0] in tolerates or taint[2] == "PreferNoSchedule":
            return agents + servers, tolerates
        # If every node has the taint, the operator of a healthy cluster has added a toleration.
        return (agents, tolerates) if agents else (servers, (*tolerates, taint[0]))

    def _build_replicas(self, workload: _Workload) -> Iterator[PodTemplate]:
        """Yield the pods of one workload, with at most one on each host."""
        pod, replicas = workload.pod, workload.replicas
        hosts, pod.tolerates = self._place(workload)
        if pod.name == "argocd-application-controller":
            yield self._schedule_on_host(pod, hosts[0], f"{pod.name}-0", ("StatefulSet", pod.name))
            return
        template_hash = self._seed.derive_name_suffix(pod.name, digits=9)
        pod.labels["pod-template-hash" if replicas else "controller-revision-hash"] = template_hash
        owner = (
            ("ReplicaSet", f"{pod.name}-{template_hash}") if replicas else ("DaemonSet", pod.name)
        )
        suffixes: set[str] = set()
        for index, host in enumerate(hosts[:replicas]):
            key = f"{pod.name} {index if replicas else host.name}"
            # If two pods drew the same name, one would replace the other.
            while (suffix := self._seed.derive_name_suffix(key, digits=5)) in suffixes:
                key += " again"
            suffixes.add(suffix)
            yield self._schedule_on_host(pod, host, f"{owner[1]}-{suffix}", owner)

    def _schedule_on_host(
        self, template: PodTemplate, host: Host, name: str, owner: tuple[str, str]
    ) -> PodTemplate:
        """Return the template placed on the host with its addresses, or Pending without a CNI."""
        pod = replace(template, name=name, owner=owner)
        if not pod.host_network and not self._phase.has_reached(Phase.E):
            return replace(pod, phase="Pending")
        addresses = list(host.machine.ip_addresses)
        if not pod.host_network:
            cidrs = cni.get_node_pod_cidrs(self._layout, self._node_indexes[host.name])
            addresses = cni.get_pod_addresses(cidrs, 10 + 7 * self._address_counts[host.name])
            self._address_counts[host.name] += 1
        pod.node, pod.host_address = host.name, host.machine.address
        pod.address, pod.other_addresses = addresses[0], tuple(addresses[1:])
        return pod
