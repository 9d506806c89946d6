"""Gives a pod its addresses and its endpoint, as the network plugin of its node would."""

from ipaddress import ip_network

from rke2_acceptance.cluster.inventory.parts import Cni
from rke2_acceptance.lab.api.objects import KubeObject
from rke2_acceptance.lab.api.selectors import get_nested_field
from rke2_acceptance.lab.cluster import cni, pod_status
from rke2_acceptance.lab.cluster.pod_index import is_pod_ready
from rke2_acceptance.lab.components.cilium import cilium
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.model.world import World


def move_pod(world: World, pod: KubeObject, node: str) -> None:
    """Bind a running pod to another node at once, with an address in that node's range."""
    pod["spec"]["nodeName"] = node
    if cilium.is_on_pod_network(pod) and (cidrs := get_pod_cidrs(world, node)):
        pod_status.set_pod_address(pod, *find_free_pod_addresses(world, node, cidrs))
        register_endpoint(world, pod)
    world.objects.put(pod)


def register_endpoint(world: World, pod: KubeObject) -> None:
    """Write the pod's CiliumEndpoint, if Cilium manages the pod."""
    if cilium.is_on_pod_network(pod) and cilium.is_installed(world):
        address = world.hosts[pod["spec"]["nodeName"]].machine.address
        world.objects.put(cilium.build_cilium_endpoint(world.seed, pod, address, world.now()))


def get_pod_cidrs(world: World, node: str) -> list[str]:
    """Return the node's pod ranges, or none if its network plugin cannot connect pods."""
    if not world.phase.has_reached(Phase.E):
        return []
    if world.layout.cni is Cni.CILIUM:
        cilium_node = world.objects.peek("CiliumNode", "", node)
        return list(get_nested_field(cilium_node, "spec.ipam.podCIDRs") or ())
    agent_pods = filter(
        cni.CNI_AGENTS[world.layout.cni].owns, world.cluster.pod_index.list_pods(node)
    )
    if not any(map(is_pod_ready, agent_pods)):
        return []
    return list(get_nested_field(world.objects.peek("Node", "", node), "spec.podCIDRs"))


def find_free_pod_addresses(world: World, node: str, cidrs: list[str]) -> list[str]:
    """Return an IP address in each range that no pod on the node is using."""
    taken = {pod["status"].get("podIP") for pod in world.cluster.pod_index.list_pods(node)}
    # The lower half belongs to the built-in pods. Addresses are not reused immediately.
    half = ip_network(cidrs[0]).num_addresses // 2
    for step in range(half - 2):
        addresses = cni.get_pod_addresses(cidrs, half + (world.objects.version + step) % (half - 2))
        if addresses[0] not in taken:
            return addresses
    raise ValueError(f"no address left in {cidrs[0]}")
