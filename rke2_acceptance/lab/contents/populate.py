"""Fills the API with the objects of a healthy cluster that has the layout's shape and parts."""

from collections.abc import Iterator
from datetime import UTC, datetime, timedelta

from rke2_acceptance.cluster.inventory.parts import Cni, Part
from rke2_acceptance.lab.api import objects
from rke2_acceptance.lab.api.objects import KubeObject
from rke2_acceptance.lab.cluster import cni
from rke2_acceptance.lab.cluster.admission import ENFORCE_LABEL
from rke2_acceptance.lab.components.argocd.state import get_argocd_namespace
from rke2_acceptance.lab.components.cilium import cilium
from rke2_acceptance.lab.components.etcd.etcd import EtcdCluster
from rke2_acceptance.lab.components.pods import services
from rke2_acceptance.lab.components.pods.objects import build_pod, build_pod_owners
from rke2_acceptance.lab.contents import charts
from rke2_acceptance.lab.contents.node_passwords import register_password
from rke2_acceptance.lab.contents.nodes import build_node
from rke2_acceptance.lab.contents.workloads import Workloads
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.layout import Layout
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.model.world import World

_BUILT_IN_NAMESPACES = ("default", "kube-node-lease", "kube-public", charts.SYSTEM_NAMESPACE)
_RANCHER_NAMESPACES = ("cattle-system", "cattle-fleet-system")


def populate_cluster(world: World, servers: list[Host], agents: list[Host]) -> None:
    """Create the namespaces, Nodes, Leases, charts and workloads of the joined nodes."""
    seed, layout, store = world.seed, world.layout, world.objects
    first = seed.created_at - timedelta(minutes=39)
    for name in _iterate_namespaces(layout, world.phase):
        namespace = objects.build_namespace(seed, name, first)
        if name in {"calico-system", *_RANCHER_NAMESPACES}:
            namespace["metadata"]["labels"][ENFORCE_LABEL] = "privileged"
        store.put(namespace)
    _register_nodes(world, servers, agents, first)
    created = first + timedelta(minutes=1)
    _create_workloads(world, servers, agents, created)
    if world.phase.has_reached(Phase.E):
        for item in charts.build_chart_objects(seed, layout, created):
            store.put(item)
    if layout.cis_profile:
        for item in _build_cis_network_policies(world, created):
            store.put(item)


def populate_new_cluster(world: World, host: Host, cluster: EtcdCluster) -> None:
    """Add the built-in namespaces, the first node and its Lease to an empty cluster's store."""
    store = cluster.objects
    assert store is not None
    now = datetime.now(UTC)
    for name in _BUILT_IN_NAMESPACES:
        namespace = objects.build_namespace(world.seed, name, now)
        namespace["metadata"]["uid"] = world.seed.derive_uuid("namespace", name, cluster.key)
        store.put(namespace)
    member = next(candidate.name for candidate in cluster.members if candidate.node == host.name)
    pod_cidrs = cni.get_node_pod_cidrs(world.layout, 0)
    node = build_node(
        world, host, now, ready=False, tainted=False, etcd_member_name=member, pod_cidrs=pod_cidrs
    )
    node["metadata"]["uid"] = world.seed.derive_uuid("node", host.name, cluster.key)
    store.put(node)
    store.put(objects.build_node_lease(world.seed, host.name, now))


def _iterate_namespaces(layout: Layout, phase: Phase) -> Iterator[str]:
    """Yield the namespaces that exist at this phase."""
    yield from _BUILT_IN_NAMESPACES
    if phase.has_reached(Phase.E) and layout.cni is Cni.CILIUM:
        yield "cilium-secrets"
    if phase.has_reached(Phase.E) and layout.cni is Cni.CALICO:
        yield from ("calico-system", "tigera-operator")
    if phase.has_reached(Phase.G) and layout.has(Part.ARGOCD):
        yield from (get_argocd_namespace(layout), "platform")
    if phase.has_reached(Phase.E) and layout.has(Part.RANCHER):
        yield from _RANCHER_NAMESPACES


def _register_nodes(world: World, servers: list[Host], agents: list[Host], first: datetime) -> None:
    """Create the Node and the Lease of each host, and its CiliumNode if Cilium is installed."""
    members = {member.node: member.name for etcd in world.etcd for member in etcd.members}
    for index, host in enumerate([*servers, *agents]):
        is_server = index < len(servers)
        # Every node is older than the grace period that health gives to a new one.
        created = first + timedelta(minutes=min(6 * index, 18) if is_server else 20)
        pod_cidrs = cni.get_node_pod_cidrs(world.layout, index)
        node = build_node(
            world,
            host,
            created,
            ready=world.phase.has_reached(Phase.E),
            tainted=is_server and world.phase.has_reached(Phase.D),
            etcd_member_name=members.get(host.name),
            pod_cidrs=pod_cidrs,
        )
        world.objects.put(node)
        world.objects.put(objects.build_node_lease(world.seed, host.name, created))
        # The runbook's earlier phases are also rehearsed on a cluster without any Secret.
        if world.phase.has_reached(Phase.G):
            register_password(world, host)
        if cilium.is_installed(world):
            world.objects.put(cilium.build_cilium_node(world.seed, host, pod_cidrs, created))


def _create_workloads(
    world: World, servers: list[Host], agents: list[Host], created: datetime
) -> None:
    """Create the built-in pods with their controllers, Services and endpoints."""
    seed, store, has_cilium = world.seed, world.objects, cilium.is_installed(world)
    if has_cilium:
        store.put(cilium.build_cilium_configmap(seed, world.layout, created))
    templates = list(Workloads(world, servers, agents).build_pod_templates())
    for template in templates:
        pod, address = build_pod(seed, template, created), template.host_address
        store.put(pod)
        if has_cilium and address and cilium.is_on_pod_network(pod):
            store.put(cilium.build_cilium_endpoint(seed, pod, address, created))
    for item in build_pod_owners(seed, templates, created):
        store.put(item)
    for item in services.build_built_in_services(world, servers, created):
        store.put(item)
        if item["kind"] == "Service":
            for endpoint_slice in services.build_endpoint_slices(seed, store, item, created):
                store.put(endpoint_slice)


def _build_cis_network_policies(world: World, created: datetime) -> Iterator[KubeObject]:
    """Yield the policies with which the CIS profile isolates the built-in namespaces."""

    def build(namespace: str, name: str, selector: KubeObject, rule: KubeObject) -> KubeObject:
        uid = world.seed.derive_uuid("networkpolicy", namespace, name)
        spec = {"ingress": [rule], "podSelector": selector, "policyTypes": ["Ingress"]}
        return objects.build_object("NetworkPolicy", namespace, name, created, uid) | {"spec": spec}

    for namespace in ("default", "kube-public", charts.SYSTEM_NAMESPACE):
        yield build(namespace, "default-network-policy", {}, {"from": [{"podSelector": {}}]})
    selector = {"matchLabels": {"k8s-app": "kube-dns"}}
    rule = {"ports": [{"port": 53, "protocol": protocol} for protocol in ("TCP", "UDP")]}
    yield build(charts.SYSTEM_NAMESPACE, "default-network-dns-policy", selector, rule)
