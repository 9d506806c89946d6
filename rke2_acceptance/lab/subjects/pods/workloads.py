"""Which pods and namespaces the cluster has at each phase."""

from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from typing import Any

from rke2_acceptance.lab.model import layout
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.model.seed import Seed
from rke2_acceptance.lab.subjects.cilium.releases import OF_RKE2
from rke2_acceptance.lab.subjects.pods.objects import PodShape

SYSTEM = "kube-system"
RANCHER = "index.docker.io/rancher/"
KUBERNETES = "hardened-kubernetes:v1.36.3-rke2r1-build20260716"
_NAME = "app.kubernetes.io/name"
_SERVERS_TAINTS = ("node-role.kubernetes.io/control-plane", "node-role.kubernetes.io/etcd")
# By where a chart runs its pods; an empty key is every taint.
_TOLERATED = {"servers": _SERVERS_TAINTS, "agents": (), "all": ("",)}
_ARGOCD = (
    "application-controller",
    "applicationset-controller",
    "dex-server",
    "notifications-controller",
    "redis",
    "repo-server",
    "server",
)


_STATIC = {
    "etcd": "hardened-etcd:v3.6.14-k3s1-build20260716",
    "kube-apiserver": KUBERNETES,
    "kube-controller-manager": KUBERNETES,
    "kube-scheduler": KUBERNETES,
    "cloud-controller-manager": "rke2-cloud-provider:v1.36.0-rc1",
}


def namespaces(phase: Phase) -> Iterator[str]:
    """The namespaces that exist at that phase."""
    yield from ("default", "kube-node-lease", "kube-public", SYSTEM)
    if phase.reached(Phase.E):
        yield "cilium-secrets"
    if phase.reached(Phase.G):
        yield from ("argocd", "platform")


class Workloads:
    """The pods of one cluster: `servers` and `agents` are the nodes that have joined."""

    def __init__(self, seed: Seed, phase: Phase, servers: list[Host], agents: list[Host]) -> None:
        self._seed, self._phase = seed, phase
        self._hosts = {"servers": servers, "agents": agents or servers, "all": servers + agents}
        self._addresses = Counter[str]()

    def shapes(self) -> Iterator[PodShape]:
        """Every pod."""
        static = [(host, *each) for host in self._hosts["servers"] for each in _STATIC.items()]
        static += [(host, "kube-proxy", KUBERNETES) for host in self._hosts["all"]]
        for host, name, image in static:
            labels = {"component": name, "tier": "control-plane"}
            pod = _template(name, labels, RANCHER + image, host_network=True)
            yield self._placed(pod, host, f"{name}-{host.name}", ("Node", host.name))
        yield from (self._installer(release.name) for release in OF_RKE2)
        for pod, on, replicas in _charts(self._phase) if self._phase.reached(Phase.B) else ():
            pod.tolerates = _TOLERATED[on]
            yield from self._controlled(pod, self._hosts[on], replicas)

    def _installer(self, chart: str) -> PodShape:
        job, image = f"helm-install-{chart}", f"{RANCHER}klipper-helm:v0.9.10-build20260701"
        labels = {"batch.kubernetes.io/job-name": job, "helmcharts.helm.cattle.io/chart": chart}
        pod = _template(job, labels, image, "helm", phase="Succeeded", tolerates=_SERVERS_TAINTS)
        # Only the charts marked bootstrap run on the host's network, before any CNI.
        pod.host_network = chart == "rke2-coredns"
        name = f"{job}-{self._seed.suffix(chart, digits=5)}"
        return self._placed(pod, self._hosts["servers"][0], name, ("Job", job))

    def _controlled(self, pod: PodShape, hosts: list[Host], replicas: int) -> Iterator[PodShape]:
        if pod.name == "argocd-application-controller":
            yield self._placed(pod, hosts[0], f"{pod.name}-0", ("StatefulSet", pod.name))
            return
        hashed = self._seed.suffix(pod.name, digits=9)
        pod.labels["pod-template-hash" if replicas else "controller-revision-hash"] = hashed
        owner = ("ReplicaSet", f"{pod.name}-{hashed}") if replicas else ("DaemonSet", pod.name)
        for index, host in enumerate(hosts[: replicas or None]):
            suffix = self._seed.suffix(f"{pod.name} {index if replicas else host.name}", digits=5)
            yield self._placed(pod, host, f"{owner[1]}-{suffix}", owner)

    def _placed(
        self, template: PodShape, host: Host, name: str, owner: tuple[str, str]
    ) -> PodShape:
        pod = replace(template, name=name, owner=owner)
        if not pod.host_network and not self._phase.reached(Phase.E):
            return replace(pod, phase="Pending")  # there is no CNI yet
        pod.node = host.name
        pod.address = pod.host_address = host.machine.address
        if not pod.host_network:
            index, number = self._hosts["all"].index(host), 10 + 7 * self._addresses[host.name]
            self._addresses[host.name] += 1
            pod.address = f"10.{64 + index // 256}.{index % 256}.{number % 254}"
        return pod


