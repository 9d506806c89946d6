"""Places the static pods and the workloads of the charts on the nodes."""

from collections import Counter
from collections.abc import Iterator
from dataclasses import replace

from rke2_acceptance.inventory.parts import Part
from rke2_acceptance.lab.cluster import cni
from rke2_acceptance.lab.components.pods.objects import PodTemplate
from rke2_acceptance.lab.contents import charts
from rke2_acceptance.lab.contents.chart_workloads import (
    Placement,
    Workload,
    build_template,
    iterate_chart_workloads,
)
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.model.versions import RANCHER_REGISTRY, get_static_pod_image
from rke2_acceptance.lab.model.world import World

_API_SERVER_PODS = ("kube-apiserver", "kube-controller-manager", "kube-scheduler")


class Workloads:
    """The pods of one cluster, whose joined nodes are `servers` and `agents`."""

    def __init__(self, world: World, servers: list[Host], agents: list[Host]) -> None:
        self._seed, self._layout, self._phase = world.seed, world.layout, world.phase
        self._servers, self._agents = servers, agents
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
        for workload in iterate_chart_workloads(self._layout, self._phase):
            yield from self._build_replicas(workload)

    def build_static_pod(self, name: str, host: Host, version: str) -> PodTemplate:
        """Describe the mirror pod of a component that the host's kubelet runs."""
        image = get_static_pod_image(name, version, host.rke2.etcd)
        labels = {"component": name, "tier": "control-plane"}
        pod = build_template(name, labels, image, host_network=True)
        return self._schedule_on_host(pod, host, f"{name}-{host.name}", ("Node", host.name))

    def build_helm_install_pod(self, chart: str) -> PodTemplate:
        """Describe the completed pod of the Job that installed the Helm chart."""
        job = f"helm-install-{chart}"
        image = f"{RANCHER_REGISTRY}klipper-helm:v0.9.10-build20260701"
        labels = {"batch.kubernetes.io/job-name": job, "helmcharts.helm.cattle.io/chart": chart}
        pod = build_template(job, labels, image, "helm", phase="Succeeded")
        pod.tolerates = Placement.SERVERS_TOO.value
        pod.host_network = charts.is_bootstrap_chart(chart)
        name = f"{job}-{self._seed.derive_name_suffix(chart, digits=5)}"
        return self._schedule_on_host(pod, self._servers[0], name, ("Job", job))

    def _place(self, workload: Workload) -> tuple[list[Host], tuple[str, ...]]:
        """Return the hosts that may run the workload, best first, and the taints it tolerates."""
        servers, agents, tolerates = self._servers, self._agents, workload.placement.value
        if workload.pod.node_selector:
            return [host for host in servers if host.machine.runs_api_server], tolerates
        if workload.placement is Placement.EVERYWHERE:
            return servers + agents, tolerates
        if self._layout.has(Part.RUNBOOK_SITE):
            return servers if tolerates else agents or servers, tolerates
        taint = self._layout.server_taint
        if taint is None or taint[0] in tolerates or taint[2] == "PreferNoSchedule":
            return agents + servers, tolerates
        # If every node has the taint, the operator of a healthy cluster has added a toleration.
        return (agents, tolerates) if agents else (servers, (*tolerates, taint[0]))

    def _build_replicas(self, workload: Workload) -> Iterator[PodTemplate]:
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
        for index, host in enumerate(hosts[:replicas]):
            suffix = self._seed.derive_name_suffix(
                f"{pod.name} {index if replicas else host.name}", digits=5
            )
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
