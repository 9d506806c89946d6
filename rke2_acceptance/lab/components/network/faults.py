"""Faults of the pod network. Every node and every pod stays Ready under them."""

from rke2_acceptance.cluster.inventory.parts import Cni
from rke2_acceptance.lab.api.objects import RESOURCE_TYPES_BY_KIND, KubeObject, build_metadata
from rke2_acceptance.lab.components.rolls.registry import after_change
from rke2_acceptance.lab.faults.registry import (
    FAULTS,
    FaultError,
    fault,
    require_choice,
    require_host,
)
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.world import World

_DEFAULT_NODE = "rke-platform02"
_MIN_LOSS_PERIOD = 2
_DENYING_POLICIES: dict[Cni, tuple[str, KubeObject]] = {
    Cni.CILIUM: (
        "CiliumClusterwideNetworkPolicy",
        {"endpointSelector": {}, "ingressDeny": [{"fromEntities": ["cluster"]}]},
    ),
    Cni.CALICO: (
        "GlobalNetworkPolicy",
        {"order": 1, "selector": "all()", "ingress": [{"action": "Deny"}]},
    ),
}


@fault("overlay-blocked", "the node drops the overlay's UDP packets when they arrive")
def inject_overlay_blocked(world: World, node: str = _DEFAULT_NODE) -> None:
    """Block the overlay's port on one node."""
    world.pod_network.blocked_nodes.add(require_host(world, node).name)


@fault("overlay-blocked-one-way", "the overlay's packets from `source` do not reach `node`")
def inject_overlay_blocked_one_way(
    world: World, node: str = _DEFAULT_NODE, source: str = ""
) -> None:
    """Block the overlay's port in one direction. The default source is the first other node."""
    others = (machine.name for machine in world.layout.nodes if machine.name != node)
    sender = source or next(others, "")
    if not sender or sender == node:
        raise FaultError("`overlay-blocked-one-way` needs two different nodes")
    path = (require_host(world, sender).name, require_host(world, node).name)
    world.pod_network.blocked_paths.add(path)


@fault("tunnel-deleted", "the node's tunnel device is gone, and so are the routes through it")
def inject_tunnel_deleted(world: World, node: str = _DEFAULT_NODE) -> None:
    """Delete the network plugin's VXLAN device on one node."""
    world.pod_network.nodes_without_tunnel.add(require_host(world, node).name)


@fault("pod-addresses-exhausted", "the node has no free address for a new pod")
def inject_addresses_exhausted(world: World, node: str = _DEFAULT_NODE) -> None:
    """Let the network plugin refuse every new pod on the node."""
    world.pod_network.exhausted_nodes.add(require_host(world, node).name)


@fault("underlay-mtu", "the MTU of the node's interface is too small for the overlay")
def inject_underlay_mtu(world: World, node: str = _DEFAULT_NODE, mtu: int = 1300) -> None:
    """Lower the MTU of the node's interface."""
    world.pod_network.mtus[require_host(world, node).name] = mtu


@fault("link-mtu", "the network silently drops the node's packets that are larger than `mtu`")
def inject_link_mtu(world: World, node: str = _DEFAULT_NODE, mtu: int = 1400) -> None:
    """Lower the MTU of the node's link, and leave that of its interface."""
    world.pod_network.link_mtus[require_host(world, node).name] = mtu


@fault("forwarding-off", "net.ipv4.ip_forward is 0 on the node")
def inject_forwarding_off(world: World, node: str = _DEFAULT_NODE) -> None:
    """Turn forwarding off on the node, for both IP versions."""
    world.pod_network.nodes_without_forwarding.add(require_host(world, node).name)


@fault("service-rules-missing", "kube-proxy's rules are missing on the node")
def inject_service_rules_missing(world: World, node: str = _DEFAULT_NODE) -> None:
    """Let the node drop whatever its pods send to a Service."""
    world.pod_network.nodes_without_service_rules.add(require_host(world, node).name)


@fault("coredns-pod-silent", "one CoreDNS pod is Ready, but answers no query")
def inject_coredns_pod_silent(world: World, node: str = "") -> None:
    """Silence the first CoreDNS pod on the node, or without a node the first of all."""
    world.pod_network.silent_dns_nodes.add(node and require_host(world, node).name)


@fault(
    "pod-protocol-dropped", "the node drops its pods' TCP (or UDP) packets, and forwards the rest"
)
def inject_protocol_dropped(world: World, node: str = _DEFAULT_NODE, protocol: str = "tcp") -> None:
    """Let the node drop one protocol."""
    require_choice("protocol", protocol, ("tcp", "udp"))
    world.pod_network.dropped_protocols.add((require_host(world, node).name, protocol))


@fault("pod-packet-loss", "one in `every` UDP exchanges with the node's pods is lost")
def inject_packet_loss(world: World, node: str = _DEFAULT_NODE, every: int = 2) -> None:
    """Let the node lose some datagrams. TCP hides such loss by sending again."""
    if every < _MIN_LOSS_PERIOD:
        raise FaultError(f"`every` must be at least {_MIN_LOSS_PERIOD}")
    world.pod_network.loss[require_host(world, node).name] = every


@fault("cluster-policy-denies", "a cluster-wide policy denies all traffic between pods")
def inject_cluster_policy_denies(world: World, name: str = "default-deny") -> None:
    """Create the kind of policy that the cluster's network plugin has, and enforce it."""
    kind, spec = _DENYING_POLICIES.get(world.layout.cni, _DENYING_POLICIES[Cni.CALICO])
    metadata = build_metadata(name, world.seed.derive_uuid("policy", name), world.now())
    version = RESOURCE_TYPES_BY_KIND[kind].group_version
    world.objects.put({"apiVersion": version, "kind": kind, "metadata": metadata, "spec": spec})
    world.pod_network.denies_all = True


@fault("network-breaks-after-change", "the changed node gets a fault of the pod network")
def inject_after_change(world: World, problem: str = "overlay-blocked", node: str = "") -> None:
    """Apply one of the faults above to a node once a roll has changed it."""
    choices = [name for name, item in FAULTS.items() if item.function in _NODE_FAULTS]
    chosen = FAULTS[require_choice("problem", problem, choices)]

    def apply(world: World, host: Host) -> None:
        chosen.apply(world, {} if problem == "coredns-pod-silent" else {"node": host.name})

    after_change(world, node and require_host(world, node).name, apply)


_NODE_FAULTS = (
    inject_overlay_blocked,
    inject_overlay_blocked_one_way,
    inject_tunnel_deleted,
    inject_underlay_mtu,
    inject_forwarding_off,
    inject_service_rules_missing,
    inject_coredns_pod_silent,
    inject_protocol_dropped,
    inject_packet_loss,
)
