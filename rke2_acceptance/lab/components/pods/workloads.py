"""The pods and namespaces that the cluster has at each phase."""

from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from typing import Any

from rke2_acceptance.lab.components.cilium.releases import RKE2_RELEASES
from rke2_acceptance.lab.components.pods.objects import PodTemplate
from rke2_acceptance.lab.model import layout
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.model.seed import Seed

SYSTEM_NAMESPACE = "kube-system"
RANCHER_REGISTRY = "index.docker.io/rancher/"
KUBERNETES_IMAGE = "hardened-kubernetes:v1.36.3-rke2r1-build20260716"
_NAME_LABEL = "app.kubernetes.io/name"
_SERVER_TAINTS = ("node-role.kubernetes.io/control-plane", "node-role.kubernetes.io/etcd")
# The tolerations depend on where a chart runs its pods. An empty key tolerates every taint.
_TOLERATIONS_BY_PLACEMENT = {"servers": _SERVER_TAINTS, "agents": (), "all": ("",)}
_ARGOCD_COMPONENTS = (
    "application-controller",
    "applicationset-controller",
    "dex-server",
    "notifications-controller",
    "redis",
    "repo-server",
    "server",
)


_STATIC_POD_IMAGES = {
    "etcd": "hardened-etcd:v3.6.14-k3s1-build20260716",
    "kube-apiserver": KUBERNETES_IMAGE,
    "kube-controller-manager": KUBERNETES_IMAGE,
    "kube-scheduler": KUBERNETES_IMAGE,
    "cloud-controller-manager": "rke2-cloud-provider:v1.36.0-rc1",
}


def iterate_namespaces(phase: Phase) -> Iterator[str]:
    """Yield the namespaces that exist at this phase."""
    yield from ("default", "kube-node-lease", "kube-public", SYSTEM_NAMESPACE)
    if phase.has_reached(Phase.E):
        yield "cilium-secrets"
    if phase.has_reached(Phase.G):
        yield from ("argocd", "platform")


class Workloads:
    """The pods of one cluster, whose joined nodes are `servers` and `agents`."""

    def __init__(self, seed: Seed, phase: Phase, servers: list[Host], agents: list[Host]) -> None:
        self._seed, self._phase = seed, phase
        self._hosts = {"servers": servers, "agents": agents or servers, "all": servers + agents}
        self._address_counts = Counter[str]()

    def build_pod_templates(self) -> Iterator[PodTemplate]:
        """Yield a template for every pod of the cluster."""
        static = [
            (host, *name_and_image)
            for host in self._hosts["servers"]
            for name_and_image in _STATIC_POD_IMAGES.items()
        ]
        static += [(host, "kube-proxy", KUBERNETES_IMAGE) for host in self._hosts["all"]]
        for host, name, image in static:
            labels = {"component": name, "tier": "control-plane"}
            pod = _build_template(name, labels, RANCHER_REGISTRY + image, host_network=True)
            yield self._schedule_on_host(pod, host, f"{name}-{host.name}", ("Node", host.name))
        yield from (self._build_helm_install_pod(release.name) for release in RKE2_RELEASES)
        for pod, placement, replicas in (
            _iterate_chart_workloads(self._phase) if self._phase.has_reached(Phase.B) else ()
        ):
            pod.tolerates = _TOLERATIONS_BY_PLACEMENT[placement]
            yield from self._build_replicas(pod, self._hosts[placement], replicas)

    def _build_helm_install_pod(self, chart: str) -> PodTemplate:
        """Describe the completed pod of the Job that installed the Helm chart."""
        job, image = (
            f"helm-install-{chart}",
            f"{RANCHER_REGISTRY}klipper-helm:v0.9.10-build20260701",
        )
        labels = {"batch.kubernetes.io/job-name": job, "helmcharts.helm.cattle.io/chart": chart}
        pod = _build_template(
            job, labels, image, "helm", phase="Succeeded", tolerates=_SERVER_TAINTS
        )
        # Only the charts marked bootstrap run on the host's network, before any CNI.
        pod.host_network = chart == "rke2-coredns"
        name = f"{job}-{self._seed.derive_name_suffix(chart, digits=5)}"
        return self._schedule_on_host(pod, self._hosts["servers"][0], name, ("Job", job))

    def _build_replicas(
        self, pod: PodTemplate, hosts: list[Host], replicas: int
    ) -> Iterator[PodTemplate]:
        """Yield the pods of one workload. With 0 replicas, yield one on each host."""
        if pod.name == "argocd-application-controller":
            yield self._schedule_on_host(pod, hosts[0], f"{pod.name}-0", ("StatefulSet", pod.name))
            return
        template_hash = self._seed.derive_name_suffix(pod.name, digits=9)
        pod.labels["pod-template-hash" if replicas else "controller-revision-hash"] = template_hash
        owner = (
            ("ReplicaSet", f"{pod.name}-{template_hash}") if replicas else ("DaemonSet", pod.name)
        )
        for index, host in enumerate(hosts[: replicas or None]):
            suffix = self._seed.derive_name_suffix(
                f"{pod.name} {index if replicas else host.name}", digits=5
            )
            yield self._schedule_on_host(pod, host, f"{owner[1]}-{suffix}", owner)

    def _schedule_on_host(
        self, template: PodTemplate, host: Host, name: str, owner: tuple[str, str]
    ) -> PodTemplate:
        """Return the template placed on the host with an address, or Pending without a CNI."""
        pod = replace(template, name=name, owner=owner)
        if not pod.host_network and not self._phase.has_reached(Phase.E):
            return replace(pod, phase="Pending")  # there is no CNI yet
        pod.node = host.name
        pod.address = pod.host_address = host.machine.address
        if not pod.host_network:
            index, number = self._hosts["all"].index(host), 10 + 7 * self._address_counts[host.name]
            self._address_counts[host.name] += 1
            pod.address = f"10.{64 + index // 256}.{index % 256}.{number % 254}"
        return pod


