"""Faults of nodes from phase D on: readiness, Leases, labels, taints, cordons and reboots."""

from rke2_acceptance.lab.api.objects import KubeObject
from rke2_acceptance.lab.cluster import nodes
from rke2_acceptance.lab.components.nodes import taints
from rke2_acceptance.lab.faults.registry import FaultError, fault, require_host
from rke2_acceptance.lab.model.injected_faults import RebootOutcome
from rke2_acceptance.lab.model.world import World

_PLEG_UNHEALTHY = {"message": "PLEG is not healthy: pleg was last seen active 3m2s ago"}


@fault("node-not-ready", "the node's kubelet permanently reports that it is not ready")
def inject_node_not_ready(world: World, node: str) -> None:
    """Set the node's Ready condition to False and add the resulting taints."""
    name = require_host(world, node).name
    nodes.mark_node_not_ready(
        world, world.objects, name, reason="KubeletNotReady", **_PLEG_UNHEALTHY
    )


@fault(
    "node-flaps",
    "the node alternates between Ready for `up` seconds and NotReady for `down` seconds",
)
def inject_node_flaps(world: World, node: str, up: float = 0.3, down: float = 0.3) -> None:
    """Make the node flap, so that a single query may find it Ready."""
    world.faults.flapping_nodes[require_host(world, node).name] = (float(up), float(down))


@fault(
    "nodes-ready-after", "the workers, or these nodes, become Ready only after this many seconds"
)
def inject_slow_node_readiness(
    world: World, seconds: float, nodes: list[str] | None = None
) -> None:
    """Delay the readiness of nodes that are otherwise healthy."""
    names = nodes or [machine.name for machine in world.layout.workers]
    for name in names:
        world.faults.ready_delay_seconds[require_host(world, str(name)).name] = float(seconds)


@fault("lease-stale", "the node is Ready, but its Lease was last renewed this many seconds ago")
def inject_lease_stale(world: World, node: str, seconds: float = 1200.0) -> None:
    """Make the node's Lease stale without the controllers noticing (kubernetes#85895)."""
    world.faults.stale_leases[require_host(world, node).name] = float(seconds)


@fault("taint-stays", "a taint set by the controllers stays on the node even when it is Ready")
def inject_stuck_taint(
    world: World, node: str, key: str = taints.NOT_READY, effect: str = "NoSchedule"
) -> None:
    """Add a taint that is never removed, so that no pod is scheduled on the node."""
    name = require_host(world, node).name
    world.faults.stuck_taint_nodes.add(name)
    taints.add_taint(world.objects, name, key, effect)


@fault("label-lost", "the node has lost the worker label")
def inject_label_lost(world: World, node: str) -> None:
    """Remove the role label, as if the node had registered again without it."""
    _set_role_label(world, node, None)


@fault("label-differs", "the node's worker label has another value")
def inject_label_differs(world: World, node: str, value: str = "platforms") -> None:
    """Set the role label to a wrong value, by default a nearly correct one."""
    _set_role_label(world, node, value)


@fault("label-on-control-plane", "a control plane has the worker label, too")
def inject_label_on_control_plane(world: World, node: str = "rke-cp03") -> None:
    """Give a server the platform label, so that platform pods can select it."""
    if label := world.layout.worker_label:
        _set_role_label(world, node, label[1])


@fault("cp-taint-missing", "the control plane has no taint control-plane:NoSchedule")
def inject_cp_taint_missing(world: World, node: str = "rke-cp02") -> None:
    """Remove the server's taint, so that any pod without a selector can be scheduled there."""
    if taint := world.layout.server_taint:
        taints.remove_taints(world.objects, require_host(world, node).name, taint[0])


@fault("node-cordoned", "the node is unschedulable")
def inject_node_cordoned(world: World, node: str) -> None:
    """Cordon the node, as an operator might have done deliberately."""
    _patch_if_exists(world, "Node", node, {"spec": {"unschedulable": True}})
    taints.add_taint(world.objects, node, taints.UNSCHEDULABLE, "NoSchedule")


@fault(
    "drained-node-stays-cordoned", "`kubectl uncordon` reports success, but the node stays cordoned"
)
def inject_uncordon_ignored(world: World, node: str = "rke-platform01") -> None:
    """Make `kubectl uncordon` exit 0 without changing the node."""
    world.faults.uncordon_ignored_nodes.add(require_host(world, node).name)


@fault("ciliumnode-missing", "the node has no CiliumNode")
def inject_ciliumnode_missing(world: World, node: str) -> None:
    """Delete the CiliumNode, as if the node's agent had never registered."""
    world.objects.delete("CiliumNode", "", require_host(world, node).name)


@fault("ciliumnode-cidr", "the node's CiliumNode has this podCIDR")
def inject_ciliumnode_cidr(world: World, node: str, cidr: str = "10.0.3.0/24") -> None:
    """Set the node's pod CIDR, for example to a foreign network or to another node's."""
    _patch_if_exists(world, "CiliumNode", node, {"spec": {"ipam": {"podCIDRs": [cidr]}}})


@fault("reboot", f"rebooting the node has the outcome `how`: {', '.join(RebootOutcome)}")
def inject_reboot_failure(world: World, how: str, node: str = "rke-platform02") -> None:
    """Make the node's reboot fail in the given way, such as never coming back."""
    if how not in list(RebootOutcome):
        raise FaultError(f"`how` is one of {', '.join(RebootOutcome)}, not `{how}`")
    world.faults.reboot_outcomes[require_host(world, node).name] = RebootOutcome(how)


@fault("boot-takes", "the machine is unreachable for this many seconds after a reboot")
def inject_slow_boot(world: World, seconds: float, node: str = "rke-platform02") -> None:
    """Slow down the boot, for example so that the node's status becomes Unknown."""
    world.faults.boot_seconds[require_host(world, node).name] = float(seconds)


def _set_role_label(world: World, node: str, value: str | None) -> None:
    """Set the node's worker label, or remove it if the value is None."""
    if label := world.layout.worker_label:
        _patch_if_exists(world, "Node", node, {"metadata": {"labels": {label[0]: value}}})


def _patch_if_exists(world: World, kind: str, node: str, patch: KubeObject) -> None:
    """Merge the patch into the object of this kind named after the node, if it exists."""
    if world.objects.peek(kind, "", require_host(world, node).name):
        world.objects.merge(kind, "", node, patch)