def _template(
    name: str, labels: dict[str, str], image: str, main: str = "", **more: Any
) -> PodShape:
    return PodShape(name, SYSTEM, None, labels, None, main or name, image, **more)


def _cilium(name: str, **more: Any) -> PodShape:
    return _template(name, {"k8s-app": name}, f"quay.io/cilium/{name}:v{layout.CILIUM}", **more)


def _ceph(part: str, main: str, *sidecars: str) -> PodShape:
    labels = {"app": "ceph-csi-rbd", "release": "ceph-csi-rbd", "component": part}
    image = f"quay.io/cephcsi/cephcsi:v{layout.CEPH_CSI}"
    return _template(f"ceph-csi-rbd-{part}", labels, image, main, sidecars=sidecars)


def _charts(phase: Phase) -> Iterator[tuple[PodShape, str, int]]:
    """The pods that charts have brought: where they run, and how many; 0 is one on each node."""
    name, image = "rke2-coredns-rke2-coredns", f"{RANCHER}hardened-coredns:v1.13.1-build20260710"
    yield _template(name, {"k8s-app": "kube-dns"}, image, "coredns"), "servers", 2
    name, image = f"{name}-autoscaler", f"{RANCHER}hardened-cluster-autoscaler:v1.10.2"
    yield _template(name, {"k8s-app": "kube-dns-autoscaler"}, image, "autoscaler"), "servers", 1
    if not phase.reached(Phase.E):
        return
    name, image = "rke2-metrics-server", f"{RANCHER}hardened-k8s-metrics-server:v0.8.0"
    yield _template(name, {"app": name}, image, "metrics-server", scratch=("tmp",)), "servers", 1
    name, image = "rke2-snapshot-controller", f"{RANCHER}hardened-snapshot-controller:v8.3.0"
    yield _template(name, {_NAME: name}, image), "servers", 1
    name, image = "rke2-traefik", f"{RANCHER}hardened-traefik:v3.6.2"
    yield _template(name, {_NAME: name}, image), "all", 0
    yield _cilium("cilium", main="cilium-agent", host_network=True), "all", 0
    yield _cilium("cilium-envoy", host_network=True), "all", 0
    labels = {"io.cilium/app": "operator", "name": "cilium-operator"}
    yield replace(_cilium("cilium-operator", host_network=True), labels=labels), "servers", 2
    yield _cilium("hubble-relay"), "agents", 1
    yield _cilium("hubble-ui", scratch=("tmp-dir",)), "agents", 1
    if phase.reached(Phase.F):
        sidecars = "csi-resizer", "csi-snapshotter", "csi-attacher", "csi-rbdplugin"
        yield _ceph("provisioner", "csi-provisioner", *sidecars), "agents", 3
        pod = _ceph("nodeplugin", "driver-registrar", "csi-rbdplugin", "liveness-prometheus")
        yield replace(pod, host_network=True), "agents", 0
    for part in _ARGOCD if phase.reached(Phase.G) else ():
        name, image = f"argocd-{part}", "quay.io/argoproj/argocd:v3.4.8"
        yield replace(_template(name, {_NAME: name}, image, part), namespace="argocd"), "agents", 1