def _build_template(
    name: str, labels: dict[str, str], image: str, main: str = "", **extra_fields: Any
) -> PodTemplate:
    """Describe a kube-system pod that is not yet assigned to a node."""
    return PodTemplate(
        name, SYSTEM_NAMESPACE, None, labels, None, main or name, image, **extra_fields
    )


def _build_cilium_template(name: str, **extra_fields: Any) -> PodTemplate:
    """Describe the pod of a Cilium component, with its label and image."""
    return _build_template(
        name, {"k8s-app": name}, f"quay.io/cilium/{name}:v{layout.CILIUM_VERSION}", **extra_fields
    )


def _build_ceph_csi_template(component: str, main_container: str, *sidecars: str) -> PodTemplate:
    """Describe the pod of a Ceph CSI component, with its labels and containers."""
    labels = {"app": "ceph-csi-rbd", "release": "ceph-csi-rbd", "component": component}
    image = f"quay.io/cephcsi/cephcsi:v{layout.CEPH_CSI_VERSION}"
    return _build_template(
        f"ceph-csi-rbd-{component}", labels, image, main_container, sidecars=sidecars
    )


def _iterate_chart_workloads(phase: Phase) -> Iterator[tuple[PodTemplate, str, int]]:
    """Yield the template, placement and replica count of each workload that charts install.

    A count of 0 means one pod on each node.
    """
    name, image = (
        "rke2-coredns-rke2-coredns",
        f"{RANCHER_REGISTRY}hardened-coredns:v1.13.1-build20260710",
    )
    yield _build_template(name, {"k8s-app": "kube-dns"}, image, "coredns"), "servers", 2
    name, image = f"{name}-autoscaler", f"{RANCHER_REGISTRY}hardened-cluster-autoscaler:v1.10.2"
    yield (
        _build_template(name, {"k8s-app": "kube-dns-autoscaler"}, image, "autoscaler"),
        "servers",
        1,
    )
    if not phase.has_reached(Phase.E):
        return
    name, image = "rke2-metrics-server", f"{RANCHER_REGISTRY}hardened-k8s-metrics-server:v0.8.0"
    yield (
        _build_template(name, {"app": name}, image, "metrics-server", scratch=("tmp",)),
        "servers",
        1,
    )
    name, image = (
        "rke2-snapshot-controller",
        f"{RANCHER_REGISTRY}hardened-snapshot-controller:v8.3.0",
    )
    yield _build_template(name, {_NAME_LABEL: name}, image), "servers", 1
    name, image = "rke2-traefik", f"{RANCHER_REGISTRY}hardened-traefik:v3.6.2"
    yield _build_template(name, {_NAME_LABEL: name}, image), "all", 0
    yield _build_cilium_template("cilium", main="cilium-agent", host_network=True), "all", 0
    yield _build_cilium_template("cilium-envoy", host_network=True), "all", 0
    labels = {"io.cilium/app": "operator", "name": "cilium-operator"}
    yield (
        replace(_build_cilium_template("cilium-operator", host_network=True), labels=labels),
        "servers",
        2,
    )
    yield _build_cilium_template("hubble-relay"), "agents", 1
    yield _build_cilium_template("hubble-ui", scratch=("tmp-dir",)), "agents", 1
    if phase.has_reached(Phase.F):
        sidecars = "csi-resizer", "csi-snapshotter", "csi-attacher", "csi-rbdplugin"
        yield _build_ceph_csi_template("provisioner", "csi-provisioner", *sidecars), "agents", 3
        pod = _build_ceph_csi_template(
            "nodeplugin", "driver-registrar", "csi-rbdplugin", "liveness-prometheus"
        )
        yield replace(pod, host_network=True), "agents", 0
    for part in _ARGOCD_COMPONENTS if phase.has_reached(Phase.G) else ():
        name, image = f"argocd-{part}", "quay.io/argoproj/argocd:v3.4.8"
        yield (
            replace(_build_template(name, {_NAME_LABEL: name}, image, part), namespace="argocd"),
            "agents",
            1,
        )
